import Feedback
import Foundation
import HTTP
import NodeServices
import Sendmail
import TestSupport
import Testing

@testable import Admin
@testable import Commands
@testable import Configuration

/// Generates ops/docs/reference/commands.md, and the tables of configuration.md, http.md, lists.md and provider-events.md.
@Suite("The generated pages of the manual", .timeLimited)
struct ReferenceTests {
    /// `ops/reference` sets BATON_WRITE_REFERENCE, and the page is then rewritten.
    private func compare(_ path: String, with generated: String) throws {
        if ProcessInfo.processInfo.environment["BATON_WRITE_REFERENCE"] != nil {
            return try generated.write(to: repositoryRoot.appending(path: path), atomically: true, encoding: .utf8)
        }
        let isCurrent = try repositoryFile(path) == generated
        #expect(isCurrent, "\(path) is out of date; run ops/reference")
    }

    @Test("commands.md is up to date")
    func commandsPage() throws {
        let isEmbedded = try HelpPage.markdown == repositoryFile("Sources/Program/help.md")
        try #require(isEmbedded, "the program contains an older help.md; rebuild CEmbeddedFiles")
        try compare("ops/docs/reference/commands.md", with: CommandsPage.markdown)
    }

    @Test("the route tables are up to date", arguments: ["http.md", "lists.md"])
    func routeTable(_ page: String) throws {
        let rows = AdminAPI.routes.routes.map(\.endpoint).compactMap { route -> [String]? in
            let isForLists = route.path.hasPrefix("lists") || route.path.hasPrefix("broadcasts")
            guard case .role(let role) = route.access, isForLists == (page == "lists.md") else { return nil }
            #expect(!route.summary.isEmpty, "\(route.path) has no summary")
            let isCommand = route.summary.hasPrefix("baton ")
            if isCommand { #expect(commands(in: route.summary).compactMap(complaint) == []) }
            let path = route.path.replacing(/\{(\w+)\}/) { $0.output.1.uppercased() }
            let hasDryRun = route.dryRun != nil && route.dryRun != .rejected
            let inputs = [route.inputSummary, hasDryRun ? "dryRun" : ""].filter { !$0.isEmpty }.joined(separator: ", ")
            return [
                "\(route.method) `\(path)`", "\(role)", inputs.isEmpty ? "" : "`\(inputs)`",
                isCommand ? "`\(route.summary.dropFirst(6))`" : route.summary,
            ]
        }
        let marker = "<!-- ops/reference generates this table from AdminRoutes.swift. -->\n\n"
        let text = try repositoryFile("ops/docs/reference/\(page)")
        let start = try #require(text.range(of: marker)).upperBound
        let end = try #require(text[start...].range(of: "\n\n")).lowerBound
        let generated = table(["`/api/v1/…`", "role", "parameters or body", "command or result"], rows)
        try compare("ops/docs/reference/\(page)", with: text.replacingCharacters(in: start..<end, with: generated))
    }

    @Test("the tables of settings, and the list of those that need a restart, are up to date")
    func settingTables() throws {
        let path = "ops/docs/reference/configuration.md"
        var text = try repositoryFile(path)
        for section in Setting.topLevel.filter({ !$0.members.isEmpty }) + [.variables] {
            let rows = (section.members.isEmpty ? [section] : section.members).flattened.map { path, setting in
                ["`\(path)`", setting.documentedDefault, setting.validValues, setting.documentation]
            }
            let marker = "<!-- ops/reference generates this table from Setting.\(section.key). -->\n\n"
            let start = try #require(text.range(of: marker)).upperBound
            let end = text[start...].range(of: "\n\n")?.lowerBound ?? text.index(before: text.endIndex)
            text.replaceSubrange(start..<end, with: table(["key", "default", "values", "meaning"], rows))
        }
        let start = try #require(text.range(of: "(`restart-needed`):\n\n- ")).upperBound
        let end = try #require(text[start...].range(of: ".\n")).lowerBound
        let keys = Setting.all.filter(\.setting.needsRestart).map { "`\($0.path)`" }
        text.replaceSubrange(start..<end, with: formatList(keys))
        try compare(path, with: text)
    }

    @Test("the tables of providers' events are up to date")
    func eventTables() throws {
        let providers: KeyValuePairs<String, EventTable> = [
            "ses": .ses, "sendgrid": .sendGrid, "mailgun": .mailgun, "postmark": .postmark, "resend": .resend,
        ]
        let sections = providers.map { name, events in
            let rows = events.rows.map { [$0.names.map { "`\($0)`" }.joined(separator: ", ")] + $0.meaning.cells }
            return "\n### \(name)\n\n\(table(["event"] + EventTable.Meaning.columns, rows))\n"
        }
        let path = "ops/docs/reference/provider-events.md"
        let text = try repositoryFile(path)
        let marker = try #require(
            text.range(of: "<!-- ops/reference generates the rest from ProviderTables.swift. -->\n"))
        try compare(path, with: text[..<marker.upperBound] + sections.joined())
    }

