internal import Primitives

/// The text between tags.
struct LiteralText {
    let original: ArraySlice<UInt8>
    /// What remains of `original` after white space control.
    var bytes: ArraySlice<UInt8>

    init(_ bytes: ArraySlice<UInt8>) { (original, self.bytes) = (bytes, bytes) }
}

struct Tag {
    enum Kind { case value, raw, comment, open, openInverse, openPartial, openInline, otherwise, close, partial }

    var kind: Kind
    let offset: Int
    /// The first word, which is a helper, a path or a name, and the arguments after it.
    var expressions: [Expression] = []
    var options: [(name: String, value: Expression)] = []
    var blockParameters: [String] = []
    var fallback: String?
    /// Whether the tag has `{{~` or `~}}`, which remove the adjacent white space.
    var stripsWhitespaceBefore = false
    var stripsWhitespaceAfter = false
    var indent: [UInt8] = []
}

enum Token {
    case content(LiteralText)
    case tag(Tag)
}

/// Splits a template into content and tags, by the lexical rules of Handlebars 4.7.
struct Scanner {
    static let maximumDepth = 32
    private static let maximumNameLength = 256

    let source: [UInt8]
    private var position = 0
    private var tokens: [Token] = []

    static func tokens(of source: [UInt8], in dialect: Dialect) throws(TemplateError) -> [Token] {
        var scanner = Scanner(source: source)
        try dialect == .resend ? scanner.scanResendTemplate() : scanner.scan()
        return scanner.tokens
    }

    private init(source: [UInt8]) { self.source = source }

    private mutating func scan() throws(TemplateError) {
        var searched = 0
        while let start = find("{{", from: searched) {
            let backslashes = source[position..<start].suffix(2).reversed().prefix { $0 == 0x5c }.count
            addContent(upTo: start - min(backslashes, 1))
            position = start
            // One backslash escapes the braces, and two stand for one backslash.
            if backslashes != 1 { tokens.append(.tag(try scanTag())) }
            searched = max(position, start + 2)
        }
        addContent(upTo: source.count)
    }

    /// Scans a Resend template, whose only tags are `{{{NAME}}}` and `{{{NAME|fallback}}}`.
    private mutating func scanResendTemplate() throws(TemplateError) {
        while let start = find("{{{", from: position) {
            addContent(upTo: start)
            guard let end = find("}}}", from: start) else { throw error("{{{ is not closed", at: start) }
            let text = String(decoding: source[(start + 3)..<end], as: UTF8.self)
            let name = (text.split(atFirst: "|")?.before ?? text).trimmingScalars { $0 == " " }
            guard (1...Scanner.maximumNameLength).contains(name.utf8.count),
                name.utf8.allSatisfy({ Scanner.isNameByte($0) || $0 == 0x2e })
            else { throw error("expected {{{NAME}}} or {{{NAME|fallback}}}", at: start) }
            var path = Path(name: name)
            path.segments = name.split(bytes: ".", maxSplits: Scanner.maximumDepth)
            tokens.append(
                .tag(
                    Tag(
                        kind: .raw, offset: start, expressions: [.path(path)], fallback: text.split(atFirst: "|")?.after
                    )))
            position = end + 3
        }
        addContent(upTo: source.count)
    }

    private mutating func addContent(upTo end: Int) {
        if end > position { tokens.append(.content(LiteralText(source[position..<end]))) }
    }

    // MARK: Tags

