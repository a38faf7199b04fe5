internal import Primitives
internal import SMTP

/// Follows the outermost hidden element while a document is scanned.
struct HiddenElementTracker {
    private var (name, depth) = ("", 0)

    var isOpen: Bool { depth > 0 }
    /// The end tags that close the hidden element; empty if the document has closed it.
    var endTags: String { String(repeating: "</\(name)>", count: depth) }

    /// Returns whether the tag is hidden.
    @discardableResult
    mutating func update(with tag: HTMLScanner.Tag, in html: [UInt8]) -> Bool {
        if isOpen {
            let found = tag.name(in: html)
            if found == name { depth += 1 } else if found == "/" + name { depth -= 1 }
            return true
        }
        guard tag.isHidden(in: html) else { return false }
        if ![.img, .br, .hr, .input].contains(where: tag.opens) { (name, depth) = (tag.name(in: html), 1) }
        return true
    }
}

extension HTMLScanner.Tag {
    private static let hidingStyles = ["display:none", "visibility:hidden"].map(BytePattern.init)
    private static let zeroHeightStyles = ["max-height:0;", "max-height:0px"].map(BytePattern.init)
    private static let overflowHiddenStyle = BytePattern("overflow:hidden")

    /// Whether the tag's name, `hidden` attribute or inline style hides the element. Style sheets are not considered.
    fileprivate func isHidden(in html: [UInt8]) -> Bool {
        if opens(.template) { return true }
        guard hasAttributes else { return false }
        var range: Range<Int>?
        for attribute in attributes(in: html) {
            if attribute.isNamed("hidden", in: html) { return true }
            if range == nil, attribute.isNamed("style", in: html) { range = attribute.value }
        }
        guard let range, Self.mayHide(style: range, in: html) else { return false }
        let style = html[range].filter { $0 > 0x20 }.map(lowercased) + [0x3b]
        func has(_ pattern: BytePattern) -> Bool { pattern.firstRange(in: style) != nil }
        return Self.hidingStyles.contains(where: has)
            || has(Self.overflowHiddenStyle) && Self.zeroHeightStyles.contains(where: has)
    }

    /// Rules out most styles without copying them: all that hide have a value that starts with `n` or `h`.
    private static func mayHide(style: Range<Int>, in html: [UInt8]) -> Bool {
        var isAfterColon = false
        for index in style where html[index] > 0x20 {
            if isAfterColon, case let letter = Unicode.Scalar(lowercased(html[index])), letter == "n" || letter == "h" {
                return true
            }
            isAfterColon = html[index] == UInt8(ascii: ":")
        }
        return false
    }
}
