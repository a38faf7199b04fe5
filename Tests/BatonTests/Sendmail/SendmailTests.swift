import CommandSupport
import Configuration
import Primitives
@testable import SMTP
import TestSupport
import Testing

@testable import Sendmail

@Suite("baton sendmail", .timeLimited)
struct SendmailTests {
    @Test("options come as programs write them: joined, apart, and those of other mail systems")
    func options() throws {
        var wanted = try SendmailOptions([])
        wanted.sender = "ann@example.com"
        wanted.readsRecipientsFromHeader = true
        wanted.ignoresDots = true
        for words in [
            ["-ti", "-fann@example.com"], ["-tif", "<ann@example.com>"], ["-t", "-oi", "-r", "ann@example.com"],
            ["-tifann@example.com", "-oem", "-G"],
        ] {
            #expect(try SendmailOptions(words) == wanted)
        }
        #expect(try SendmailOptions(["-f", "<>", "--", "-x@example.com"]).recipients == ["-x@example.com"])
        #expect(try SendmailOptions(["-q30m"]).task == .flushSpool)
        #expect(try SendmailOptions(["-N", "success,delay"]).dsnNotify == [.success, .delay])
        #expect(try SendmailOptions(["-N", "never"]).dsnNotify == [])
        for words in [["-f"], ["-z"], ["-bd"], ["-qI"], ["-N", "often"], ["-R", "all"]] {
            #expect(throws: UsageError.self, "\(words)") { try SendmailOptions(words) }
        }
    }

    private func expand(_ address: String, _ text: String) -> SendmailAliases.Expansion {
        SendmailAliases(text, domain: "host").expand(address) { path throws(SendmailAliases.ReadError) in
            guard path == "/list" else { throw .init("\(path): missing") }
            return "# members\na@x\nb@x, :include:/list\n"
        }
    }

    @Test(
        "the forms of aliases(5)",
        arguments: [
            "root: a@x,\r\n  # old: c@x\r\n\r\n\tb@x", "\"Root\" : \"a@x\", b@x # not c@x, d@x", "root:a@x\tb@x",
            "root: \"Doe, #1\" <a@x>, b@x (Bob, at: home)", "root: a@x, \\\nb@x", "root:\n  :include: /list",
            "root: \":include:/list\", /dev/null", "root: a@x, Bob\n bob: b@x, root", "root@localhost: a@x, b@x, a@x",
        ])
    func aliases(text: String) {
        for name in ["root", "Root@localhost", "root@HOST"] {
            #expect(expand(name, text) == .init(addresses: ["a@x", "b@x"]))
        }
        #expect(expand("root@x", text).addresses == ["root@x"])
    }

    @Test("local users, programs, files and loops each have an outcome")
    func aliasOutcomes() {
        #expect(expand("a", "a: a, \\b, c, d#e@x\nb: b@x").addresses == ["a@host", "b@host", "c@host", "d#e@x"])
        #expect(expand("a", "a: /dev/null") == .init())
        let mixed = expand("a", "a: \"|/bin/tool -x 1,2\", b@x")
        #expect(mixed.addresses == ["b@x"] && mixed.failure == nil && mixed.warnings.count == 1)
        for (text, reason) in [("a: b\nb: a", "loop"), ("a: /var/a", "/var/a"), ("a: b@x, :include:/no", "/no")] {
            #expect(expand("a", text).failure?.contains(reason) == true)
        }
        #expect(SendmailAliases("\nroot a@x").warnings.first?.hasPrefix("line 2 ") == true)
    }

    @Test("any aliases file gives an address or a failure", arguments: 0..<10)
    func randomAliases(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let pieces = ["\na:", "\nb:", ":include:", "/list", "@x"] + "ab ,\"\\#|(<\n".map(String.init) + ["\u{301}"]
        for _ in 0..<100 {
            let text = (0..<20).map { _ in pieces[Int(random.next() % UInt64(pieces.count))] }.joined()
            let result = expand("a", text)
            #expect(!result.addresses.isEmpty || result.failure != nil, "\(text)")
        }
    }

    @Test("a letter comes out of its file as it went in")
    func letter() throws {
        var letter = SendmailSubmission(
            sender: "", recipients: ["ä@example.com", "\"a\nb\"@x"], content: [0, 10, 13, 255])
        letter.notify = 0
        #expect(SendmailSubmission(file: try letter.envelopeLine() + [0x0a] + letter.content) == letter)
        #expect(SendmailSubmission(file: Array("rubbish\n".utf8)) == nil)
    }

    @Test("the last valid line of the settings counts, and the first error is kept")
    func settings() {
        let file = SendmailSettingsFile("spool /a\n\nserver x\nspool /b # new\nserver h:25\naliases none\norigin\n")
        #expect(file.spool == "/b" && file.aliasesFile == nil && file.origin == nil)
        #expect(file.servers.map(\.description) == ["h:25"])
        #expect(file.firstError == "line 3: expected HOST:PORT, got x")
    }
}
