internal import CCrypto

/// Base64 (RFC 4648 §4) without line ends. Decoding is strict, and limited to short texts such as keys and signatures.
/// `Base64Scanner` reads bodies and attachments.
package enum Base64 {
    private static let maximumEncodedLength = 1 << 20

    package static func encode(_ bytes: [UInt8]) -> [UInt8] {
        // OpenSSL takes a 32-bit length, so encode long input in pieces. Each is a multiple of three bytes, to avoid padding.
        let step = maximumEncodedLength / 4 * 3
        guard bytes.count <= step else {
            return stride(from: 0, to: bytes.count, by: step).flatMap { encode(Array(bytes[$0...].prefix(step))) }
        }
        var text = [UInt8](repeating: 0, count: (bytes.count + 2) / 3 * 4 + 1)
        let count = EVP_EncodeBlock(&text, bytes, Int32(bytes.count))
        text.removeLast(text.count - Int(count))
        return text
    }

    /// Encodes with the URL-safe alphabet (§5), without padding.
    package static func encodeForURL(_ bytes: [UInt8]) -> String {
        var text = encode(bytes)
        while text.last == 0x3d { text.removeLast() }
        for index in text.indices where text[index] < 0x30 { text[index] = text[index] == 0x2b ? 0x2d : 0x5f }
        return String(decoding: text, as: UTF8.self)
    }

    /// Decodes URL-safe base64. Nil unless the text is exactly what `encodeForURL` produces for the result.
    package static func decode(fromURL text: String) -> [UInt8]? {
        let standard: [UInt8] = text.utf8.map { $0 == 0x2d ? 0x2b : $0 == 0x5f ? 0x2f : $0 }
        let bytes = decode(standard + repeatElement(0x3d, count: (4 - standard.count % 4) % 4))
        return bytes.flatMap { encodeForURL($0) == text ? $0 : nil }
    }

    /// Decodes padded base64; nil unless the text consists of complete groups of four characters.
    package static func decode(_ text: [UInt8]) -> [UInt8]? {
        guard text.count.isMultiple(of: 4), !text.isEmpty, text.count < maximumEncodedLength else { return nil }
        var bytes = [UInt8](repeating: 0, count: text.count / 4 * 3)
        let count = EVP_DecodeBlock(&bytes, text, Int32(text.count))
        guard count >= 0 else { return nil }
        let padding = text.suffix(2).count { $0 == 0x3d }
        return Array(bytes.prefix(max(0, Int(count) - padding)))
    }
}
