internal import Primitives

/// The elements that tracking and the derived text treat specially. Each case is spelled as its tag.
package enum HTMLElement: CaseIterable, Sendable {
    case html, head, body, template
    case a, area, img, input, br, sup, td, th
    case p, h1, h2, h3, h4, h5, h6, ul, ol, blockquote, hr, pre, table
    case div, tr, li, dt, dd, section, header, footer
    case script, style, textarea, title, xmp, iframe, noembed, noframes, plaintext

    private static let sortedByCode: [(code: UInt64, element: HTMLElement)] = allCases.compactMap { element in
        let name = Array(String(describing: element).utf8)
        return code(of: name.indices, in: name).map { (code: $0, element: element) }
    }.sorted { $0.code < $1.code }

    /// Looks up a name in any case. It makes no `String`, because every tag of every tracked message is looked up.
    init?(name: Range<Int>, in html: [UInt8]) {
        guard let code = Self.code(of: name, in: html) else { return nil }
        let index = Self.sortedByCode.partitioningIndex { $0.code >= code }
        guard index < Self.sortedByCode.count, Self.sortedByCode[index].code == code else { return nil }
        self = Self.sortedByCode[index].element
    }

    /// Whether the content is text, even if it looks like markup.
    var hasRawText: Bool {
        switch self {
        case .script, .style, .textarea, .title, .xmp, .iframe, .noembed, .noframes: true
        default: false
        }
    }

    /// The number of line breaks before and after the element in plain text.
    var lineBreaks: Int {
        switch self {
        case .p, .h1, .h2, .h3, .h4, .h5, .h6, .ul, .ol, .blockquote, .hr, .pre, .table: 2
        case .div, .tr, .li, .dt, .dd, .section, .header, .footer: 1
        default: 0
        }
    }

    /// Packs a name of up to ten letters and digits into a number, with six bits for each.
    private static func code(of name: Range<Int>, in html: [UInt8]) -> UInt64? {
        guard name.count <= 10 else { return nil }
        var code: UInt64 = 0
        for index in name {
            switch html[index] {
            case 0x30...0x39: code = code << 6 | UInt64(html[index])
            case 0x41...0x5a, 0x61...0x7a: code = code << 6 | UInt64(html[index] & 0x1f)
            default: return nil
            }
        }
        return code
    }
}
