internal import CEmbeddedFiles
internal import Primitives

/// The groups and descriptions of the commands, read from Sources/Program/help.md. That file explains its own format.
enum HelpPage {
    struct Group {
        var title: String
        var sections: [Section]

        /// The GROUP of `baton GROUP --help`.
        var name: String { title.prefix { $0 != " " }.lowercased() }

        var commands: [CommandSpec] { sections.flatMap(\.commands) }
    }

    struct Section {
        var title: String
        var commandNames: [String]
        /// Paragraphs, tables and code blocks in Markdown.
        var body: String

        var commands: [CommandSpec] { commandNames.compactMap { name in Baton.commands.first { $0.name == name } } }

        /// The body as plain text, without its code blocks. Each row of a table becomes `first cell: other cells`.
        var paragraphs: [String] {
            let prose = body.split(bytes: "```", omittingEmptySubsequences: false).enumerated()
                .filter { $0.offset.isMultiple(of: 2) }.map(\.element).joined()
            return prose.replacing(/\[([^\[\]]+)\]\([^)]+\)/) { $0.output.1 }.replacing(/`|\*\*/, with: "")
                .split(bytes: "\n\n").map { $0.split(bytes: "\n") }.filter { !$0.isEmpty }.map { lines in
                    guard lines[0].hasPrefix("|") else {
                        return wordWrapped(lines.joined(separator: " "), TextTable.textWrapWidth).joined(
                            separator: "\n")
                    }
                    return lines.dropFirst(2).map { row in
                        let text = row.dropFirst(2).dropLast(2).replacing(" | ", with: ": ")
                        return "  "
                            + wordWrapped(String(text), TextTable.textWrapWidth - 6).joined(separator: "\n      ")
                    }.joined(separator: "\n")
                }
        }
    }

    static let markdown = String(cString: baton_help())

    /// The groups of commands. `##` sections that describe no command are omitted.
    static let groups: [Group] = markdown.split(bytes: "\n## ").dropFirst().map { text in
        Group(
            title: String(text.prefix { $0 != "\n" }),
            sections: text.split(bytes: "\n### ").dropFirst().map(section).filter { !$0.commandNames.isEmpty })
    }.filter { !$0.sections.isEmpty }

    private static func section(_ text: String) -> Section {
        let (title, body) = text.split(atFirst: "\n") ?? (text, "")
        if let (comment, rest) = body.split(atFirst: "\n"),
            let names = comment.removing(prefix: "<!-- ")?.removing(suffix: " -->")
        {
            return Section(title: title, commandNames: names.split(bytes: ", "), body: rest)
        }
        return Section(title: title, commandNames: title.removing(prefix: "baton ").map { [$0] } ?? [], body: body)
    }
}
