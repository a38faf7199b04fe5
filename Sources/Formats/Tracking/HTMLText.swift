internal import Primitives

/// Converts the visible content of a UTF-8 HTML document to plain text. Each link's URL is written after its text.
package struct HTMLText {
    /// The number of line breaks to write before and after each block element.
    private static let lineEnds = [
        "p": 2, "h1": 2, "h2": 2, "h3": 2, "h4": 2, "h5": 2, "h6": 2, "ul": 2, "ol": 2, "blockquote": 2, "hr": 2,
        "pre": 2, "table": 2, "div": 1, "tr": 1, "li": 1, "dt": 1, "dd": 1, "section": 1, "header": 1, "footer": 1,
    ]

    package private(set) var links: [String] = []
    package private(set) var hasImage = false
    private var bytes: [UInt8] = []
    /// White space that is written only if more text follows.
    private var pending = (lineEnds: 0, space: false)
    private var isPreformatted = false

    package var text: String { String(decoding: bytes, as: UTF8.self) }

    package init(_ html: [UInt8]) {
        func decoded(_ range: Range<Int>?) -> [UInt8] {
            range.flatMap { Link.decoded(html[$0], keepingUnknown: true) } ?? []
        }
        var scanner = HTMLScanner(html, readsConditionalComments: false)
        var link: (target: [UInt8], start: Int)?
        while let tag = scanner.next(text: { if !$0.isEmpty { write(decoded($0)) } }) {
            let element = tag.name.removing(prefix: "/") ?? tag.name
            pending.lineEnds = max(pending.lineEnds, HTMLText.lineEnds[element] ?? 0)
            if element == "a", let link = link.take() { write(link) }
            switch tag.name {
            case "a": link = (decoded(tag["href"]), bytes.count)
            case "br": pending.lineEnds += 1
            case "li": write(Array("- ".utf8))
            case "td", "th": pending.space = true
            case "pre", "/pre": isPreformatted = tag.name == "pre"
            case "img":
                hasImage = true
                write([0x20] + decoded(tag["alt"]) + [0x20])
            default: break
            }
        }
        if let link { write(link) }
    }

    private mutating func write(_ link: (target: [UInt8], start: Int)) {
        let target = link.target.drop { $0 <= 0x20 }.filter { $0 >= 0x20 }
        guard let first = target.first, first != 0x23 else { return }
        links.append(String(decoding: target, as: UTF8.self))
        guard !bytes[link.start...].suffix(target.count).elementsEqual(target) else { return }
        write(Array(" ( ".utf8) + target + Array(" )".utf8))
    }

    private mutating func write(_ text: [UInt8]) {
        var end = 0
        while end < text.count {
            let (start, byte) = (end, text[end])
            end += 1
            guard byte > 0x20 || isPreformatted && (byte == 0x20 || byte == 0x0a) else {
                pending.space = true
                continue
            }
            // For speed, copy a whole run of words at once. A single space between two words needs no collapsing.
            while end < text.count,
                text[end] > 0x20 || text[end] == 0x20 && end + 1 < text.count && text[end + 1] > 0x20
            {
                end += 1
            }
            if !bytes.isEmpty, pending.lineEnds > 0 {
                bytes += repeatElement(0x0a, count: min(2, pending.lineEnds))
            } else if !bytes.isEmpty, pending.space {
                bytes.append(0x20)
            }
            pending = (0, false)
            bytes += text[start..<end]
        }
    }
}
