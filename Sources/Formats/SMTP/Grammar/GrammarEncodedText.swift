internal import Primitives

/// The `xtext` encoding, which writes `+`, `=` and unprintable bytes as `+` and two hexadecimal digits (RFC 3461 §4).
package enum XText {
    /// Nil if the text is malformed.
    package static func decode(_ text: some Sequence<UInt8>) -> [UInt8]? {
        var decoded: [UInt8] = []
        var bytes = text.makeIterator()
        while let byte = bytes.next() {
            switch byte {
            case 0x2b:
                guard let high = bytes.next().flatMap(digit), let low = bytes.next().flatMap(digit) else { return nil }
                decoded.append(high << 4 | low)
            case 0x21...0x3c, 0x3e...0x7e: decoded.append(byte)
            default: return nil
            }
        }
        return decoded
    }

    package static func encode(_ bytes: some Sequence<UInt8>) -> [UInt8] {
        var text: [UInt8] = []
        for byte in bytes {
            if byte > 0x20, byte < 0x7f, byte != 0x2b, byte != 0x3d {
                text.append(byte)
            } else {
                text.append(0x2b)
                text.append(hexadecimalDigit(byte >> 4))
                text.append(hexadecimalDigit(byte & 15))
            }
        }
        return text
    }

    /// Only upper-case digits are valid.
    private static func digit(_ byte: UInt8) -> UInt8? { byte < 0x61 ? hexadecimalValue(byte) : nil }
}

/// The `utf-8-addr-unitext` encoding (RFC 6533 §3): UTF-8 in which any character may be escaped like `\x{E4}`. The ASCII characters
/// that `xtext` escapes must be escaped in this way.
enum UniText {
    /// Nil if the text is malformed, in which case callers pass it on unchanged.
    static func decode(_ text: some Collection<UInt8>) -> [UInt8]? {
        guard let text = String(validating: text, as: UTF8.self) else { return nil }
        var decoded: [UInt8] = []
        var rest = text.utf8[...]
        while let byte = rest.popFirst() {
            guard byte == 0x5c else {
                decoded.append(byte)
                continue
            }
            let digits = rest.dropFirst(2).prefix { $0 != 0x7d }
            guard rest.starts(with: [0x78, 0x7b]), (2...6).contains(digits.count), digits.endIndex < rest.endIndex,
                let number = UInt32(Substring(digits), radix: 16), let character = Unicode.Scalar(number)
            else { return nil }
            decoded.append(contentsOf: Character(character).utf8)
            rest = rest[digits.endIndex...].dropFirst()
        }
        return decoded
    }

    /// Escapes every non-ASCII character too, for places where UTF-8 is not allowed.
    static func encode(_ characters: some Collection<UInt8>) -> [UInt8] {
        var text: [UInt8] = []
        for character in String(decoding: characters, as: UTF8.self).unicodeScalars {
            switch character.value {
            case 0x21...0x2a, 0x2c...0x3c, 0x3e...0x5b, 0x5d...0x7e: text.append(UInt8(character.value))
            default:
                let digits = String(character.value, radix: 16, uppercase: true)
                text.append(contentsOf: "\\x{\(digits.utf8.count < 2 ? "0" : "")\(digits)}".utf8)
            }
        }
        return text
    }
}
