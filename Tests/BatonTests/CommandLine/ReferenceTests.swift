import Testing

@testable import baton

/// Commands that are documented under another heading than their own name.
private let sharedSections = [
    "Queue actions": ["retry", "hold", "release", "cancel", "restore", "bounce", "redirect"].map { "queue \($0)" },
    "baton bans": ["bans lift"], "baton key list": ["key remove"], "baton upstreams list": ["upstreams"],
    "baton upstreams disable": ["upstreams enable"], "Commands": ["completions bash"],
]

/// Sections that refer to another section for some of their options.
private let referrals = [
    "baton queue summary": "baton queue list", "baton queue export": "baton queue list",
    "Queue actions": "baton queue list", "baton queue resume": "baton queue suspend",
    "baton suppressions remove": "baton suppressions list",
]

private func longOptions(in text: some StringProtocol) -> Set<String> {
    Set(String(text).matches(of: /--[a-z][a-z-]*/).map { String($0.output) }).subtracting(["--help"])
}

extension CommandSpec {
    fileprivate var name: String { path.joined(separator: " ") }

    fileprivate var heading: String { sharedSections.first { $0.value.contains(name) }?.key ?? "baton \(name)" }

    fileprivate var optionsInHelp: Set<String> {
        let ownHelp = ["send": SendCommand.help, "sink": SinkCommand.help][name]
        return ownHelp.map(longOptions) ?? Set(options.map { "--\($0.name)" })
    }
}

@Suite("ops/docs/commands.md and --help agree")
struct ReferenceTests {
    private let page: String
    private var sections: [String: String] = [:]

    init() throws {
        page = try repositoryFile("ops/docs/commands.md")
        var heading = ""
        for line in page.split(separator: "\n") {
            if line.hasPrefix("#") { heading = String(line.drop { $0 == "#" || $0 == " " }) }
            sections[heading, default: ""] += line + "\n"
        }
    }

    @Test("every command and option is documented in the command's section")
    func complete() throws {
        let common = try #require(sections["Connecting to a node"]) + #require(sections["Output"])
        for command in Baton.commands {
            let section = try #require(sections[command.heading], "no section for \(command.name)")
            #expect(section.contains("baton \(command.name)"))
            let referred = referrals[command.heading].flatMap { sections[$0] } ?? ""
            let missing = command.optionsInHelp.subtracting(longOptions(in: common + section + referred))
            #expect(missing.sorted() == [], "undocumented options of \(command.name)")
        }
        let section = try #require(sections["baton sendmail"])
        for match in SendmailCommand.help.matches(of: /\x20(-[A-Za-z]+)\b/) {
            #expect(section.contains("`\(match.output.1)"), "sendmail \(match.output.1) is undocumented")
        }
    }

    @Test("every documented command and option exists")
    func correct() {
        for code in page.matches(of: /```sh\n[^`]*```|`[^`\n]+`/) {
            for words in commands(in: String(code.output)) where words != ["COMMAND", "--help"] && words != ["--help"] {
                #expect(complaint(words) == nil)
            }
        }
        let connection = Set(AdminClient.options.map { "--\($0.name)" })
        #expect(longOptions(in: sections["Connecting to a node"] ?? "") == connection.subtracting(["--json"]))
        for (heading, text) in sections where heading.hasPrefix("baton ") || sharedSections[heading] != nil {
            let documented = Baton.commands.filter { $0.heading == heading }
            #expect(!documented.isEmpty, "\(heading) is not a command")
            let mentioned = longOptions(in: text.replacing(/baton [^`\n]*/, with: ""))
            let unknown = mentioned.subtracting(documented.flatMap(\.optionsInHelp))
            #expect(unknown.sorted() == [], "options under '\(heading)' that do not exist")
        }
    }
}
