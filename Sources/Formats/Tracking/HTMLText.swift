/// Converts the visible content of a UTF-8 HTML document to plain text. Each link's URL is written after its text.
package struct HTMLText {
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
        var scanner = HTMLScanner(html, readsConditionalComments: false)
        var link: (target: [UInt8], start: Int)?
        while let tag = scanner.next(text: { if !$0.isEmpty, !hidden.isOpen { writeText(at: $0, in: html) } }) {
            func attribute(_ name: String) -> [UInt8] {
                tag.value(of: name, in: html).map { CharacterReferences.decoded(html[$0]) } ?? []
            }
            if skipsHidden, hidden.update(with: tag, in: html) {
                // A style sheet may show the element on small screens, so its links still count.
                if tag.opens(.a) { _ = addLink(to: attribute("href")) }
                continue
            }
            guard let element = tag.element else { continue }
            pendingWhitespace.lineEnds = max(pendingWhitespace.lineEnds, element.lineBreaks)
            if element == .a, let link = link.take() { write(link) }
            if element == .sup { isSuperscriptNext = !tag.isEnd }
            if element == .pre { isPreformatted = !tag.isEnd }
            if tag.closes(.ul) || tag.closes(.ol) { _ = itemNumbers.popLast() }
            guard !tag.isEnd else { continue }
            switch element {
            case .a: link = (attribute("href"), bytes.count)
            case .br: pendingWhitespace.lineEnds += 1
            case .ul: itemNumbers.append(nil)
            case .ol: itemNumbers.append(Int(Int32(String(decoding: attribute("start"), as: UTF8.self)) ?? 1))
            case .li: writeItemMarker()
            case .td, .th: pendingWhitespace.space = true
            case .img:
                hasImage = true
                write([0x20] + attribute("alt") + [0x20])
            default: break
            }
        }
        if let link { write(link) }
    }

    private mutating func writeText(at range: Range<Int>, in html: [UInt8]) {
        // Most text has neither character references nor padding, and needs no copy.
        if range.allSatisfy({ html[$0] < 0x80 && html[$0] != UInt8(ascii: "&") }) {
            write(html, range)
        } else {
            write(Self.withoutPadding(CharacterReferences.decoded(html[range])))
        }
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

    private mutating func write(_ text: [UInt8]) { write(text, text.indices) }

    private mutating func write(_ text: [UInt8], _ range: Range<Int>) {
        var end = range.lowerBound
        while end < range.upperBound {
            let (start, byte) = (end, text[end])
            end += 1
            guard byte > 0x20 || isPreformatted && (byte == 0x20 || byte == 0x0a) else {
                pendingWhitespace.space = true
                continue
            }
            // For speed, copy a whole run of words at once. A single space between two words needs no collapsing.
            while end < range.upperBound,
                text[end] > 0x20 || text[end] == 0x20 && end + 1 < range.upperBound && text[end + 1] > 0x20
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
