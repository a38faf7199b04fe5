import Primitives

extension Configuration {
    /// What `baton config example` prints: every setting with its default or an example, and what it is for.
    package static var example: String {
        let sections = Setting.topLevel.map { $0.exampleLines(indent: "  ").joined(separator: "\n") }
        return """
            // Baton configuration, in JSON5 (comments and trailing commas are allowed).
            // Durations look like "2s" or "1h30m", sizes like "50MiB". Paths are relative to this file.
            // Check it with: baton config check FILE
            {
            \(sections.joined(separator: "\n\n"))
            }

            """
    }
}

extension Setting {
    private static let commentColumn = 40
    private static let lineWidth = 124

    /// The value that the example shows, in JSON5.
    var exampleValue: String? {
        switch example {
        case .active(let value), .commented(let value): value ?? defaultValue
        }
    }

    fileprivate func exampleLines(indent: String) -> [String] {
        let prefix = if case .commented = example { indent + "// " } else { indent }
        let lines: [String]
        if members.isEmpty {
            lines = "\(key): \(exampleValue ?? ""),".split(bytes: "\n").map { prefix + $0 }
        } else {
            lines =
                ["\(prefix)\(key): {"] + members.flatMap { $0.exampleLines(indent: prefix + "  ") } + ["\(prefix)},"]
        }
        let column = max(Self.commentColumn, lines[0].count + 1)
        guard lines.count == 1, column < Self.lineWidth * 2 / 3 else { return commentLines(indent: indent) + lines }
        // The comment on a short line starts beside it.
        let comment = commentLines(indent: indent + String(repeating: " ", count: column - indent.count))
        return [lines[0] + (comment.first ?? "").dropFirst(lines[0].count)] + comment.dropFirst()
    }

    private func commentLines(indent: String) -> [String] {
        var lines: [String] = []
        for word in plainText(comment).split(separator: " ") {
            if let last = lines.last, last.count + word.count < Self.lineWidth {
                lines[lines.count - 1] += " \(word)"
            } else {
                lines.append("\(indent)// \(word)")
            }
        }
        return lines
    }

    /// The meaning, and the default or else the alternatives to it.
    private var comment: String {
        guard members.isEmpty else { return documentation }
        if let defaultDescription {
            return
                "\(documentation) (\(defaultDescription.hasPrefix("required") ? "" : "default: ")\(defaultDescription))"
        }
        return defaultValue == nil || validValues.isEmpty ? documentation : "\(documentation) (\(validValues))"
    }
}

/// Removes code marks and the targets of links from Markdown.
private func plainText(_ markdown: String) -> String {
    var text = markdown.filter { $0 != "`" }
    while let middle = text.firstRange(of: "]("), let start = text[..<middle.lowerBound].lastIndex(of: "["),
        let end = text[middle.upperBound...].firstIndex(of: ")")
    {
        text.replaceSubrange(start...end, with: text[start..<middle.lowerBound].dropFirst())
    }
    return text
}
