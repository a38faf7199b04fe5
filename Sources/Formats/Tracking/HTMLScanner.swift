internal import Primitives
internal import SMTP

/// Finds the tags of an HTML document in one pass, as the tokenizer of the HTML Standard does (§13.2.5).
///
/// It works on bytes, so any charset that extends ASCII will do. Unlike a browser, it can read Outlook's conditional comments,
/// which hold the links of buttons.
package struct HTMLScanner: Sequence, IteratorProtocol {
    package struct Attribute {
        package let name: Range<Int>
        /// Without quotes.
        package let value: Range<Int>

        /// - Parameter word: In lower case.
        package func isNamed(_ word: String, in html: [UInt8]) -> Bool { html.spells(word, at: name) }
    }

    /// A tag's place in the document. Its name and attributes are read on demand, so that scanning allocates nothing.
    package struct Tag {
        /// Nil for any other element.
        package let element: HTMLElement?
        package let isEnd: Bool
        package let range: Range<Int>
        fileprivate let nameEnd: Int

        var hasAttributes: Bool { nameEnd + 1 < range.upperBound }

        func opens(_ element: HTMLElement) -> Bool { self.element == element && !isEnd }
        func closes(_ element: HTMLElement) -> Bool { self.element == element && isEnd }

        /// The tag name in lower case. An end tag's name starts with `/`.
        package func name(in html: [UInt8]) -> String {
            let name = html[range.lowerBound + 1..<nameEnd].prefix(HTMLScanner.maximumNameLength)
            return String(decoding: name.map(lowercased), as: UTF8.self)
        }

        package func attributes(in html: [UInt8]) -> Attributes {
            var scanner = HTMLScanner(html)
            scanner.position = nameEnd
            return Attributes(scanner: scanner)
        }

        /// The value of the first attribute with this lower-case name.
        func value(of name: String, in html: [UInt8]) -> Range<Int>? {
            attributes(in: html).first { $0.isNamed(name, in: html) }?.value
        }
    }

    package struct Attributes: Sequence, IteratorProtocol {
        fileprivate var scanner: HTMLScanner
        fileprivate var remaining = HTMLScanner.maximumAttributes

        package mutating func next() -> Attribute? {
            remaining -= 1
            return remaining < 0 ? nil : scanner.readAttribute()
        }
    }

    /// Names are truncated, and attributes are ignored, beyond these limits. No caller needs more.
    private static let maximumNameLength = 32
    private static let maximumAttributes = 100

    private let html: [UInt8]
    private let readsConditionalComments: Bool
    private var position = 0
    /// The last place seen so far at which the document can be divided: before markup, or after a line of text.
    private(set) var lastSplitPoint = 0

    package init(_ html: [UInt8], readsConditionalComments: Bool = true) {
        (self.html, self.readsConditionalComments) = (html, readsConditionalComments)
    }

    package mutating func next() -> Tag? { next { _ in } }

    /// - Parameter text: Gets the text before the tag, without comments, scripts and styles.
    mutating func next(text: (Range<Int>) -> Void) -> Tag? {
        while skipToMarkup(text) {
            let start = position
            position += 1
            let isEndTag = take("/")
            if position < html.count, (0x61...0x7a).contains(html[position] | 0x20) {
                return readTag(from: start, isEnd: isEndTag)
            } else if !isEndTag, consume("!--"), !(readsConditionalComments && matches("[if")) {
                skipComment()
            } else if position > start + 1 || matches("!") || matches("?") {
                if skip(until: { $0 == ">" }) { position += 1 }
            } else {
                text(start..<position)
            }
        }
        return nil
    }

    private mutating func skipToMarkup(_ text: (Range<Int>) -> Void) -> Bool {
        let start = position
        let isFound = skip(to: "<")
        lastSplitPoint = isFound ? position : html[start...].lastIndex(of: 0x0a).map { $0 + 1 } ?? lastSplitPoint
        text(start..<position)
        return isFound
    }

    /// Nil if the document ends inside the tag.
    private mutating func readTag(from start: Int, isEnd: Bool) -> Tag? {
        let name = readName { $0 == "/" || $0 == ">" }
        while readAttribute() != nil {}
        guard take(">") else { return nil }
        let tag = Tag(
            element: HTMLElement(name: name, in: html), isEnd: isEnd, range: start..<position, nameEnd: name.upperBound)
        if tag.opens(.plaintext) { position = html.count }
        if !isEnd, tag.element?.hasRawText == true { skipText(of: tag.name(in: html)) }
        return tag
    }

    /// Nil at the end of the tag or of the document.
    private mutating func readAttribute() -> Attribute? {
        guard skip(until: { !$0.isHTMLSpace && $0 != "/" }), html[position] != UInt8(ascii: ">") else { return nil }
        return Attribute(name: readName { $0 == "/" || $0 == ">" || $0 == "=" }, value: readValue())
    }

    /// Reads a tag or attribute name. The first byte belongs to the name even if it is a delimiter.
    private mutating func readName(until isEnd: (Unicode.Scalar) -> Bool) -> Range<Int> {
        let start = position
        position += 1
        skip { $0.isHTMLSpace || isEnd($0) }
        return start..<position
    }

    private mutating func readValue() -> Range<Int> {
        skip { !$0.isHTMLSpace }
        guard take("=") else { return position..<position }
        skip { !$0.isHTMLSpace }
        let quote: Unicode.Scalar? = take("\"") ? "\"" : take("'") ? "'" : nil
        let start = position
        let isClosed = if let quote { skip(to: quote) } else { skip { $0.isHTMLSpace || $0 == ">" } }
        defer { if isClosed, quote != nil { position += 1 } }
        return start..<position
    }

    private mutating func skipComment() {
        if take(">") || consume("->") { return }
        while skip(until: { $0 == "-" }), !consume("-->"), !consume("--!>") { position += 1 }
    }

    private mutating func skipText(of element: String) {
        let endTag = "</" + element
        while skip(to: "<") {
            if matches(endTag), let next = html.dropFirst(position + endTag.utf8.count).first.map(Unicode.Scalar.init),
                next.isHTMLSpace || next == "/" || next == ">"
            {
                return
            }
            position += 1
        }
    }

    /// Advances to the next byte that matches. Returns false if the document ends first.
    @discardableResult
    private mutating func skip(until isFound: (Unicode.Scalar) -> Bool) -> Bool {
        var index = position
        while index < html.count, !isFound(Unicode.Scalar(html[index])) { index += 1 }
        position = index
        return position < html.count
    }

    private mutating func skip(to character: Unicode.Scalar) -> Bool {
        position = html.firstIndex(of: UInt8(ascii: character), from: position) ?? html.count
        return position < html.count
    }

    private func matches(_ text: String) -> Bool { html[position...].starts(with: text.utf8) { lowercased($0) == $1 } }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard position < html.count, Unicode.Scalar(html[position]) == character else { return false }
        position += 1
        return true
    }

    private mutating func consume(_ text: String) -> Bool {
        guard matches(text) else { return false }
        position += text.utf8.count
        return true
    }
}

extension [UInt8] {
    /// Whether the range holds this lower-case word, in any case.
    func spells(_ word: String, at range: Range<Int>) -> Bool {
        range.count == word.utf8.count && range.elementsEqual(word.utf8) { lowercased(self[$0]) == $1 }
    }
}

extension Unicode.Scalar {
    fileprivate var isHTMLSpace: Bool { self == " " || self == "\n" || self == "\r" || self == "\t" || self == "\u{c}" }
}
