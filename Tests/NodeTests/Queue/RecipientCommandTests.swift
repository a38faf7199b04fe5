import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("filters and commands select recipients", .timeLimited)
struct RecipientCommandTests {
    @Test(
        "addresses and domains match exactly, other text as a substring",
        arguments: [
            ("@dead.example", "a@DEAD.example", true), ("@dead.example", "a@dead.example.org", false),
            ("@dead.example", "a@sub.dead.example", false), ("@dead.example", #""a@dead.example"@b.example"#, false),
            ("Ann@a.example", "ann@a.example", true), ("ann@a.example", "joann@a.example", false),
            ("ann@a.example", "ann@a.example.org", false), ("Ü@a.example", "Ü@a.example", true),
            ("@bücher.example", "a@xn--bcher-kva.example", true),
            ("<>", "<>", true), ("<>", #""<>"@a.example"#, false), ("dead", "a@dead.example", true),
        ])
    func pattern(_ pattern: String, _ address: String, _ expected: Bool) {
        #expect(SearchPattern(address: pattern).matches(address) == expected)
    }

    @Test("all conditions must hold for the same recipient")
    func filter() {
        let probe = NodeProbe("up").started()
        let id = probe.submit(to: "a@one.example", "b@two.example").id
        probe.command(.hold, id, only: [1])
        var filter = QueueFilter()
        filter.state = .held
        #expect(probe.node.list(filter, limit: 1, at: probe.now).messages.map(\.matchingRecipientIndices) == [[1]])
        filter.to = "@one.example"
        #expect(probe.list(filter).isEmpty)
    }

    @Test("the other recipients are delivered", arguments: [Command.Verb.hold, .cancel, .bounce], [false, true])
    func others(_ verb: Command.Verb, _ restarts: Bool) throws {
        var probe = NodeProbe("up").started()
        let id = probe.submit(from: nil, to: "a@one.example", "b@two.example").id
        probe.command(verb, id, only: [0], keptFor: .hours(1))
        #expect(probe.commandAnswers == [.done])
        if restarts { probe = try probe.restarted() }
        probe.advance(.seconds(1))
        try probe.connect("up")
        #expect(try probe.transaction(of: id).recipientIndices == [1])
    }

    @Test("retry leaves the other recipients waiting")
    func retry() throws {
        let probe = NodeProbe("up").started()
        let id = probe.submit(to: "a@one.example", "b@one.example").id
        try probe.connect("up")
        probe.end(try probe.transaction(of: id), .deferred(450))
        probe.command(.retry, id, only: [1])
        #expect(probe.message(id)?.recipients.map(\.state) == ["retrying", "sending"])
    }

    @Test("each cancelled recipient has its own grace period, and release does not restore it")
    func gracePeriods() {
        let probe = NodeProbe("up").started()
        let id = probe.submit(to: "a@one.example", "b@two.example").id
        probe.command(.hold, id)
        probe.command(.cancel, id, only: [0], keptFor: .hours(1))
        probe.command(.release, id, only: [0])
        probe.advance(.minutes(40))
        probe.command(.cancel, id, keptFor: .hours(1))
        probe.advance(.minutes(40))
        probe.command(.restore, id)
        #expect(probe.commandAnswers == [.done, .done, .nothingToDo, .done, .done])
        #expect(probe.message(id)?.recipients.map(\.state) == ["cancelled", "held"])
    }

    @Test("a scheduled message is not sent early to only some recipients")
    func scheduled() {
        let probe = NodeProbe("up").started()
        let id = probe.submit(to: "a@one.example", "b@two.example") {
            $0.envelope.options.hold = .interval(3600)
        }.id
        probe.command(.retry, id, only: [0])
        #expect(probe.commandAnswers == [.scheduled] && probe.message(id)?.state == .scheduled)
    }
}
