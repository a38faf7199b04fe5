internal import Primitives
internal import Templates
internal import Tracking

/// The likely mistakes in one rendered message of a broadcast.
package struct ContentReview: Sendable {
    /// Other services' merge tag delimiters. The last pair is Baton's `{{ }}`, percent-encoded in a link by an HTML editor.
    private static let mergeTagDelimiters = [
        ("{%", "%}"), ("{$", "}"), ("${", "}"), ("<%", "%>"), ("[%", "%]"), ("[[", "]]"), ("$[", "]$"),
        ("%7B%7B", "%7D%7D"),
    ]
    private static let maximumTagLength = 80
    /// Campaign Monitor's tags, which are elements or words in brackets.
    private static let campaignMonitorElements = ["unsubscribe", "webversion", "preferences", "forwardtoafriend"]
    private static let campaignMonitorTagNames = campaignMonitorElements + ["firstname", "lastname", "fullname"]

    /// The template variables that are printed but have no value.
    package let missingVariables: [String]
    package let hasEmptyBody: Bool
    /// The target of a broken unsubscribe link: another service's merge tag, or a variable without a value.
    package let deadUnsubscribeLink: String?
    /// Descriptions of the mistakes, each worded to follow "the message", such as "has an empty body".
    package private(set) var faults: [String] = []

    /// - Parameter placeholders: The placeholders that will be replaced with unsubscribe links.
    init(_ output: Template.Output, placeholders: [String]) {
        func part(_ part: TemplatePart) -> String {
            placeholders.reduce(output.parts[part] ?? "") { $0.replacing(bytes: $1, with: "https://link") }
        }
        let source = Array(part(.html).utf8)
        let html = HTMLText(source)
        let (subject, body) = (part(.subject), part(.text) + "\n" + html.text)
        missingVariables = output.missingVariables
        hasEmptyBody = !html.hasImage && body.unicodeScalars.allSatisfy(\.properties.isWhitespace)
        let dead = html.links.filter { !$0.contains(bytes: ":") }.map { $0.truncated(toBytes: Self.maximumTagLength) }
        // Detect empty link targets, which result from template variables that have no value.
        let lacksTarget = HTMLScanner(source).lazy.flatMap { $0.attributes(in: source) }.contains { attribute in
            guard attribute.isNamed("href", in: source) else { return false }
            let target = source[attribute.value].filter { $0 > 0x20 }
            return ["", "http://", "https://"].contains(String(decoding: target, as: UTF8.self))
        }
        let unfilled: [String] = lacksTarget || !dead.isEmpty ? output.missingVariables.map { "{{\($0)}}" } : []
        deadUnsubscribeLink = (dead + unfilled).first { link in
            ["unsub", "optout", "opt_out"].contains { link.lowercased().contains(bytes: $0) }
        }
        if hasEmptyBody { faults.append("has an empty body") }
        if subject.isEmpty { faults.append("has an empty subject") }
        if let link = dead.first { faults.append("has a link to \(link), which is not a complete URL") }
        let names = HTMLScanner(source).lazy.map { $0.name(in: source) }
        let element = names.first { Self.campaignMonitorElements.contains($0) }.map { "<\($0)>" }
        for case let tag? in [Self.foreignMergeTag(in: subject + "\n" + body), element] where tag != dead.first {
            faults.append("contains \(tag), which a broadcast does not fill in")
        }
    }

    private static func foreignMergeTag(in text: String) -> String? {
        func isWord(_ name: [UInt8]) -> Bool { name.allSatisfy { (0x61...0x7a).contains($0 | 0x20) || $0 == 0x5f } }
        func spelling(_ name: some Collection<UInt8>) -> String { String(decoding: name, as: UTF8.self).lowercased() }
        if let tag = firstTag(in: text, between: mergeTagDelimiters, { !$0.contains(0x0a) }) { return tag }
        // Do not mistake percent-encoded URLs or ordinary words in brackets for merge tags.
        return firstTag(in: text, between: [("%", "%")]) {
            isWord($0) && UInt8(spelling($0.prefix(2)), radix: 16) == nil
        }
            ?? firstTag(in: text, between: [("[", "]")]) {
                isWord($0) && ($0.contains(0x5f) || campaignMonitorTagNames.contains(spelling($0)))
                    || spelling($0).contains(bytes: "fallback=")
            }
    }

    static func firstTag(in text: String, between marks: [(String, String)], _ isName: ([UInt8]) -> Bool) -> String? {
        let bytes = Array(text.utf8)
        for (opening, closing) in marks {
            let (start, end) = (BytePattern(opening), BytePattern(closing))
            var position = 0
            while let found = start.firstRange(in: bytes, from: position) {
                position = found.upperBound
                let rest = Array(bytes[position...].prefix(maximumTagLength))
                let name = Array(rest.prefix(end.firstRange(in: rest)?.lowerBound ?? 0))
                if !name.isEmpty, isName(name) { return opening + String(decoding: name, as: UTF8.self) + closing }
            }
        }
        return nil
    }
}
