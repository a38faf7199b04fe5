internal import SMTP

/// Validates and encodes user-supplied header text, to prevent header injection.
enum HeaderText {
    private static let maximumLineLength = FoldedField.maximumLineLength

    /// The limit for a field's value, in bytes.
    static let maximumValueBytes = 64 << 10

    /// Removes the folds (RFC 5322 §2.2.3). Any other line end would start a new field, and is rejected like other control
    /// characters.
    static func unfolded(_ text: String, _ field: String, limit: Int = maximumValueBytes) throws(RequestError) -> String
    {
        guard text.utf8.count <= limit else { throw .tooLong(field, limit: limit) }
        guard text.utf8.contains(where: { $0 < 0x20 || $0 == 0x7f }) else { return text }
        var result: [UInt8] = []
        let bytes = Array(text.utf8)
        for (index, byte) in bytes.enumerated() {
            switch byte {
            case 0x09: result.append(byte)
            case 0x0d where index + 1 < bytes.count && bytes[index + 1] == 0x0a: break
            case 0x0a where index + 1 < bytes.count && (bytes[index + 1] == 0x20 || bytes[index + 1] == 0x09): break
            case 0x00..<0x20, 0x7f:
                throw RequestError(.malformed, field, "expected text without line breaks or control characters")
            default: result.append(byte)
            }
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// A complete header field, encoded as ASCII, folded, and ending in CRLF.
    static func encodedField(_ name: String, _ value: String) throws(RequestError) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(FoldedField.lineLength + 2)
        bytes += name.utf8
        bytes += ": ".utf8
        // Most fields are ASCII and fit on one line, so they need neither encoding nor folding.
        if bytes.count + value.utf8.count <= FoldedField.lineLength, value.utf8.allSatisfy({ $0 < 0x80 }) {
            bytes += value.utf8
            bytes += "\r\n".utf8
            return bytes
        }
        FoldedField.append(value.utf8, to: &bytes)
        // Split overlong words into encoded words (RFC 2047) only in the subject, which mail clients always decode.
        let scope: EncodedField.Scope = name.lowercased() == "subject" ? .longWords : .text
        let field = EncodedField(name.lowercased(), bytes + [0x0d, 0x0a], encoding: scope).bytes
        guard field.split(separator: 0x0a).allSatisfy({ $0.count <= maximumLineLength + 1 }) else {
            throw RequestError(
                .malformed, name,
                "has more than \(maximumLineLength) characters without a space at which to fold the line")
        }
        return field
    }

    static func checkName(_ name: String, _ field: String) throws(RequestError) {
        guard (1...76).contains(name.utf8.count), name.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f && $0 != 0x3a }) else {
            throw RequestError(.malformed, field, "\"\(name)\" is not a valid header field name")
        }
    }
}
