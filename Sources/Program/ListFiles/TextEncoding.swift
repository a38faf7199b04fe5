internal import SMTP

/// Detects and converts the encoding of a text file: UTF-8 with or without a byte order mark, UTF-16, or Windows-1252.
package enum TextEncoding {
    package struct Unknown: Error {
        /// Counted from 1.
        package var line: Int
        package var text: String
    }

    /// Converts the text to UTF-8 without a byte order mark.
    package static func utf8(_ bytes: [UInt8]) throws(Unknown) -> [UInt8] {
        if bytes.starts(with: [0xef, 0xbb, 0xbf]) { return try utf8(Array(bytes.dropFirst(3))) }
        if let isLittleEndian = utf16(bytes) {
            let hasMark = bytes.starts(with: [0xff, 0xfe]) || bytes.starts(with: [0xfe, 0xff])
            let units = stride(from: hasMark ? 2 : 0, to: bytes.count - 1, by: 2).map { index in
                let (first, second) = (UInt16(bytes[index]), UInt16(bytes[index + 1]))
                return isLittleEndian ? second << 8 | first : first << 8 | second
            }
            return Array(String(decoding: units, as: UTF16.self).utf8)
        }
        if bytes.allSatisfy({ $0 < 0x80 }) || String(validating: bytes, as: UTF8.self) != nil { return bytes }
        return try windows1252(bytes)
    }

    /// Returns true for little-endian UTF-16, false for big-endian, and nil for other encodings. Without a byte order
    /// mark, UTF-16 is recognised because every other byte of Western text is 0.
    private static func utf16(_ bytes: [UInt8]) -> Bool? {
        if bytes.starts(with: [0xff, 0xfe]) { return true }
        if bytes.starts(with: [0xfe, 0xff]) { return false }
        let beginning = Array(bytes.prefix(64))
        guard beginning.count >= 4, beginning.count.isMultiple(of: 2) else { return nil }
        let even = stride(from: 0, to: beginning.count, by: 2).filter { beginning[$0] == 0 }.count
        let odd = stride(from: 1, to: beginning.count, by: 2).filter { beginning[$0] == 0 }.count
        if odd * 4 > beginning.count, even == 0 { return true }
        return even * 4 > beginning.count && odd == 0 ? false : nil
    }

    /// Decodes Windows-1252. Its accents are isolated, so three non-ASCII bytes in a row suggest another alphabet or broken UTF-8.
    private static func windows1252(_ bytes: [UInt8]) throws(Unknown) -> [UInt8] {
        var lines: [[UInt8]] = []
        for line in bytes.split(separator: 0x0a, omittingEmptySubsequences: false) {
            // A file may mix UTF-8 and Windows-1252 lines, so keep those that are valid UTF-8.
            if String(validating: line, as: UTF8.self) != nil {
                lines.append(Array(line))
                continue
            }
            guard line.split(whereSeparator: { $0 < 0x80 }).allSatisfy({ $0.count < 3 }),
                let text = Charset.convert(Array(line), from: "windows-1252")
            else {
                throw Unknown(
                    line: lines.count + 1, text: "the text is neither UTF-8 nor Windows-1252; save the file as UTF-8")
            }
            lines.append(text)
        }
        return Array(lines.joined(separator: [0x0a]))
    }
}
