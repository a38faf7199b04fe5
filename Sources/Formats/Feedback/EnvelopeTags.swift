internal import CCrypto
package import Primitives
package import SMTP

/// Creates and verifies envelope senders that identify the message that a bounce is about (VERP), and that cannot be
/// forged.
///
/// In `b+{id}@b.example.net`, `{id}` becomes 48 characters of Crockford's base 32, written in lower case and read in
/// either case. They encode the message's id (16 bytes), the recipient's index (2) and a truncated HMAC-SHA-256 (12).
/// The HMAC also covers the upstream's name, so the tag identifies the upstream without storing it: it is the upstream
/// for which the HMAC matches. The key is derived with HKDF, so the same secret can be used for other purposes.
package struct EnvelopeTags: Sendable {
    package struct Tag: Hashable, Sendable {
        package var message: MessageID
        /// The index among the message's recipients; nil if the transaction had several, so the bounce must say which failed.
        package var recipient: Int?
        package var upstream: String

        package init(message: MessageID, recipient: Int?, upstream: String) {
            self.message = message
            self.recipient = recipient
            self.upstream = upstream
        }
    }

    package enum TagVerification: Hashable, Sendable {
        case valid(Tag)
        /// The tag is authentic, but older than `lifetime`.
        case tooOld
        case forged
    }

    /// The number of characters that replace `{id}`.
    package static let tagLength = 48
    /// How long a tag is valid after the message was accepted. The message may be queued for days, here and at the upstream.
    package static let lifetime = Duration.days(14)
    private static let multipleRecipientsIndex: UInt16 = .max
    private static let payloadLength = 18

    private struct SenderTemplate: Sendable {
        let upstream: String
        let addressPrefix: [UInt8]
        /// The part of the address after the tag, including the domain.
        let addressSuffix: [UInt8]
    }

    private let templates: [SenderTemplate]
    private let keys: [[UInt8]]

    package var signingKey: [UInt8]? { keys.first }

    /// - Parameters:
    ///   - secrets: The first one signs new tags, and all are accepted.
    ///   - senders: Each upstream's `envelopeSender`. A sender without a valid `{id}` is ignored.
    package init(secrets: [[UInt8]], senders: [(upstream: String, sender: String)]) {
        keys = secrets.compactMap { derivedKey($0, salt: "baton envelope tag", info: "") }
        templates = senders.compactMap { upstream, sender in
            EnvelopeTags.prefixAndSuffix(of: sender).map {
                SenderTemplate(
                    upstream: upstream, addressPrefix: Array($0.before.utf8), addressSuffix: Array($0.after.utf8))
            }
        }
    }

    /// The text before and after `{id}`; nil unless `{id}` appears exactly once, in the local part.
    package static func prefixAndSuffix(of sender: String) -> (before: String, after: String)? {
        let parts = sender.split(bytes: "{id}", omittingEmptySubsequences: false)
        guard parts.count == 2, !parts[0].contains(bytes: "@"), parts[1].contains(bytes: "@") else { return nil }
        return (parts[0], parts[1])
    }

    // MARK: Creating tags

    /// The tagged sender for a transaction with this upstream; nil if the message keeps its own sender.
    package func taggedSender(of message: MessageID, recipient: Int?, at upstream: String) -> Address? {
        guard let key = keys.first, let template = templates.first(where: { $0.upstream == upstream }) else {
            return nil
        }
        var content: [UInt8] = []
        content.reserveCapacity(30)
        for shift in stride(from: 56, through: 0, by: -8) {
            content.append(UInt8(truncatingIfNeeded: message.ulid.high >> UInt64(shift)))
        }
        for shift in stride(from: 56, through: 0, by: -8) {
            content.append(UInt8(truncatingIfNeeded: message.ulid.low >> UInt64(shift)))
        }
        let index = recipient.flatMap { UInt16(exactly: $0) } ?? EnvelopeTags.multipleRecipientsIndex
        content.append(UInt8(index >> 8))
        content.append(UInt8(index & 0xff))
        let code = truncatedHMAC(key, content, upstream)
        return Address(parsed: template.addressPrefix + Base32.encode(content + code) + template.addressSuffix)
    }

    private func truncatedHMAC(_ key: [UInt8], _ content: [UInt8], _ upstream: String) -> [UInt8] {
        Array(hmacSHA256(key: key, content + Array(upstream.utf8)).prefix(12))
    }

    // MARK: Verifying tags

    /// Nil if the address does not have the form of any upstream's tagged sender.
    ///
    /// - Parameter formerKeys: Keys that signed earlier, or sign on other nodes.
    package func verify(_ address: Address, formerKeys: [[UInt8]] = [], at now: WallTime) -> TagVerification? {
        var matchesTemplate = false
        for template in templates {
            guard let bytes = tag(in: address.bytes, template) else { continue }
            matchesTemplate = true
            let content = Array(bytes.prefix(EnvelopeTags.payloadLength))
            let given = Array(bytes.dropFirst(EnvelopeTags.payloadLength))
            for key in keys + formerKeys {
                guard constantTimeEqual(truncatedHMAC(key, content, template.upstream), given) else { continue }
                return decodePayload(content, template.upstream, now)
            }
        }
        return matchesTemplate ? .forged : nil
    }

    private func tag(in address: [UInt8], _ template: SenderTemplate) -> [UInt8]? {
        let (before, after) = (template.addressPrefix, template.addressSuffix)
        guard address.count == before.count + EnvelopeTags.tagLength + after.count,
            isEqualIgnoringCase(address[..<before.count], before[...]),
            isEqualIgnoringCase(address[(address.count - after.count)...], after[...])
        else { return nil }
        return Base32.decode(address[before.count..<before.count + EnvelopeTags.tagLength])
    }

    private func decodePayload(_ content: [UInt8], _ upstream: String, _ now: WallTime) -> TagVerification {
        let high = content[0..<8].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        let low = content[8..<16].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        let index = UInt16(content[16]) << 8 | UInt16(content[17])
        let id = ULID(high: high, low: low)
        guard now - id.time <= EnvelopeTags.lifetime else { return .tooOld }
        return .valid(
            Tag(
                message: MessageID(id), recipient: index == EnvelopeTags.multipleRecipientsIndex ? nil : Int(index),
                upstream: upstream)
        )
    }

    /// Ignores the case of letters, because mail systems along the way may change it.
    private func isEqualIgnoringCase(_ a: ArraySlice<UInt8>, _ b: ArraySlice<UInt8>) -> Bool {
        a.elementsEqual(b) { lowercased($0) == lowercased($1) }
    }
}

