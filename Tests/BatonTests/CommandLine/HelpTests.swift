import TestSupport
import Testing

@testable import Commands

@Suite("baton --help", .timeLimited)
struct HelpTests {
    private func help(_ name: String) throws -> String {
        Help.text(of: try #require(Baton.commands.first { $0.name == name }))
    }

    @Test("on a terminal it fits 24 lines of 80 columns, with the next prompt")
    func screen() {
        let lines = Help.terminalOverview.split(separator: "\n", omittingEmptySubsequences: false)
        #expect(lines.count <= 24)
        for line in lines { #expect(line.count <= 80, "\(line)") }
    }

    @Test("every command is reachable from the screen, by its group")
    func reachable() {
        let groups = Help.terminalOverview.split { !$0.isLetter }.compactMap { Help.list(ofGroup: String($0)) }.joined()
        for command in Baton.commands { #expect(groups.contains("  baton \(command.name) "), "\(command.name)") }
    }

    @Test("it begins with a dozen commands", arguments: [Help.terminalOverview, Help.pipedOverview])
    func everydayCommands(_ help: String) {
        #expect(help.split(separator: "\n\n")[1].split(separator: "\n").count == 12)
    }

    @Test("no alias hides a command")
    func aliases() {
        for command in Baton.commands { #expect(CommandAliases.resolve(command.nameWords) == command.nameWords) }
    }

    @Test("a group's name hides no command's help, and only a plural runs a command")
    func groups() async {
        for group in HelpPage.groups {
            #expect(!Baton.commands.contains { $0.name == group.name })
            #expect(await Baton.run([group.name, "--help"]) == 0)
            // A plural such as `users` lists its objects, so it tries to reach a node.
            let isPlural = ["users", "templates", "lists", "webhooks"].contains(group.name)
            #expect(await Baton.run([group.name, "--socket", "/nonexistent/admin.sock"]) == (isPlural ? 3 : 2))
        }
    }

    @Test("the full list has a line for every command")
    func overview() {
        #expect(Help.pipedOverview.split(separator: "\n").count { $0.hasPrefix("  baton ") } == Baton.commands.count)
    }

    @Test("descriptions are plain text, with tables as lists and without sample output")
    func descriptions() throws {
        for command in Baton.commands {
            if case .withRawArguments = command.action { continue }
            let text = Help.text(of: command)
            for markup in ["`", "](", "**", "| ---", "<!--"] { #expect(!text.contains(markup), "\(command.name)") }
        }
        #expect(
            try help("wait").contains(
                "\n\n  ready: the cluster accepts mail, and a majority of the nodes responds\n  can-lose-one: "))
        #expect(try help("queue hold").contains("Exit 1: nothing matched"))
        #expect(try !help("status").contains("COPY LAG"))
        #expect(try help("bans").contains("\n  baton bans lift "))
    }
}
