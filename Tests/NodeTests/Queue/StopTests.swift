import Cluster
import Journal
import Primitives
import Routing
import TestSupport
import Testing

@testable import Node

@Suite("A release ends one stop, and mail leaves when none remains", .timeLimited)
struct StopTests {
    private static let domain = MailRule.Subject.toDomain("b.example")
    private static let sender = SenderScope(user: "shop").map(MailRule.Subject.sender) ?? .user("shop")

    @Test("of three stops, the last one to end sends the mail, also across restarts", arguments: 0..<3)
    func overlapping(first: Int) throws {
        var probe = NodeProbe("up").started()
        probe.add(Self.domain)
        let id = probe.submit { $0.user = "shop" }.id
        probe.add(Self.sender)
        probe.command(.hold, id, reason: "wrong price")
        probe.recordAnswers()
        for step in 0..<3 {
            probe = try probe.restarted()
            #expect(probe.stops(id).count == 3 - step && probe.wanted.isEmpty)
            switch (first + step) % 3 {
            case 0: probe.end(Self.domain, releasing: id)
            case 1: probe.end(Self.sender, releasing: id)
            default: probe.command(.release, id, scope: .named(by: QueueFilter()))
            }
            #expect(probe.commandAnswers.last == .done)
        }
        #expect(probe.stops(id).isEmpty && probe.wanted == ["up"])
    }

    @Test(
        "a release by filter overrides only the rule that it names",
        arguments: [("@b.example", true), ("r@b.example", false), ("@example", false)])
    func named(to: String, isSent: Bool) {
        let probe = NodeProbe("up").started()
        probe.add(Self.domain)
        let id = probe.submit().id
        var filter = QueueFilter()
        filter.to = to
        probe.command(.release, id, scope: .named(by: filter))
        #expect(probe.commandAnswers == [isSent ? .done : .stopped] && probe.wanted.isEmpty != isSent)
    }

    @Test("an id overrides the rules in force, but no later one")
    func override() throws {
        let first = NodeProbe("up").started()
        first.add(Self.domain)
        let id = first.submit().id
        first.command(.release, id)
        first.recordAnswers()
        let probe = try first.restarted()
        #expect(probe.stops(id).isEmpty && probe.wanted == ["up"])
        probe.add(Self.domain)
        try probe.connect("up")
        #expect(probe.runningCount == 0 && probe.message(id)?.state == .held)
    }

    @Test("no release overrides recipients.allow")
    func notAllowed() {
        let probe = NodeProbe("up") { $0.recipients.allowed = [Glob("test.example")] }.started()
        let id = probe.submit().id
        probe.command(.release, id)
        #expect(probe.commandAnswers == [.stopped] && probe.stops(id) == [.notAllowed] && probe.wanted.isEmpty)
    }

    @Test("the end of the uncertainty leaves other holds, and frees the other recipients")
    func uncertain() throws {
        let probe = NodeProbe("up").started()
        let (doubt, own) = (Hold(.uncertain, by: "restore", reason: ""), Hold(.message, by: "ann", reason: "why"))
        let id = probe.submit(to: "a@b.example", "c@b.example") {
            $0.holds = Submission.Holds([[doubt], [doubt, own]])
        }.id
        probe.command(.release, id, scope: .only(.uncertain))
        try probe.connect("up")
        #expect(try probe.transaction().recipientIndices == [0])
        #expect(probe.message(id)?.recipients[1].stops == [.hold(own)])
    }

    @Test("a rule that ends without a release leaves a hold, even on mail that was held before it began")
    func resume() {
        let probe = NodeProbe("up").started()
        probe.add(Self.sender)
        let id = probe.submit { $0.user = "shop" }.id
        probe.add(Self.domain)
        var hold = Command(.hold, id, by: "me", reason: "left")
        hold.replacedHolds = .rules([Self.domain])
        probe.feed(.command(Ticket(1000), hold))
        probe.write([RecordWrite(key: MailRule.key(suspending: Self.domain), value: nil)])
        probe.end(Self.sender, releasing: id)
        #expect(probe.stops(id) == [.hold(Hold(.message, by: "me", reason: "left"))] && probe.wanted.isEmpty)
    }

    @Test("neither a restoration nor an early retry overrides a rule", arguments: [Command.Verb.restore, .retry])
    func noOverride(verb: Command.Verb) {
        let probe = NodeProbe("up").started()
        let id = probe.submit { $0.envelope.options.hold = .interval(60) }.id
        if verb == .restore { probe.command(.cancel, id, keptFor: .hours(1)) }
        probe.add(Self.domain)
        probe.command(verb, id)
        probe.advance(.minutes(2))
        #expect(probe.commandAnswers.last == .done && probe.message(id)?.state == .held && probe.wanted.isEmpty)
    }