/// Crockford's base 32 in lower case. It has no letters that resemble digits, and survives changes of case.
enum Base32 {
    private static let digits = Array("0123456789abcdefghjkmnpqrstvwxyz".utf8)

    /// The number of bytes must be a multiple of 5.
    static func encode(_ bytes: [UInt8]) -> [UInt8] {
        precondition(bytes.count.isMultiple(of: 5))
        var text: [UInt8] = []
        text.reserveCapacity(bytes.count / 5 * 8)
        for start in stride(from: 0, to: bytes.count, by: 5) {
            let group = bytes[start..<start + 5].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
            for shift in stride(from: 35, through: 0, by: -5) { text.append(digits[Int(group >> UInt64(shift) & 31)]) }
        }
        return text
    }

    /// Nil if a character is not in the alphabet, or the length is not a multiple of 8.
    static func decode(_ text: ArraySlice<UInt8>) -> [UInt8]? {
        guard text.count.isMultiple(of: 8) else { return nil }
        var bytes: [UInt8] = []
        var group: UInt64 = 0
        for (position, character) in text.enumerated() {
            guard let value = digits.firstIndex(of: lowercased(character)) else { return nil }
            group = group << 5 | UInt64(value)
            guard position % 8 == 7 else { continue }
            for shift in stride(from: 32, through: 0, by: -8) {
                bytes.append(UInt8(truncatingIfNeeded: group >> UInt64(shift)))
            }
            group = 0
        }
        return bytes
    }
}