    @Test("help.md has one section for each command, and mentions only commands and options that exist")
    func descriptions() {
        let sections = HelpPage.groups.flatMap(\.sections)
        #expect(sections.flatMap(\.commandNames).sorted() == Baton.commands.map(\.name).sorted())
        for code in HelpPage.markdown.matches(of: /`[^`\n]+`/) {
            for words in commands(in: String(code.output)) where !words.contains("--help") {
                #expect(complaint(words) == nil)
            }
        }
        for section in sections {
            let known = section.commands.flatMap { $0.options.map { "--\($0.name)" } }
            let mentioned = section.body.matches(of: /`(--[a-z-]+)/).map { String($0.output.1) }
            #expect(Set(mentioned).subtracting(known) == [], "options under '\(section.title)' that do not exist")
        }
    }
}

/// help.md with an index, and with each command's usage, examples and options.
private enum CommandsPage {
    private static let ownHelp = ["sendmail": SendmailCommand.help]

    static var markdown: String {
        var page =
            "<!-- ops/reference generates this page from the program and Sources/Program/help.md. -->\n"
            + HelpPage.markdown.replacing(/^<!--.*?-->\n/.dotMatchesNewlines(), with: "")
        page = page.replacing("<!-- index -->", with: index).replacing("<!-- connection options -->", with: connection)
        for section in HelpPage.groups.flatMap(\.sections) {
            let heading = "\n### \(section.title)\n"
            let names = section.commands.count > 1 ? "<!-- \(section.commandNames.joined(separator: ", ")) -->\n" : ""
            page = page.replacing(heading + names, with: heading + "\n\(synopsis(section.commands))\n")
        }
        return page.replacing("](../../ops/docs/reference/", with: "](")
            .replacing("](../../ops/docs/", with: "](../").replacing("](../../ops/", with: "](../../")
    }

    private static var index: String {
        let rows = HelpPage.groups.map { group in
            let links = group.sections.map { section in
                "[\(section.title.trimmingPrefix("baton "))](#\(section.title.lowercased().replacing(" ", with: "-")))"
            }
            return [group.name, links.joined(separator: ", ")]
        }
        return table(["group", "commands"], rows)
    }

    private static var connection: String {
        let offline = Baton.commands.filter { !$0.connects }.map { "`\($0.name)`" }
        let note =
            "These commands do not have the options above unless their section lists them: \(formatList(offline))."
        return table(["option", "meaning"], AdminClient.options.map { ["`\($0.usage)`", escaped($0.help)] }) + "\n\n"
            + wordWrapped(note, 132).joined(separator: "\n")
    }

    private static func synopsis(_ commands: [CommandSpec]) -> String {
        if let help = ownHelp[commands[0].name] { return "```\n\(help)\n```" }
        let effects = commands.map { ["`\($0.usage)`", escaped($0.summary)] }
        let sentence = "\(effects[0][0]): \(effects[0][1])."
        var blocks = [commands.count > 1 ? table(["command", "effect"], effects) : sentence]
        let examples = commands.flatMap { $0.examples.suffix(commands.count > 1 ? 1 : .max) }
        if examples != ["baton \(commands[0].name)"] {
            blocks.append("```sh\n\(examples.joined(separator: "\n"))\n```")
        }
        var rows: [[String]] = []
        for command in commands {
            for option in command.options where !command.connects || !AdminClient.options.contains(option) {
                let users = commands.filter { $0.options.contains(option) }.map { "`\($0.nameWords.last ?? "")`" }
                let scope = users.count < commands.count ? " (\(users.joined(separator: ", ")))" : ""
                let row = ["`\(option.usage)`", escaped(option.help) + scope]
                if !rows.contains(row) { rows.append(row) }
            }
        }
        return (blocks + (rows.isEmpty ? [] : [table(["option", "meaning"], rows)])).joined(separator: "\n\n")
    }

    private static func escaped(_ text: String) -> String { text.replacing(/[*<]/) { "\\\($0.output)" } }
}

extension Setting {
    fileprivate var documentedDefault: String {
        guard members.isEmpty else { return "" }
        return defaultDescription ?? defaultValue.map { "`\($0.trimmingCharacters(in: ["\""]))`" } ?? "none"
    }
}

extension CommandSpec {
    fileprivate var connects: Bool { options.contains { $0.name == "socket" } }
}

private func table(_ header: [String], _ rows: [[String]]) -> String {
    ([header, header.map { _ in "---" }] + rows).map { cells in
        "|" + cells.map { $0.isEmpty ? " |" : " \($0.replacing("|", with: "\\|")) |" }.joined()
    }.joined(separator: "\n")
}