    @Test(
        "each kind of rule stops mail that waits for a connection, and spares other mail",
        arguments: [
            domain, sender, .user("shop"), .from("s@a.example"), .userToProvider("shop", provider: "b.example"),
        ])
    func inLane(subject: MailRule.Subject) throws {
        let probe = NodeProbe("up").started()
        let id = probe.submit { $0.user = "shop" }.id
        let other = probe.submit(from: "t@a.example", to: "r@c.example") { $0.user = "crm" }.id
        probe.add(subject)
        try probe.connect("up")
        probe.advance(.zero)
        #expect(probe.runningTransactions.map(\.message) == [other] && probe.message(id)?.state == .held)
    }

    @Test(
        "a node that may lack a rule sends nothing until it has caught up, or has waited for a lease",
        arguments: [0, 1, 2])
    func behind(ending: Int) throws {
        let probe = NodeProbe("up") { $0.lease = .seconds(2) }.started()
        let queued = probe.submit().id
        probe.node.trustRules(until: probe.now.instant)
        let new = probe.submit().id
        try probe.connect("up")
        probe.advance(.seconds(1))
        #expect(probe.runningCount == 0)
        if ending == 0 { probe.add(Self.domain) }
        if ending < 2 { probe.node.trustRules(until: probe.now.instant + .seconds(3)) }
        probe.advance(ending < 2 ? .milliseconds(100) : .milliseconds(1100))
        #expect((probe.runningCount == 0) == (ending == 0))
        #expect([queued, new].allSatisfy { (probe.message($0)?.state == .held) == (ending == 0) })
    }

    @Test("a release from a rule keeps the send time, also after a restart")
    func scheduled() throws {
        let first = NodeProbe("up").started()
        first.add(Self.domain)
        let id = first.submit { $0.envelope.options.hold = .interval(600) }.id
        first.command(.release, id)
        first.recordAnswers()
        let probe = try first.restarted()
        #expect(probe.message(id)?.state == .scheduled && probe.stops(id).isEmpty && probe.wanted.isEmpty)
        probe.advance(.minutes(10))
        #expect(probe.wanted == ["up"])
    }

    @Test("a hold covers any of a message's tags, and no other", arguments: ["a", "e", "f"])
    func tags(held: String) throws {
        let probe = NodeProbe("up").started()
        var scope = try #require(SenderScope(user: "shop"))
        scope.tag = held
        probe.add(.sender(scope))
        probe.submit {
            $0.user = "shop"
            $0.headerFields = ["a", "b", "c", "d", "e"].map(StoredField.tag.encodedField)
        }
        #expect(probe.wanted.isEmpty == (held != "f"))
    }

    @Test("the holds of 0.5.0 get their causes from their reasons")
    func released() {
        func hold(by: String, _ reason: String) -> Hold {
            var holds = RecipientHolds()
            let id = MessageID(ULID(high: 1, low: 1))
            holds.apply(hold: CommandRecord(message: id, time: NodeProbe.start.wall, issuedBy: by, reason: reason))
            return holds.all[0]
        }
        let paused = Stop.hold(hold(by: "baton", "mail to b.example is suspended by ann: outage"))
        #expect(ReleaseScope.rules([Self.domain]).ends(paused) && !ReleaseScope.rules([Self.sender]).ends(paused))
        #expect(hold(by: "ann", "mail to b.example is suspended by me").cause == .message)
        #expect(hold(by: "baton", "it may have been delivered already").cause == .uncertain)
        #expect(hold(by: "restore", "restored from a backup, where it was queued as 01J").cause == .uncertain)
        #expect(hold(by: "restore", "restored from a backup, where it was held as 01J").cause == .message)
    }
}

extension NodeProbe {
    fileprivate func add(_ subject: MailRule.Subject) {
        write([MailRule(subject, .hold, by: "ann", reason: "why", at: now.wall).write])
    }

    /// Acts in the order of the admin API.
    fileprivate func end(_ subject: MailRule.Subject, releasing id: MessageID) {
        command(.release, id, scope: .rules([subject]))
        write([RecordWrite(key: MailRule.key(suspending: subject), value: nil)])
    }

    fileprivate func stops(_ id: MessageID) -> [Stop] { message(id)?.recipients.flatMap(\.stops) ?? [] }
}
