package import Primitives

/// Changes single settings in the text of a configuration file. All other text stays as it is, and no change to a setting
/// deletes a comment.
///
/// A path is keys and list indices, separated by dots: `upstreams.0.address`.
package struct ConfigurationEditor: Sendable {
    /// A new entry starts a new line rather than pass this column.
    private static let maximumLineWidth = 120

    package private(set) var text: ConfigurationText
    private var source: JSON5Source

    package init(_ bytes: [UInt8]) throws(ConfigurationProblem) {
        text = try ConfigurationText(bytes)
        source = JSON5Source(bytes: bytes)
    }

    package var bytes: [UInt8] { source.bytes }

    // MARK: Reading

    package subscript(path: String) -> JSON? { entry(path)?.value.json }

    package func has(_ path: String) -> Bool { entry(path) != nil }

    package func string(_ path: String) -> String? { entry(path)?.string }

    /// The strings of a list. A single string counts as a list of one.
    package func strings(_ path: String) -> [String] {
        string(path).map { [$0] } ?? entry(path)?.children.compactMap(\.string) ?? []
    }

    /// The keys of an object.
    package func keys(_ path: String) -> [String] {
        guard let object = entry(path), object.isObject else { return [] }
        return object.children.map(\.key)
    }

    /// The paths of a list's items.
    package func itemPaths(_ path: String) -> [String] {
        guard let list = entry(path), list.value.isList else { return [] }
        return list.children.indices.map { "\(path).\($0)" }
    }

    /// Whether the setting has this value, in any order of keys.
    package func has(_ path: String, _ value: JSON) -> Bool { self[path]?.sortedBytes == value.sortedBytes }

    private func entry(_ path: String) -> ConfigurationText? {
        path.split(bytes: ".").reduce(text as ConfigurationText?) { parent, step in
            guard let parent, parent.value.isList else { return parent?[step] }
            return Int(step).flatMap { parent.children.indices.contains($0) ? parent.children[$0] : nil }
        }
    }

    // MARK: Settings

    /// Adds or replaces a setting, and creates the objects that lead to it.
    package mutating func set(_ path: String, to value: some JSONRepresentable) throws(ConfigurationProblem) {
        if let range = entry(path)?.value.extent.valueRange {
            guard !has(path, value.json) else { return }
            return try replace([(range, source.commentLines(in: range) + formattedValue(value.json).utf8)])
        }
        let (parentPath, key) = path.split(atLast: ".") ?? ("", path)
        guard let parent = entry(parentPath) else { return try set(parentPath, to: JSON.members([(key, value.json)])) }
        guard parent.isObject else { throw problem(parentPath, parent, expected: "an object {…}") }
        try append(formattedKey(key) + formattedValue(value.json), to: parent)
    }

    /// Sets a list whose order does not matter. The items that remain keep their place, beside their comments.
    package mutating func setStrings(_ path: String, to wanted: [String]) throws(ConfigurationProblem) {
        guard entry(path)?.value.isList == true else {
            if string(path).map({ [$0] }) != wanted { try set(path, to: wanted) }
            return
        }
        for item in wanted where !strings(path).contains(item) { try insert(item, into: path) }
        for item in itemPaths(path).reversed() where string(item).map(wanted.contains) != true { try remove(item) }
    }

    /// Adds an item to a list, by default at its end, and creates the list if it is missing.
    package mutating func insert(
        _ value: some JSONRepresentable, into path: String, at index: Int = .max
    ) throws(ConfigurationProblem) {
        guard let list = entry(path) else { return try set(path, to: [value]) }
        guard list.value.isList else { throw problem(path, list, expected: "a list […]") }
        let item = formattedValue(value.json)
        guard list.children.indices.contains(index) else { return try append(item, to: list) }
        // The comments above the next item belong to it, so insert ahead of them.
        let above = list.children[index].leadingTrivia
        if source.lineStart(above.startIndex) == above.startIndex {
            let line = source.indentation(at: above.endIndex) + item + "," + source.lineBreak
            try replace([insertion(line, at: above.startIndex)])
        } else {
            try replace([insertion(item + ", ", at: above.endIndex)])
        }
    }

    /// Removes a setting or an item, if it exists.
    package mutating func remove(_ path: String) throws(ConfigurationProblem) {
        guard !path.isEmpty, let extent = entry(path)?.value.extent,
            let siblings = entry(path.split(atLast: ".")?.before ?? "")?.children.map(\.value.extent)
        else { return }
        let newLast = siblings.last?.entryRange == extent.entryRange ? siblings.dropLast().last : nil
        let comments = source.commentLines(in: extent.entryRange)
        let range =
            comments.isEmpty
            ? source.includingAdjacentWhitespace(extent.entryRange, after: newLast?.entryRange.upperBound)
            : extent.entryRange
        var edits: [Edit] = [(range, comments)]
        if let end = newLast?.entryRange.upperBound, !extent.hasComma { edits.append((end - 1..<end, [])) }
        try replace(edits)
    }

    private mutating func append(_ new: String, to parent: ConfigurationText) throws(ConfigurationProblem) {
        let (brackets, last) = (parent.value.extent.valueRange, parent.children.last?.value.extent)
        let closing = brackets.upperBound - 1
        let sibling = parent.children.map(\.value.extent.entryRange.lowerBound).last(where: source.isFirstInLine)
        let indentation = sibling.map(source.indentation) ?? source.indentation(at: brackets.lowerBound) + "  "
        var edits: [Edit]
        if source.isFirstInLine(closing) {
            let comma = last?.hasComma ?? !quotesKeys ? "," : ""
            edits = [insertion(indentation + new + comma + source.lineBreak, at: source.lineStart(closing))]
        } else {
            let end = source.startOfBlanks(before: closing)
            let fits = end - source.lineStart(end) + new.utf8.count < Self.maximumLineWidth
            let gap = last == nil ? "" : fits ? " " : source.lineBreak + indentation
            edits = [insertion(gap + new + (last?.hasComma == true ? "," : ""), at: end)]
        }
        if let last, !last.hasComma { edits.append(insertion(",", at: last.valueRange.upperBound)) }
        try replace(edits)
    }

    // MARK: Comments

    /// Each comment, with its `//` or `/* */`. A comment need not be valid UTF-8.
    package var comments: [[UInt8]] { source.comments(in: bytes.indices).map { Array(bytes[$0]) } }

    /// Writes a comment after a setting, or at the end of the file if there is no such setting.
    package mutating func addComment(_ comment: [UInt8], after path: String? = nil) throws(ConfigurationProblem) {
        let end = path.flatMap(entry)?.value.extent.entryRange.upperBound ?? bytes.count
        let gap = end < bytes.count ? "  " : source.isFirstInLine(end) ? "" : source.lineBreak
        let lineBreak = source.nextLine(after: end) == nil ? source.lineBreak : ""
        try replace([(end..<end, Array(gap.utf8) + comment + lineBreak.utf8)])
    }

    /// Replaces these words in the first comment that contains them.
    package mutating func replaceInComment(_ words: String, with new: String) throws(ConfigurationProblem) {
        let found = source.comments(in: bytes.indices).compactMap { bytes[$0].firstRange(of: words.utf8) }
        if let range = found.first { try replace([(range, Array(new.utf8))]) }
    }

    /// Removes the first comment that has exactly this text.
    package mutating func removeComment(_ comment: String) throws(ConfigurationProblem) {
        guard let range = source.comments(in: bytes.indices).first(where: { bytes[$0].elementsEqual(comment.utf8) })
        else { return }
        try replace([(source.includingAdjacentWhitespace(range), [])])
    }

    // MARK: Writing

    private typealias Edit = (range: Range<Int>, new: [UInt8])

    private func insertion(_ new: String, at offset: Int) -> Edit { (offset..<offset, Array(new.utf8)) }

    /// - Parameter edits: Ordered from the end of the file to its start, so that the offsets stay valid.
    private mutating func replace(_ edits: [Edit]) throws(ConfigurationProblem) {
        var changed = bytes
        for edit in edits { changed.replaceSubrange(edit.range, with: edit.new) }
        self = try Self(changed)
    }

    /// A file with quoted keys may be plain JSON that another program reads.
    private var quotesKeys: Bool { text.children.first?.openingText.first == UInt8(ascii: "\"") }

    private func formattedKey(_ key: String) -> String {
        let isBare = !quotesKeys && !key.isEmpty && key.allSatisfy { $0.isASCII && $0.isLetter }
        return (isBare ? key : formattedValue(.text(key))) + ": "
    }

    private func formattedValue(_ value: JSON) -> String {
        switch value {
        case .list(let items): "[\(items.map(formattedValue).joined(separator: ", "))]"
        case .members(let members):
            "{ \(members.map { formattedKey($0) + formattedValue($1) }.joined(separator: ", ")) }"
        default: String(decoding: value.bytes, as: UTF8.self)
        }
    }

    private func problem(_ path: String, _ entry: ConfigurationText, expected: String) -> ConfigurationProblem {
        .init(
            path: path, line: entry.value.position.line,
            text: "expected \(expected), got \(entry.value.diagnosticDescription)")
    }
}

extension JSON5.Extent {
    fileprivate var hasComma: Bool { entryRange.upperBound > valueRange.upperBound }
}

extension JSON5 {
    fileprivate var json: JSON {
        switch kind {
        case .null: .null
        case .boolean(let flag): .bool(flag)
        case .number: .literal(diagnosticDescription)
        case .string(let text): .text(text)
        case .array(let items): .list(items.map(\.json))
        case .object(let members): .members(members.map { ($0.key, $0.value.json) })
        }
    }
}
