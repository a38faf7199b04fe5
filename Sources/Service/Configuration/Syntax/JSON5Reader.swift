/// Parses JSON5 (spec.json5.org, 1.0.0): comments, trailing commas, bare keys, single quotes, hexadecimal numbers and
/// line continuations. Unlike the specification, it rejects duplicate keys and more than 64 levels of nesting.
struct JSON5Reader {
    private static let maximumDepth = 64

    private let bytes: [UInt8]
    private var position = 0
    private var line = 1
    private var lineStart = 0

    private init(_ bytes: [UInt8]) { self.bytes = bytes }

    static func read(_ bytes: [UInt8]) throws(JSON5Error) -> JSON5 {
        var reader = JSON5Reader(bytes)
        if bytes.starts(with: [0xef, 0xbb, 0xbf]) { reader.position = 3 }
        if bytes.starts(with: [0xff, 0xfe]) || bytes.starts(with: [0xfe, 0xff]) || bytes.prefix(2).contains(0) {
            throw reader.error("the file is in UTF-16: save it as UTF-8")
        }
        try reader.skipSpace()
        let value = try reader.readEntry(from: reader.position, depth: 0)
        if let byte = reader.peek {
            throw reader.error("expected the end of the file after the closing }, got \(reader.describe(byte))")
        }
        return value
    }

    /// Like `read`, for a file that should hold an object. Errors do not quote other content, in case a password file was named.
    static func read(file bytes: [UInt8]) throws(JSON5Error) -> JSON5 {
        do { return try read(bytes) } catch {
            guard !bytes.isEmpty, !bytes.contains(UInt8(ascii: "{")) else { throw error }
            throw JSON5Error(position: error.position, text: "expected a configuration, which starts with {")
        }
    }

    // MARK: Values

    /// Reads a value and the space after it, and records its extent.
    private mutating func readEntry(from start: Int, depth: Int) throws(JSON5Error) -> JSON5 {
        let valueStart = position
        var value = try readValue(depth: depth)
        let end = position
        try skipSpace()
        value.extent = .init(
            valueRange: valueStart..<end, entryRange: start..<(peek == UInt8(ascii: ",") ? position + 1 : end))
        return value
    }

    private mutating func readValue(depth: Int) throws(JSON5Error) -> JSON5 {
        let place = self.textPosition
        guard depth <= JSON5Reader.maximumDepth else { throw error("nested too deeply: at most 64 levels") }
        guard let byte = peek else { throw error("expected a value, got the end of the file") }
        switch byte {
        case UInt8(ascii: "{"): return JSON5(kind: .object(try readMembers(depth: depth)), position: place)
        case UInt8(ascii: "["): return JSON5(kind: .array(try readItems(depth: depth)), position: place)
        case UInt8(ascii: "\""), UInt8(ascii: "'"): return JSON5(kind: .string(try readString()), position: place)
        case UInt8(ascii: "+"), UInt8(ascii: "-"), UInt8(ascii: "."), 0x30...0x39:
            return JSON5(kind: .number(try readNumber()), position: place)
        default: break
        }
        let start = position
        let word = readWord()
        switch word {
        case "null": return JSON5(kind: .null, position: place)
        case "true": return JSON5(kind: .boolean(true), position: place)
        case "false": return JSON5(kind: .boolean(false), position: place)
        case "Infinity": return JSON5(kind: .number(.infinity), position: place)
        case "NaN": return JSON5(kind: .number(.nan), position: place)
        default:
            position = start
            if word.isEmpty { throw error("expected a value, got \(describe(byte))") }
            try rejectTypographicQuote(word)
            throw error("expected a value, got \(word); a string needs quotes: \"\(word)\"")
        }
    }

