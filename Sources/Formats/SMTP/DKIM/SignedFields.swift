/// Which header fields a signature covers (RFC 6376 §5.4.1, and what mailbox providers ask of list mail, RFC 8058 §4).
///
/// The signature lists each name once more than it occurs ('oversigning'), so that adding such a field in transit breaks the
/// signature. Otherwise some programs would show the added field instead of the signed one (§8.15).
package enum SignedFields {
    /// Fields that are signed even if the message lacks them, so that they cannot be added later.
    static let alwaysSigned: [StaticString] = ["from", "reply-to", "subject", "to", "cc"]
    /// Fields that are signed only if present, because forwarders and upstreams add them to mail that lacks them.
    static let signedWhenPresent: [StaticString] = [
        "sender", "date", "message-id", "mime-version", "content-type", "content-transfer-encoding", "in-reply-to",
        "references", "resent-date", "resent-from", "resent-sender", "resent-to", "resent-cc", "resent-message-id",
        "list-id", "list-help", "list-unsubscribe", "list-unsubscribe-post", "list-subscribe", "list-post",
        "list-owner", "list-archive", "autocrypt", "feedback-id",
    ]
    static let all = alwaysSigned + signedWhenPresent
    static let fromIndex = 0
    static let senderIndex = alwaysSigned.count
    static let feedbackIDIndex = all.count - 1

    /// The names in `all` as strings, in lower case.
    package static let names = all.map(\.description)

    static func index(of name: Slice<UnsafeRawBufferPointer>) -> Int? {
        all.firstIndex { known in
            guard known.utf8CodeUnitCount == name.count else { return false }
            var position = known.utf8Start
            for byte in name {
                guard lowercased(byte) == position.pointee else { return false }
                position += 1
            }
            return true
        }
    }
}

/// A header field in 'relaxed' canonical form (RFC 6376 §3.4.2): unfolded, with a lower-case name, one space for each
/// run of white space, none around the colon, and no line ending.
struct RelaxedField: Hashable, Sendable {
    private(set) var text: [UInt8]
    private let valueStart: Int

    init(_ name: StaticString) {
        text = []
        text.append(name)
        text.append(0x3a)
        valueStart = text.count
    }

    var value: ArraySlice<UInt8> { text[valueStart...] }

    /// Adds a line of the value, the first or a folded one, without its line end.
    mutating func append(_ line: some Sequence<UInt8>) {
        var hasBlank = false
        for byte in line {
            if isBlank(byte) {
                hasBlank = true
                continue
            }
            if hasBlank, text.count > valueStart { text.append(0x20) }
            hasBlank = false
            text.append(byte)
        }
    }
}
