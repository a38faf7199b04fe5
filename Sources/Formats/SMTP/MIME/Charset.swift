internal import Glibc

/// Converts text in legacy character sets with the system's iconv.
package enum Charset {
    /// An allowlist of common ASCII supersets, because the charset name comes from the untrusted message. Decoding text as UTF-16
    /// or EBCDIC could introduce line breaks.
    private static let supported = Set(
        ["iso-2022-jp", "shift_jis", "euc-jp", "euc-kr", "gb2312", "gbk", "gb18030", "big5", "koi8-r", "koi8-u"]
            + ["tis-620", "windows-874"] + (2...16).map { "iso-8859-\($0)" } + (1250...1258).map { "windows-\($0)" })

    /// Nil if the charset is not supported, or the bytes are not valid in it.
    package static func utf8(_ bytes: [UInt8], from charset: String) -> [UInt8]? {
        // This runs for every field, so reject long names before lowercasing. A name has at most 40 characters (RFC 2978 §2.3).
        guard charset.utf8.count <= 40 else { return nil }
        return switch charset.lowercased() {
        case "utf-8", "us-ascii": String(validating: bytes, as: UTF8.self) == nil ? nil : bytes
        case "iso-8859-1", "windows-1252": utf8(fromLatin1: bytes)
        // Outlook's names for Korean and Japanese.
        case "ks_c_5601-1987": convert(bytes, from: "cp949")
        case "windows-31j": convert(bytes, from: "cp932")
        case let name: supported.contains(name) ? convert(bytes, from: name) : nil
        }
    }

    /// Converts Latin-1 to UTF-8. Text labelled Latin-1 is usually in the superset Windows-1252, so that is tried first.
    package static func utf8(fromLatin1 bytes: [UInt8]) -> [UInt8] {
        convert(bytes, from: "windows-1252") ?? bytes.flatMap { Unicode.Scalar($0).utf8 }
    }

    /// Nil if iconv lacks the charset, or the bytes are not valid in it.
    package static func convert(_ bytes: [UInt8], from charset: String) -> [UInt8]? {
        guard let converter = iconv_open("UTF-8", charset), Int(bitPattern: converter) != -1 else { return nil }
        defer { iconv_close(converter) }
        var input = bytes.map { CChar(truncatingIfNeeded: $0) }
        var output = [CChar](repeating: 0, count: bytes.count * 4 + 4)
        var (unread, free) = (input.count, output.count)
        // iconv advances both pointers within the counts that it is given.
        let isConverted = input.withUnsafeMutableBufferPointer { input in
            output.withUnsafeMutableBufferPointer { output in
                var (source, target) = (input.baseAddress, output.baseAddress)
                return iconv(converter, &source, &unread, &target, &free) != -1
                    && iconv(converter, nil, nil, &target, &free) != -1
            }
        }
        return isConverted ? output.dropLast(free).map { UInt8(truncatingIfNeeded: $0) } : nil
    }
}
