package import Primitives

/// A message that is ready to be signed. Signing is too slow for the event loop.
package struct SignableMessage: Sendable {
    let keys: [DomainKey]
    /// The header fields to sign, in the order in which they appear in the message.
    let fields: [SignedFieldCollector.Field]
    let body: BodyHash

    /// The `DKIM-Signature` fields, one per key, with their line endings. The result is deterministic.
    package func signatures(at time: WallTime) -> [UInt8] {
        var output: [UInt8] = []
        output.reserveCapacity(1024 * keys.count)
        let bodyHash = body.finish()
        for key in keys {
            let (names, input) = fieldsSigned(by: key)
            guard let field = SignatureField(key, names: names, bodyHash: bodyHash, time: time).signed(over: input)
            else { continue }
            output += field
        }
        return output
    }

    /// The names for `h=`, and the header text to sign. Repeated fields are signed from the bottom up (RFC 6376 §5.4.2).
    private func fieldsSigned(by key: DomainKey) -> (names: [StaticString], input: [UInt8]) {
        var names: [StaticString] = []
        var input: [UInt8] = []
        for (kind, name) in SignedFields.all.enumerated() where !key.unsignedFields.contains(name.description) {
            let present = fields.reversed().filter { $0.nameIndex == kind }
            guard !present.isEmpty || kind < SignedFields.alwaysSigned.count else { continue }
            // Do not oversign Feedback-ID, because providers add their own. Amazon SES even replaces it, so leave it unsigned if
            // the key appears to be for SES, that is, if the key leaves Message-ID unsigned.
            let isFeedbackID = kind == SignedFields.feedbackIDIndex
            if isFeedbackID, key.unsignedFields.contains("message-id") { continue }
            names += Array(repeating: name, count: present.count + (isFeedbackID ? 0 : 1))
            for found in present {
                input += found.field.text
                input.append("\r\n")
            }
        }
        return (names, input)
    }
}

/// The `DKIM-Signature` field (RFC 6376 §3.5), folded at 78 columns.
private struct SignatureField {
    private static let width = 78

    private let key: SigningKey
    private var text: [UInt8] = []
    private var lineStart = 0

    init(_ key: DomainKey, names: [StaticString], bodyHash: [UInt8], time: WallTime) {
        self.key = key.key
        text.reserveCapacity(1024)
        text.append("DKIM-Signature:")
        for tag in [
            "v=1", "a=\(key.key.kind.algorithm)", "c=relaxed/relaxed", "d=\(key.domain)", "s=\(key.selector)",
            "t=\(max(0, time.milliseconds / 1000))",
        ] {
            append(Array("\(tag);".utf8), after: " ")
        }
        for (index, name) in names.enumerated() {
            let end = index + 1 < names.count ? ":" : ";"
            append(Array("\(index == 0 ? "h=" : "")\(name)\(end)".utf8), after: index == 0 ? " " : "")
        }
        append(Array("bh=".utf8) + Base64.encode(bodyHash) + [0x3b], after: " ")
        append(Array("b=".utf8), after: " ")
    }

    /// The whole field; nil when OpenSSL fails.
    consuming func signed(over input: [UInt8]) -> [UInt8]? {
        // The signature covers its own field, with an empty `b=` and without a line ending (§3.7).
        var own = RelaxedField("dkim-signature")
        own.append(text[15...].filter { $0 != 0x0d && $0 != 0x0a })
        guard let signature = key.sign(input + own.text) else { return nil }
        var rest = Base64.encode(signature)[...]
        while !rest.isEmpty {
            let room = SignatureField.width - (text.count - lineStart)
            text += rest.prefix(room)
            rest = rest.dropFirst(room)
            if !rest.isEmpty { fold() }
        }
        text.append("\r\n")
        return text
    }

    private mutating func append(_ piece: [UInt8], after separator: StaticString) {
        if text.count + separator.utf8CodeUnitCount + piece.count - lineStart > SignatureField.width {
            fold()
        } else {
            text.append(separator)
        }
        text += piece
    }

    private mutating func fold() {
        text.append("\r\n")
        lineStart = text.count
        text.append("\t")
    }
}
