internal import Primitives
internal import SMTP

/// Decodes character references as in an attribute's value (HTML Standard, §13.2.5.72). An unknown one stays as it is.
enum CharacterReferences {
    private static let bytesByEntityName: [String: [UInt8]] = Dictionary(
        uniqueKeysWithValues: table.utf8.split { $0 <= 0x20 }.map { entry in
            let parts = entry.split { $0 == 0x3a || $0 == 0x2b }.map { String(decoding: $0, as: UTF8.self) }
            return (parts[0], parts.dropFirst().flatMap { bytes(of: UInt32($0, radix: 16)) })
        })

    /// The names that also work without a semicolon.
    private static let legacyNames = Set(
        """
        amp AMP lt LT gt GT quot QUOT COPY REG
        nbsp iexcl cent pound curren yen brvbar sect uml copy ordf laquo not shy reg macr deg plusmn sup2 sup3 acute
        micro para middot cedil sup1 ordm raquo frac14 frac12 frac34 iquest Agrave Aacute Acirc Atilde Auml Aring
        AElig Ccedil Egrave Eacute Ecirc Euml Igrave Iacute Icirc Iuml ETH Ntilde Ograve Oacute Ocirc Otilde Ouml
        times Oslash Ugrave Uacute Ucirc Uuml Yacute THORN szlig agrave aacute acirc atilde auml aring aelig ccedil
        egrave eacute ecirc euml igrave iacute icirc iuml eth ntilde ograve oacute ocirc otilde ouml divide oslash
        ugrave uacute ucirc uuml yacute thorn yuml
        """.split(whereSeparator: \.isWhitespace).map(String.init))

    static func decoded(_ value: ArraySlice<UInt8>) -> [UInt8] {
        let text = Array(value)
        guard text.firstIndex(of: 0x26, from: 0) != nil else { return text }
        var (result, rest) = ([UInt8](), value)
        while let byte = rest.popFirst() {
            if byte == 0x26,
                let character = rest.first == 0x23 ? takeNumericReference(&rest) : takeNamedReference(&rest)
            {
                result += character
            } else {
                result.append(byte)
            }
        }
        return result
    }

    private static func takeNumericReference(_ rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        let isHexadecimal = rest.dropFirst().first.map(lowercased) == 0x78
        let digits = rest.dropFirst(isHexadecimal ? 2 : 1).prefix {
            (0x30...0x39).contains($0) || isHexadecimal && (0x61...0x66).contains(lowercased($0))
        }
        guard !digits.isEmpty else { return nil }
        rest = rest[digits.endIndex...]
        if rest.first == 0x3b { rest.removeFirst() }
        return bytes(of: UInt32(String(decoding: digits, as: UTF8.self), radix: isHexadecimal ? 16 : 10))
    }

    /// Browsers read 0x80 to 0x9f as Windows-1252 (§13.2.5.80).
    private static func bytes(of code: UInt32?) -> [UInt8] {
        guard let code, code != 0, let scalar = Unicode.Scalar(code) else { return Array("\u{fffd}".utf8) }
        return (0x80...0x9f).contains(code) ? windows1252[Int(code - 0x80)] ?? Array(scalar.utf8) : Array(scalar.utf8)
    }

    private static let windows1252 = (UInt8(0x80)...0x9f).map { Charset.convert([$0], from: "windows-1252") }

    private static func takeNamedReference(_ rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        let name = rest.prefix { (0x30...0x39).contains($0) || (0x61...0x7a).contains(lowercased($0)) }
        let next = rest[name.endIndex...].first
        let text = String(decoding: name.prefix(32), as: UTF8.self)
        guard next == 0x3b || next != 0x3d && legacyNames.contains(text), let character = bytesByEntityName[text] else {
            return nil
        }
        rest = rest[name.endIndex...].dropFirst(next == 0x3b ? 1 : 0)
        return character
    }
}
