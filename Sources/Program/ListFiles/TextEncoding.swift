internal import Primitives
internal import SMTP

/// Detects and converts the encoding of a text file: UTF-8 with or without a byte order mark, UTF-16, or Windows-1252.
package enum TextEncoding {
    package struct UnknownEncodingError: Error {
        /// Counted from 1.
        package var line: Int
        package var text: String
    }

    static let encodingOptionHint =
        "name the file's encoding with --encoding, such as windows-1250, windows-1251, macintosh or cp932"

    /// Converts the text to UTF-8 without a byte order mark.
    package static func utf8(_ bytes: [UInt8]) throws(UnknownEncodingError) -> [UInt8] {
        try decode(bytes, as: nil).text
    }

    /// Like `utf8`, with a warning if the result may be garbled.
    ///
    /// - Parameter encoding: A name that iconv knows, or nil to detect the encoding.
    static func decode(_ bytes: [UInt8], as encoding: String?) throws(UnknownEncodingError) -> (
        text: [UInt8], warning: String?
    ) {
        let mark: [UInt8] = [0xef, 0xbb, 0xbf]
        let isUTF32 = bytes.starts(with: [0xff, 0xfe, 0, 0]) || bytes.starts(with: [0, 0, 0xfe, 0xff])
        let encoding =
            encoding ?? (isUTF32 ? "UTF-32" : isLittleEndianUTF16(bytes).map { $0 ? "UTF-16LE" : "UTF-16BE" })
        var text = bytes
        if let encoding { text = try convert(bytes, from: encoding) }
        if text.starts(with: mark) { text.removeFirst(3) }
        if text.allSatisfy({ $0 < 0x80 && $0 != 0x1b }) { return (text, nil) }
        guard String(validating: text, as: UTF8.self) != nil else { return try windows1252(text) }
        // The traces of a lossy conversion, of UTF-8 that was read as Windows-1252, and of ISO-2022.
        let traces = ["\u{fffd}", "Ã©", "Ã¼", "Ã¶", "Ã¤", "Ã¡", "Ã±", "Ã³", "â€", "\u{1b}$"]
        if let start = traces.compactMap({ BytePattern($0).firstRange(in: text)?.lowerBound }).min() {
            return (text, "line \(text[..<start].count { $0 == 0x0a } + 1) looks garbled; check the file's encoding")
        }
        let isMislabelled = text.count > bytes.count && String(validating: bytes, as: UTF8.self) != nil
        return (text, isMislabelled ? "the file looks like UTF-8, but is read as \(encoding ?? "")" : nil)
    }

    private static func convert(_ bytes: [UInt8], from encoding: String) throws(UnknownEncodingError) -> [UInt8] {
        // A suffix such as `//IGNORE` would let iconv drop text.
        guard !encoding.isEmpty, !encoding.contains("/"), Charset.convert([0, 0, 0, 0], from: encoding) != nil else {
            throw UnknownEncodingError(line: 1, text: "the encoding \(encoding) is unknown; see iconv --list")
        }
        if let text = bytes.isEmpty ? [] : Charset.convert(bytes, from: encoding) { return text }
        let index = bytes.split(separator: 0x0a, omittingEmptySubsequences: false)
            .firstIndex { !$0.isEmpty && Charset.convert(Array($0), from: encoding) == nil }
        throw UnknownEncodingError(line: (index ?? 0) + 1, text: "the text is not valid in the encoding \(encoding)")
    }

    /// Returns true for little-endian UTF-16, false for big-endian, and nil for other encodings. Without a byte order
    /// mark, UTF-16 is recognised because every other byte of Western text is 0.
    private static func isLittleEndianUTF16(_ bytes: [UInt8]) -> Bool? {
        if bytes.starts(with: [0xff, 0xfe]) { return true }
        if bytes.starts(with: [0xfe, 0xff]) { return false }
        let beginning = Array(bytes.prefix(64))
        guard beginning.count >= 4, beginning.count.isMultiple(of: 2) else { return nil }
        let even = stride(from: 0, to: beginning.count, by: 2).filter { beginning[$0] == 0 }.count
        let odd = stride(from: 1, to: beginning.count, by: 2).filter { beginning[$0] == 0 }.count
        if odd * 4 > beginning.count, even == 0 { return true }
        return even * 4 > beginning.count && odd == 0 ? false : nil
    }

    /// Decodes Windows-1252. Accented letters rarely adjoin, so three non-ASCII bytes in a row suggest another encoding.
    private static func windows1252(_ bytes: [UInt8]) throws(UnknownEncodingError) -> (text: [UInt8], warning: String?)
    {
        var (lines, words) = ([[UInt8]](), [String]())
        for line in bytes.split(separator: 0x0a, omittingEmptySubsequences: false) {
            // A file may mix UTF-8 and Windows-1252 lines, so keep those that are valid UTF-8.
            if String(validating: line, as: UTF8.self) != nil {
                lines.append(Array(line))
                continue
            }
            guard line.split(whereSeparator: { $0 < 0x80 }).allSatisfy({ $0.count < 3 }),
                let text = Charset.convert(Array(line), from: "windows-1252")
            else {
                throw UnknownEncodingError(
                    line: lines.count + 1, text: "the text is neither UTF-8 nor Windows-1252; save the file as UTF-8")
            }
            lines.append(text)
            for word in text.split(whereSeparator: { $0 < 0x41 })
            where words.count < 5 && word.contains(where: { $0 >= 0x80 }) {
                let word = String(String(decoding: word, as: UTF8.self).prefix(30))
                if !words.contains(word) { words.append(word) }
            }
        }
        // Other single-byte encodings decode without an error too, so only the user can tell.
        let warning =
            "the file is not UTF-8, and is read as Windows-1252: \(words.joined(separator: ", ")). If that is wrong, "
        return (Array(lines.joined(separator: [0x0a])), warning + encodingOptionHint)
    }
}
