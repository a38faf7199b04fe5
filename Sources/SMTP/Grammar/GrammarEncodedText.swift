internal import Primitives

/// `xtext`: printable ASCII in which `+`, `=` and what is not printable stands as `+` and two upper-case digits (RFC 3461 §4).
package enum XText {
    /// What it stands for; nil when it is malformed.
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

    private static func digit(_ byte: UInt8) -> UInt8? {
        switch byte {
        case 0x30...0x39: byte - 0x30
        case 0x41...0x46: byte - 0x37
        default: nil
        }
    }
}

/// `utf-8-addr-unitext`: UTF-8 in which `\x{E4}` may stand for a character, and does for those that `xtext` would encode
/// (RFC 6533 §3).
enum UniText {
    /// The characters themselves; nil when it is malformed, and is then to be passed on as it is.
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

    /// In ASCII alone, for where UTF-8 may not go.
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