    private mutating func readMembers(depth: Int) throws(JSON5Error) -> [JSON5.Member] {
        let opened = line
        advance()
        var members: [JSON5.Member] = []
        var lines: [String: Int] = [:]
        while true {
            try skipSpace()
            guard let byte = peek else {
                throw error("expected } for the { in line \(opened), got the end of the file")
            }
            if byte == UInt8(ascii: "}") {
                advance()
                return members
            }
            let (place, start) = (self.textPosition, position)
            let quoted = byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'")
            let key = quoted ? try readString() : readWord()
            try rejectTypographicQuote(quoted ? "" : key)
            guard quoted || !key.isEmpty else {
                throw error("expected a key or } (for the { in line \(opened)), got \(describe(byte))")
            }
            if let first = lines.updateValue(place.line, forKey: key) {
                throw JSON5Error(position: place, text: "duplicate key \(key): first used in line \(first)")
            }
            try skipSpace()
            guard peek == UInt8(ascii: ":") else {
                throw error("expected : after \(key), got \(peek.map(describe) ?? "the end")")
            }
            advance()
            try skipSpace()
            members.append(JSON5.Member(key: key, position: place, value: try readEntry(from: start, depth: depth + 1)))
            try readComma(or: UInt8(ascii: "}"), opened: opened)
        }
    }

    private mutating func readItems(depth: Int) throws(JSON5Error) -> [JSON5] {
        let opened = line
        advance()
        var items: [JSON5] = []
        while true {
            try skipSpace()
            if peek == UInt8(ascii: "]") {
                advance()
                return items
            }
            items.append(try readEntry(from: position, depth: depth + 1))
            try readComma(or: UInt8(ascii: "]"), opened: opened)
        }
    }

    /// Consumes the comma after an item. A closing bracket is also valid there, and is left for the caller.
    private mutating func readComma(or close: UInt8, opened: Int) throws(JSON5Error) {
        guard let byte = peek else {
            throw error("expected \(describe(close)) (opened in line \(opened)), got the end of the file")
        }
        if byte == UInt8(ascii: ",") {
            advance()
        } else if byte != close {
            throw error("expected a comma or \(describe(close)) (opened in line \(opened)), got \(describe(byte))")
        }
    }

    private mutating func readNumber() throws(JSON5Error) -> Double {
        let start = position
        while let byte = peek, isNumberPart(byte) { advance() }
        var text = String(decoding: bytes[start..<position], as: UTF8.self)
        var sign = 1.0
        if text.hasPrefix("-") || text.hasPrefix("+") {
            if text.hasPrefix("-") { sign = -1 }
            text.removeFirst()
        }
        if text == "Infinity" { return sign * .infinity }
        if text == "NaN" { return .nan }
        if text.lowercased().hasPrefix("0x"), let value = UInt64(text.dropFirst(2), radix: 16) {
            return sign * Double(value)
        }
        let padded = (text.hasPrefix(".") ? "0" : "") + text + (text.hasSuffix(".") ? "0" : "")
        guard let value = Double(padded), padded.allSatisfy({ "0123456789.eE+-".contains($0) }) else {
            position = start
            throw error("expected a number, got \(text); a value with a unit needs quotes: \"\(text)\"")
        }
        return sign * value
    }

    private func isNumberPart(_ byte: UInt8) -> Bool {
        isWordPart(byte) || byte == UInt8(ascii: ".") || byte == UInt8(ascii: "+") || byte == UInt8(ascii: "-")
    }

    // MARK: Strings and words

    private mutating func readString() throws(JSON5Error) -> String {
        let quote = bytes[position]
        let opened = line
        advance()
        var text: [UInt8] = []
        while let byte = peek {
            advance()
            switch byte {
            case quote:
                guard let valid = String(validating: text, as: UTF8.self) else {
                    throw error("the string is not valid UTF-8")
                }
                return valid
            case UInt8(ascii: "\\"): try readEscape(into: &text)
            case 0x0a, 0x0d:
                throw JSON5Error(
                    position: .init(line: opened, column: 1), text: "unterminated string: the line has no closing quote"
                )
            default: text.append(byte)
            }
        }
        throw error("unterminated string, opened in line \(opened)")
    }

    private mutating func readEscape(into text: inout [UInt8]) throws(JSON5Error) {
        guard let byte = peek else { throw error("the file ends within a string") }
        advance()
        switch byte {
        case UInt8(ascii: "n"): text.append(0x0a)
        case UInt8(ascii: "r"): text.append(0x0d)
        case UInt8(ascii: "t"): text.append(0x09)
        case UInt8(ascii: "b"): text.append(0x08)
        case UInt8(ascii: "f"): text.append(0x0c)
        case UInt8(ascii: "v"): text.append(0x0b)
        case UInt8(ascii: "0"): text.append(0)
        case UInt8(ascii: "x"): append(try readHexadecimal(2), to: &text)
        case UInt8(ascii: "u"): append(try readUTF16(), to: &text)
        case 0x0a: startLine()
        case 0x0d:
            if peek == 0x0a { advance() }
            startLine()
        default: text.append(byte)
        }
    }