    private mutating func scanTag() throws(TemplateError) -> Tag {
        var tag = Tag(kind: .value, offset: position)
        if take("{{{{") { throw error("raw blocks are not supported; write \\{{ for literal braces", at: tag.offset) }
        position += 2
        tag.stripsWhitespaceBefore = take("~")
        if take("!") { return try scanComment(tag) }
        let isTriple = take("{")
        tag.kind = isTriple ? .raw : try scanTagKind()
        (tag.expressions, tag.options) = try scanArguments(depth: 0)
        if [.open, .openInverse, .otherwise].contains(tag.kind) { tag.blockParameters = try scanBlockParameters() }
        if tag.kind == .openInverse, tag.expressions.isEmpty { tag.kind = .otherwise }
        if tag.expressions.isEmpty, tag.kind != .otherwise { throw error("expected a name") }
        if !isTriple, take("}}}") {
            throw error("expected }} but found }}}; put a space before a literal brace", at: position - 3)
        }
        let hasBrace = !isTriple || take("}")
        tag.stripsWhitespaceAfter = take("~")
        guard hasBrace, take("}}") else {
            throw position < source.count
                ? error("expected \(isTriple ? "}}}" : "}}")") : error("{{ is not closed", at: tag.offset)
        }
        return tag
    }

    private mutating func scanTagKind() throws(TemplateError) -> Tag.Kind {
        let marks: KeyValuePairs<String, Tag.Kind> = [
            "#>": .openPartial, "#*": .openInline, "#": .open, "^": .openInverse, "/": .close, ">": .partial, "&": .raw,
        ]
        for (mark, kind) in marks where take(mark) { return kind }
        if take("*") { throw error("decorators are not supported") }
        skipSpace()
        return takeWord("else") ? .otherwise : .value
    }

    private mutating func scanComment(_ start: Tag) throws(TemplateError) -> Tag {
        var tag = start
        tag.kind = .comment
        let (begin, isLong) = (position, source[position...].starts(with: "--".utf8))
        while let end = find("}}", from: position) {
            tag.stripsWhitespaceAfter = source[end - 1] == 0x7e
            let text = source[begin..<end].dropLast(tag.stripsWhitespaceAfter ? 1 : 0)
            position = end + 1
            guard !isLong || text.suffix(2).elementsEqual("--".utf8) else { continue }
            position = end + 2
            return tag
        }
        throw error("the comment is not closed", at: tag.offset)
    }

    private mutating func scanBlockParameters() throws(TemplateError) -> [String] {
        guard takeParametersOpening() else { return [] }
        var names: [String] = []
        while !take("|", afterSpace: true) {
            guard names.count < 2 else { throw error("expected | after at most two names") }
            names.append(try scanName())
        }
        skipSpace()
        return names
    }

    private mutating func takeParametersOpening() -> Bool {
        let start = position
        if takeWord("as"), take("|", afterSpace: true) { return true }
        position = start
        return false
    }

    // MARK: Expressions

    private mutating func scanArguments(depth: Int) throws(TemplateError) -> (
        [Expression], [(name: String, value: Expression)]
    ) {
        var (words, options) = ([Expression](), [(name: String, value: Expression)]())
        while true {
            skipSpace()
            let start = position
            if next == nil || next.map("}~)".utf8.contains) == true || takeParametersOpening() {
                position = start
                return (words, options)
            }
            guard words.count + options.count < 100 else { throw error("expected at most 100 arguments") }
            let word = try scanExpression(depth: depth)
            if !words.isEmpty, case .path(let path) = word, let name = path.simpleName, take("=", afterSpace: true) {
                skipSpace()
                options.append((name, try scanExpression(depth: depth)))
            } else if options.isEmpty {
                words.append(word)
            } else {
                throw error("expected NAME=VALUE", at: start)
            }
        }
    }

    private mutating func scanExpression(depth: Int) throws(TemplateError) -> Expression {
        let start = position
        if take("(") {
            guard depth < Scanner.maximumDepth else {
                throw error("more than \(Scanner.maximumDepth) nested parentheses")
            }
            let (words, options) = try scanArguments(depth: depth + 1)
            guard !words.isEmpty, take(")") else { throw error("expected a helper with its arguments, and )") }
            do { return try Helper.makeCallExpression(words, options, isBlock: false) } catch {
                throw self.error(error.text, at: start)
            }
        }
        if let quote = next, quote == 0x22 || quote == 0x27 { return .literal(.text(try scanQuotedText(until: quote))) }
        let constants: KeyValuePairs<String, TemplateValue> = [
            "true": .boolean(true), "false": .boolean(false), "null": .null, "undefined": .null,
        ]
        for (word, value) in constants where takeWord(word) { return .literal(value) }
        if let number = scanNumber() { return .literal(number) }
        return .path(try scanPath())
    }

    private mutating func scanNumber() -> TemplateValue? {
        let literal = source[position...].prefix { (0x30...0x39).contains($0) || $0 == 0x2d || $0 == 0x2e }
        let halves = literal.dropFirst(literal.first == 0x2d ? 1 : 0).split(
            separator: 0x2e, omittingEmptySubsequences: false)
        let text = String(decoding: literal, as: UTF8.self)
        guard halves.count <= 2, halves.allSatisfy({ !$0.isEmpty && !$0.contains(0x2d) }), takeWord(text) else {
            return nil
        }
        return TemplateValue(number: text)
    }

    private mutating func scanPath() throws(TemplateError) -> Path {
        var path = Path()
        let start = position
        path.isDataVariable = take("@")
        repeat {
            let isParent = take("..")
            if isParent || take(".") || takeWord("this", before: "./") {
                guard path.segments.isEmpty else { throw error("this and .. can only start a path", at: start) }
                (path.startsWithThisOrDot, path.parentLevels) = (true, path.parentLevels + (isParent ? 1 : 0))
            } else {
                guard path.segments.count < Scanner.maximumDepth else { throw error("the path is too long", at: start) }
                path.segments.append(try scanName())
            }
        } while take(".") || take("/")
        guard next.map({ Scanner.isSpace($0) || "=~})|".utf8.contains($0) }) ?? true else {
            throw error("unexpected character; write a name with special characters as [name]")
        }
        path.text = String(decoding: source[start..<position], as: UTF8.self)
        return path
    }

    private mutating func scanName() throws(TemplateError) -> String {
        let start = position
        position += source[position...].prefix(while: Scanner.isNameByte).count
        guard position > start || next == 0x5b else { throw error("expected a name") }
        let name =
            position > start
            ? String(decoding: source[start..<position], as: UTF8.self) : try scanQuotedText(until: 0x5d)
        guard name.utf8.count <= Scanner.maximumNameLength else {
            throw error("a name has at most \(Scanner.maximumNameLength) bytes", at: start)
        }
        return name
    }

    /// Reads quoted text, in which a backslash escapes only the closing character.
    private mutating func scanQuotedText(until end: UInt8) throws(TemplateError) -> String {
        let start = position
        var bytes: [UInt8] = []
        position += 1
        while let byte = next {
            position += 1
            if byte == end { return String(decoding: bytes, as: UTF8.self) }
            let isEscape = byte == 0x5c && next == end
            bytes.append(isEscape ? end : byte)
            if isEscape { position += 1 }
        }
        throw error("\(Unicode.Scalar(source[start])) is not closed", at: start)
    }

    // MARK: Bytes

    static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || (0x09...0x0d).contains(byte) }

    private static func isNameByte(_ byte: UInt8) -> Bool {
        byte > 0x20 && !"!\"#%&'()*+,./;<=>@[\\]^`{|}~".utf8.contains(byte)
    }

    private var next: UInt8? { position < source.count ? source[position] : nil }

    private mutating func skipSpace() { position += source[position...].prefix(while: Scanner.isSpace).count }

    private mutating func take(_ text: String, afterSpace: Bool = false) -> Bool {
        if afterSpace { skipSpace() }
        guard source[position...].starts(with: text.utf8) else { return false }
        position += text.utf8.count
        return true
    }

    /// Consumes the word, but only if a delimiter or one of `others` follows it.
    private mutating func takeWord(_ word: String, before others: String = "") -> Bool {
        let following = source[position...].dropFirst(word.utf8.count).first ?? 0x20
        return (Scanner.isSpace(following) || "~})".utf8.contains(following) || others.utf8.contains(following))
            && take(word)
    }

    private func find(_ text: String, from start: Int) -> Int? {
        var start = start
        while let first = text.utf8.first, let index = source.firstIndex(of: first, from: start) {
            if source[index...].starts(with: text.utf8) { return index }
            start = index + 1
        }
        return nil
    }

    private func error(_ text: String, at offset: Int? = nil) -> TemplateError {
        TemplateError(text, at: offset ?? position, in: source)
    }
}
