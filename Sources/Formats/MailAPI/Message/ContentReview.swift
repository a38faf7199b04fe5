internal import Primitives
internal import Templates
internal import Tracking

/// The likely mistakes in one rendered message of a broadcast.
package struct ContentReview: Sendable {
    /// How other services write their tags. The last pair is Baton's own, after an editor has encoded it in a link.
    private static let marks = [
        ("{%", "%}"), ("{$", "}"), ("${", "}"), ("<%", "%>"), ("[%", "%]"), ("[[", "]]"), ("$[", "]$"),
        ("%7B%7B", "%7D%7D"),
    ]
    private static let maximumTag = 80

    /// The template variables that are printed but have no value.
    package let missing: [String]
    package let isEmpty: Bool
    /// Another service's unsubscribe tag, in place of a link's target.
    package let deadUnsubscribeLink: String?
    /// Each completes "the message …".
    package private(set) var faults: [String] = []

    /// - Parameter placeholders: Those that become unsubscribe links.
    init(_ output: Template.Output, placeholders: [String]) {
        func part(_ part: TemplatePart) -> String {
            placeholders.reduce(output.parts[part] ?? "") { $0.replacing(bytes: $1, with: "https://link") }
        }
        let html = HTMLText(Array(part(.html).utf8))
        let (subject, body) = (part(.subject), part(.text) + "\n" + html.text)
        missing = output.missing
        isEmpty = !html.hasImage && body.unicodeScalars.allSatisfy(\.properties.isWhitespace)
        let dead = html.links.filter { !$0.contains(bytes: ":") }.map { $0.truncated(toBytes: Self.maximumTag) }
        deadUnsubscribeLink = dead.first { $0.lowercased().contains(bytes: "unsub") }
        if isEmpty { faults.append("has an empty body") }
        if subject.isEmpty { faults.append("has an empty subject") }
        if let link = dead.first { faults.append("has a link to \(link), which is not a complete URL") }
        if let tag = Self.foreignTag(in: subject + "\n" + body), tag != dead.first {
            faults.append("contains \(tag), which a broadcast does not fill in")
        }
    }

    private static func foreignTag(in text: String) -> String? {
        func isWord(_ name: [UInt8]) -> Bool { name.allSatisfy { (0x61...0x7a).contains($0 | 0x20) || $0 == 0x5f } }
        func spelling(_ name: some Collection<UInt8>) -> String { String(decoding: name, as: UTF8.self).lowercased() }
        if let tag = firstTag(in: text, between: marks, { !$0.contains(0x0a) }) { return tag }
        // Percent-encoded URLs and ordinary words in brackets are no tags.
        return firstTag(in: text, between: [("%", "%")]) {
            isWord($0) && UInt8(spelling($0.prefix(2)), radix: 16) == nil
        }
            ?? firstTag(in: text, between: [("[", "]")]) {
                isWord($0) && ($0.contains(0x5f) || spelling($0) == "unsubscribe")
            }
    }

    static func firstTag(in text: String, between marks: [(String, String)], _ isName: ([UInt8]) -> Bool) -> String? {
        let bytes = Array(text.utf8)
        for (opening, closing) in marks {
            let (start, end) = (BytePattern(opening), BytePattern(closing))
            var position = 0
            while let found = start.firstRange(in: bytes, from: position) {
                position = found.upperBound
                let rest = Array(bytes[position...].prefix(maximumTag))
                let name = Array(rest.prefix(end.firstRange(in: rest)?.lowerBound ?? 0))
                if !name.isEmpty, isName(name) { return opening + String(decoding: name, as: UTF8.self) + closing }
            }
        }
        return nil
    }
}
