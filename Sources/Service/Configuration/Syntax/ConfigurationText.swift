/// A configuration file, or one entry in it, as it was written: with its comments, layout and unexpanded variables.
package struct ConfigurationText: Sendable {
    /// The entry's key; empty for an item of a list.
    let key: String
    let value: JSON5
    var children: [ConfigurationText] = []
    /// White space and comments: before the entry, inside it ahead of its closing bracket, and after it on its last line.
    var leadingTrivia: ArraySlice<UInt8>, innerTrivia: ArraySlice<UInt8> = [], trailingTrivia: ArraySlice<UInt8> = []
    /// The text from the key through the opening bracket, or through the value if it is a scalar.
    var openingText: ArraySlice<UInt8>
    private var closingText: ArraySlice<UInt8> = []
    private var comma: ArraySlice<UInt8>
    private var isOmittedFromDifference = false

    package init(_ text: [UInt8]) throws(ConfigurationProblem) {
        do throws(JSON5Error) {
            let root = try JSON5Reader.read(file: text)
            guard case .object = root.kind else {
                throw JSON5Error(position: root.position, text: "expected an object {…}")
            }
            self.init("", root, in: text, from: 0)
            trailingTrivia = text[root.extent.entryRange.upperBound...]
        } catch {
            throw ConfigurationProblem(path: "", line: error.position.line, text: error.text)
        }
    }

    private init(_ key: String, _ value: JSON5, in text: [UInt8], from start: Int) {
        let (entry, range) = (value.extent.entryRange, value.extent.valueRange)
        (self.key, self.value) = (key, value)
        leadingTrivia = text[start..<entry.lowerBound]
        openingText = text[entry.lowerBound..<range.upperBound]
        comma = text[range.upperBound..<entry.upperBound]
        trailingTrivia = Self.restOfLine(text[entry.upperBound...])
        let entries: [(String, JSON5)]
        switch value.kind {
        case .object(let members): entries = members.map { ($0.key, $0.value) }
        case .array(let items): entries = items.map { ("", $0) }
        default: return
        }
        openingText = text[entry.lowerBound..<Self.restOfLine(text[(range.lowerBound + 1)...]).endIndex]
        for (key, value) in entries {
            children.append(Self(key, value, in: text, from: (children.last?.trailingTrivia ?? openingText).endIndex))
        }
        closingText = text[range].suffix(1)
        innerTrivia = text[(children.last?.trailingTrivia ?? openingText).endIndex..<closingText.startIndex]
    }

    /// The white space, `//` comment and line break that end the current line; empty if the line has anything else left.
    private static func restOfLine(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var rest = text.drop { $0 == 0x20 || $0 == 0x09 }
        if rest.starts(with: "//".utf8) { rest = rest.drop { $0 != 0x0a && $0 != 0x0d } }
        guard rest.first == 0x0a || rest.first == 0x0d else { return text.prefix(0) }
        return text[..<(rest.startIndex + (rest.starts(with: [0x0d, 0x0a]) ? 2 : 1))]
    }

    package var bytes: [UInt8] {
        var text: [UInt8] = []
        append(to: &text, isLast: true)
        return text
    }

    private func append(to text: inout [UInt8], isLast: Bool) {
        text += leadingTrivia + openingText
        for (index, child) in children.enumerated() { child.append(to: &text, isLast: index == children.count - 1) }
        for part in [innerTrivia, closingText, comma.isEmpty && !isLast ? [UInt8(ascii: ",")] : comma, trailingTrivia] {
            text += part
        }
    }

    subscript(key: String) -> Self? { children.first { $0.key == key } }
    var string: String? { if case .string(let text) = value.kind { text } else { nil } }
    var isObject: Bool { if case .object = value.kind { true } else { false } }

    // MARK: Differences

    /// The settings that only one of the texts has, as `- path: value` and `+ path: value`.
    package func difference(to new: Self) -> [String] {
        let (old, new) = (settings(at: ""), new.settings(at: ""))
        let common = Set(old).intersection(new)
        let changes = (old.map { ("-", $0) } + new.map { ("+", $0) }).filter { !common.contains($1) }
        return changes.sorted { $0.1.path < $1.1.path }.map {
            "\($0) \($1.path): \($1.isRedacted ? "(hidden)" : $1.value)"
        }
    }

    /// Like `difference`, but omits the items of these lists that only have a new position.
    package func difference(to new: Self, ignoringOrderOf lists: [[String]]) -> [String] {
        var (old, new) = (self, new)
        for keys in lists { Self.omitCommonItems(&old, &new, at: keys[...]) }
        return old.difference(to: new)
    }

    /// Marks the items that both lists have. They stay, so that the others keep their indices.
    private static func omitCommonItems(_ old: inout Self, _ new: inout Self, at keys: ArraySlice<String>) {
        if let key = keys.first {
            guard let first = old.children.firstIndex(where: { $0.key == key }),
                let second = new.children.firstIndex(where: { $0.key == key })
            else { return }
            return omitCommonItems(&old.children[first], &new.children[second], at: keys.dropFirst())
        }
        var unmatched = Dictionary(grouping: new.children.indices.reversed()) {
            Set(new.children[$0].settings(at: ""))
        }
        for index in old.children.indices {
            guard let same = unmatched[Set(old.children[index].settings(at: ""))]?.popLast() else { continue }
            old.children[index].isOmittedFromDifference = true
            new.children[same].isOmittedFromDifference = true
        }
    }

    private struct Setting: Hashable { let path: String, value: String, isRedacted: Bool }

    /// The objects whose keys are header fields. Their values may be a provider's token.
    static let headerObjectKeys: Set = ["defaultHeaders", "header", "add", "replace"]

    private func settings(at path: String, isHidden: Bool = false) -> [Setting] {
        if isOmittedFromDifference { return [] }
        let isHidden = isHidden || Self.headerObjectKeys.contains(key) || key == "password"
        guard isObject || children.contains(where: { !$0.children.isEmpty }) else {
            let items = children.map(\.value.diagnosticDescription).joined(separator: ", ")
            return [
                Setting(
                    path: path, value: value.isList ? "[\(items)]" : value.diagnosticDescription, isRedacted: isHidden)
            ]
        }
        return children.enumerated().flatMap { index, child in
            let step = isObject ? (path.isEmpty ? "" : ".") + child.key : "[\(child["name"]?.string ?? "\(index)")]"
            return child.settings(at: path + step, isHidden: isHidden)
        }
    }
}