    private func append(_ code: UInt32, to text: inout [UInt8]) {
        text.append(contentsOf: String(Unicode.Scalar(code) ?? "\u{fffd}").utf8)
    }

    /// Reads the digits of a `\u` escape, and a second escape if the two form a surrogate pair.
    private mutating func readUTF16() throws(JSON5Error) -> UInt32 {
        let first = try readHexadecimal(4)
        guard (0xd800..<0xdc00).contains(first), position + 1 < bytes.count, bytes[position] == UInt8(ascii: "\\"),
            bytes[position + 1] == UInt8(ascii: "u")
        else { return first }
        position += 2
        let second = try readHexadecimal(4)
        guard (0xdc00..<0xe000).contains(second) else { return 0xfffd }
        return 0x10000 + (first - 0xd800) << 10 + (second - 0xdc00)
    }

    private mutating func readHexadecimal(_ digits: Int) throws(JSON5Error) -> UInt32 {
        guard position + digits <= bytes.count,
            let value = UInt32(String(decoding: bytes[position..<position + digits], as: UTF8.self), radix: 16)
        else { throw error("expected \(digits) hexadecimal digits in an escape") }
        position += digits
        return value
    }

    /// Rejects a word that starts with a typographic quote, as word processors insert them.
    private func rejectTypographicQuote(_ word: String) throws(JSON5Error) {
        guard let first = word.first, "“”„‟«»‘’‚".contains(first) else { return }
        throw error("\(first) is a typographic quote: write \"")
    }

    private mutating func readWord() -> String {
        let start = position
        while let byte = peek, isWordPart(byte) { advance() }
        return String(decoding: bytes[start..<position], as: UTF8.self)
    }

    private func isWordPart(_ byte: UInt8) -> Bool {
        switch byte {
        case 0x30...0x39, 0x41...0x5a, 0x61...0x7a, UInt8(ascii: "_"), UInt8(ascii: "$"), 0x80...: true
        default: false
        }
    }

    // MARK: White space and positions

    private mutating func skipSpace() throws(JSON5Error) {
        while let byte = peek {
            switch byte {
            case 0x20, 0x09, 0x0b, 0x0c: advance()
            case 0x0d:
                advance()
                if peek != 0x0a { startLine() }
            case 0x0a:
                advance()
                startLine()
            case 0xc2 where bytes[position...].starts(with: [0xc2, 0xa0]): position += 2
            case UInt8(ascii: "/"): try skipComment()
            default: return
            }
        }
    }

    private mutating func skipComment() throws(JSON5Error) {
        let opened = line
        let second = position + 1 < bytes.count ? bytes[position + 1] : 0
        if second == UInt8(ascii: "/") {
            while let byte = peek, byte != 0x0a, byte != 0x0d { advance() }
            return
        }
        guard second == UInt8(ascii: "*") else { throw error("expected // or /* after a lone /") }
        position += 2
        while let byte = peek {
            advance()
            if byte == 0x0a { startLine() }
            if byte == UInt8(ascii: "*"), peek == UInt8(ascii: "/") {
                advance()
                return
            }
        }
        throw error("unterminated comment, opened in line \(opened)")
    }

    private var peek: UInt8? { position < bytes.count ? bytes[position] : nil }
    private mutating func advance() { position += 1 }
    private mutating func startLine() {
        line += 1
        lineStart = position
    }
    private var textPosition: JSON5.TextPosition { JSON5.TextPosition(line: line, column: position - lineStart + 1) }
    private func error(_ text: String) -> JSON5Error { JSON5Error(position: textPosition, text: text) }
    private func describe(_ byte: UInt8) -> String {
        byte > 0x20 && byte < 0x7f ? String(UnicodeScalar(byte)) : "the byte 0x\(String(byte, radix: 16))"
    }
}
