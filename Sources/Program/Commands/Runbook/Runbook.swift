internal import CEmbeddedFiles

/// One problem's section of ops/runbook.md, formatted for `baton explain`.
///
/// Each problem is a `###` section under "Problems by name". Its first paragraph is the title. The rest may have
/// paragraphs, numbered lists, code spans and links.
struct Runbook: Codable, Equatable, Sendable {
    var name: String
    var title: String
    var text: String

    static let entries = entries(in: String(cString: baton_runbook()))

    static func entries(in markdown: String) -> [Runbook] {
        markdown.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            .drop { $0 != "## Problems by name" }.dropFirst().prefix { !$0.hasPrefix("## ") }
            .joined(separator: "\n").split(separator: "\n### ", omittingEmptySubsequences: false).dropFirst()
            .map { section in
                let blocks = section.split(separator: "\n\n")
                let title = blocks.dropFirst().first?.replacing("\n", with: " ") ?? ""
                return Runbook(
                    name: String(blocks.first ?? ""),
                    title: title.prefix(1).lowercased() + title.dropFirst().dropLast(title.hasSuffix(".") ? 1 : 0),
                    text: blocks.dropFirst(2).map(rewrapped).joined(separator: "\n\n"))
            }
    }

    /// Refills a paragraph or a numbered list to the width of the terminal output.
    private static func rewrapped(_ block: Substring) -> String {
        var items: [(marker: Substring, text: String)] = []
        for line in block.split(separator: "\n") {
            if let marker = line.prefixMatch(of: /\d+\.\x20/)?.output {
                items.append((marker, String(line[marker.endIndex...])))
            } else if items.isEmpty {
                items.append(("", String(line)))
            } else {
                items[items.count - 1].text += " " + line.drop { $0 == " " }
            }
        }
        return items.map { marker, text in
            let indent = String(repeating: " ", count: marker.count)
            // No-break spaces keep a command on one line, so that it can be copied.
            let plain = text.replacing(/\[([^\[\]]+)\]\([^)]+\)/) { $0.output.1 }
                .replacing(/`[^`]+`/) { $0.output.replacing(" ", with: "\u{a0}") }
            let lines = wordWrapped(plain, TextTable.textWrapWidth - marker.count)
            return marker + lines.joined(separator: "\n" + indent).replacing("\u{a0}", with: " ")
        }.joined(separator: "\n")
    }
}
