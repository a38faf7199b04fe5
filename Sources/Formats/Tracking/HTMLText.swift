internal import Primitives

/// Converts the visible content of a UTF-8 HTML document to plain text. Each link's URL is written after its text.
package struct HTMLText {
    /// The number of line breaks to write before and after each block element.
    private static let lineBreaksByElement = [
        "p": 2, "h1": 2, "h2": 2, "h3": 2, "h4": 2, "h5": 2, "h6": 2, "ul": 2, "ol": 2, "blockquote": 2, "hr": 2,
        "pre": 2, "table": 2, "div": 1, "tr": 1, "li": 1, "dt": 1, "dd": 1, "section": 1, "header": 1, "footer": 1,
    ]

    /// The spaces and invisible characters with which mail fills its preview line and its empty cells.
    private static let padding = Set(
        "\u{a0}\u{ad}\u{34f}\u{2007}\u{200b}\u{200c}\u{200d}\u{200e}\u{200f}\u{2060}\u{2800}\u{feff}".unicodeScalars)

    package private(set) var links: [String] = []
    package private(set) var hasImage = false
    private var bytes: [UInt8] = []
    /// White space that is written only if more text follows.
    private var pendingWhitespace = (lineEnds: 0, space: false)
    private var isPreformatted = false
    private var isSuperscriptNext = false
    /// The number of the next item in each open list; nil for bullets.
    private var itemNumbers: [Int?] = []
    private var hidden = HiddenElementTracker()

    package var text: String { String(decoding: bytes, as: UTF8.self) }

    package init(_ html: [UInt8]) {
        self.init(html, skipsHidden: true)
        // HTML may omit end tags. Rather than lose the rest of the document, show what is hidden.
        if hidden.isOpen { self = HTMLText(html, skipsHidden: false) }
    }

    private init(_ html: [UInt8], skipsHidden: Bool) {
        func decoded(_ range: Range<Int>?) -> [UInt8] { range.map { CharacterReferences.decoded(html[$0]) } ?? [] }
        var scanner = HTMLScanner(html, readsConditionalComments: false)
        var link: (target: [UInt8], start: Int)?
        while let tag = scanner.next(text: {
            if !$0.isEmpty, !hidden.isOpen { write(Self.withoutPadding(decoded($0))) }
        }) {
            if skipsHidden, hidden.update(with: tag, in: html) {
                // A style sheet may show the element on small screens, so its links still count.
                if tag.name == "a" { _ = addLink(to: decoded(tag["href"])) }
                continue
            }
            let element = tag.name.removing(prefix: "/") ?? tag.name
            pendingWhitespace.lineEnds = max(pendingWhitespace.lineEnds, HTMLText.lineBreaksByElement[element] ?? 0)
            if element == "a", let link = link.take() { write(link) }
            switch tag.name {
            case "a": link = (decoded(tag["href"]), bytes.count)
            case "br": pendingWhitespace.lineEnds += 1
            case "ul": itemNumbers.append(nil)
            case "ol": itemNumbers.append(Int(Int32(String(decoding: decoded(tag["start"]), as: UTF8.self)) ?? 1))
            case "/ul", "/ol": _ = itemNumbers.popLast()
            case "li": writeItemMarker()
            case "sup", "/sup": isSuperscriptNext = tag.name == "sup"
            case "td", "th": pendingWhitespace.space = true
            case "pre", "/pre": isPreformatted = tag.name == "pre"
            case "img":
                hasImage = true
                write([0x20] + decoded(tag["alt"]) + [0x20])
            default: break
            }
        }
        if let link { write(link) }
    }

    /// Replaces padding with a space. One or two such characters within a text are part of its spelling, and stay.
    private static func withoutPadding(_ text: [UInt8]) -> [UInt8] {
        guard text.contains(where: { $0 == 0xc2 || $0 == 0xcd || $0 == 0xe2 || $0 == 0xef }) else { return text }
        var result: [UInt8] = []
        var run = (start: 0, count: 0)
        func endRun() { if run.count > 2 { result.replaceSubrange(run.start..., with: [0x20]) } }
        for scalar in String(decoding: text, as: UTF8.self).unicodeScalars {
            let isPadding = !scalar.isASCII && padding.contains(scalar)
            let isVisible = !isPadding && scalar > " "
            if isVisible { endRun() }
            UTF8.encode(scalar) { result.append($0) }
            if isVisible { run = (result.count, 0) } else if isPadding { run.count += 1 }
        }
        endRun()
        return run.start == 0 ? [0x20] : result
    }

    /// Returns the URL; nil for a link within the document.
    private mutating func addLink(to href: [UInt8]) -> [UInt8]? {
        let target = Array(href.drop { $0 <= 0x20 }.filter { $0 >= 0x20 })
        guard let first = target.first, first != 0x23 else { return nil }
        links.append(String(decoding: target, as: UTF8.self))
        return target
    }

    private mutating func writeItemMarker() {
        guard case let number?? = itemNumbers.last else { return write(Array("- ".utf8)) }
        write(Array("\(number). ".utf8))
        itemNumbers[itemNumbers.count - 1] = number + 1
    }

    private mutating func write(_ link: (target: [UInt8], start: Int)) {
        guard let target = addLink(to: link.target) else { return }
        guard !bytes[link.start...].suffix(target.count).elementsEqual(target) else { return }
        write(Array(" ( ".utf8) + target + Array(" )".utf8))
    }

    private mutating func write(_ text: [UInt8]) {
        var end = 0
        while end < text.count {
            let (start, byte) = (end, text[end])
            end += 1
            guard byte > 0x20 || isPreformatted && (byte == 0x20 || byte == 0x0a) else {
                pendingWhitespace.space = true
                continue
            }
            // For speed, copy a whole run of words at once. A single space between two words needs no collapsing.
            while end < text.count,
                text[end] > 0x20 || text[end] == 0x20 && end + 1 < text.count && text[end + 1] > 0x20
            {
                end += 1
            }
            if !bytes.isEmpty, pendingWhitespace.lineEnds > 0 {
                bytes += repeatElement(0x0a, count: min(2, pendingWhitespace.lineEnds))
            } else if !bytes.isEmpty, pendingWhitespace.space {
                bytes.append(0x20)
            } else if isSuperscriptNext, case (0x30...0x39, 0x30...0x39) = (bytes.last ?? 0, byte) {
                // A price with raised cents must not become 999.
                bytes.append(UInt8(ascii: "^"))
            }
            isSuperscriptNext = false
            pendingWhitespace = (0, false)
            bytes += text[start..<end]
        }
    }
}
