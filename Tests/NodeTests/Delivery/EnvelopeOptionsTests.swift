import Journal
import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("What the envelope asked for", .timeLimited)
struct EnvelopeOptionsTests {
    static func offers(_ change: (inout Capabilities) -> Void) -> Capabilities {
        var capabilities = NodeProbe.everything
        change(&capabilities)
        return capabilities
    }

    static func taken(_ code: Int) -> UpstreamResult {
        code == 250
            ? UpstreamResult(.delivered(Reply(250, 2, 0, 0, "ok")), at: .finalDot)
            : UpstreamResult(.failed(Reply(code, 5, 1, 1, "no such user")), at: .rcpt)
    }

    /// The text of the last report that an outcome carries.
    private func lastReport(_ probe: NodeProbe) -> String? {
        for frame in probe.frames.reversed() {
            guard case .outcome(let outcome) = frame.record else { continue }
            guard let notice = outcome.notice else { return nil }
            guard case .inline(let bytes) = notice.content else { return "" }
            return String(decoding: bytes, as: UTF8.self)
        }
        return nil
    }

    // MARK: DSN

    static let events: [(RecipientOptions.Notify?, dsn: Bool, code: Int, action: String?)] = [
        (nil, false, 250, nil), (nil, false, 550, "failed"), (nil, true, 550, "failed"),
        ([], false, 550, nil), ([], false, 250, nil), (.success, false, 250, "relayed"), (.success, true, 250, nil),
        (.success, false, 550, nil), (.failure, false, 550, "failed"), (.failure, false, 250, nil),
        ([.success, .failure], false, 250, "relayed"), ([.success, .failure], true, 550, "failed"),
        (.delay, false, 550, nil),
    ]

    @Test("who asked hears, from us or from the next server; who did not does not (RFC 3461 §5.2)", arguments: events)
    func notify(notify: RecipientOptions.Notify?, dsn: Bool, code: Int, action: String?) throws {
        let probe = NodeProbe("up").started()
        let (id, _) = probe.submit {
            $0.envelope.options.set(
                RecipientOptions(notify: notify, originalRecipient: Array("rfc822;r+2B@b.example".utf8)), of: 0)
            $0.envelope.options.envelopeID = Array("QQ1".utf8)
        }
        try probe.connect("up", Self.offers { $0.dsn = dsn })
        probe.end(try probe.transaction(of: id), Self.taken(code))
        let report = lastReport(probe)
        #expect((report == nil) == (action == nil))
        guard let report, let action else { return }
        #expect(report.contains("Action: \(action)\r\n"))
        #expect(report.contains("Original-Recipient: rfc822; r+@b.example\r\n"))
        #expect(report.contains("Original-Envelope-Id: QQ1\r\n"))
    }

    @Test("a message from the null sender gets no report, whatever it asks for")
    func nullSender() throws {
        let probe = NodeProbe("up").started()
        let (id, _) = probe.submit(from: nil) { $0.envelope.options.set(RecipientOptions(notify: .success), of: 0) }
        try probe.deliver(id)
        #expect(lastReport(probe) == nil)
    }

    @Test("delay warnings go to those who did not decline them, and nobody is asked twice", arguments: [true, false])
    func delays(isWanted: Bool) throws {
        let probe = NodeProbe("up") { $0.delayWarning = .minutes(2) }.started()
        let (id, _) = probe.submit {
            $0.envelope.options.set(RecipientOptions(notify: isWanted ? [.delay] : [.failure]), of: 0)
        }
        for _ in 0..<5 {
            if probe.wanted == ["up"] { try probe.connect("up") }
            probe.end(try probe.transaction(of: id), .deferred(450))
            probe.advance(.hours(1))
        }
        let warnings = probe.frames.count {
            if case .outcome(let outcome) = $0.record { outcome.notice != nil } else { false }
        }
        #expect(warnings == (isWanted ? 1 : 0))
        #expect(probe.message(id) != nil)
    }

    @Test(
        "RET decides what comes back, but for what is too long or was to be protected (RFC 3461 §6.2, RFC 8689 §5)",
        arguments: [
            (EnvelopeOptions.ReturnedContent?.none, 10, false, false), (.header, 10, false, false),
            (.whole, 10, false, true),
            (.whole, 300_000, false, false), (.whole, 10, true, false),
        ])
    func returned(returned: EnvelopeOptions.ReturnedContent?, size: Int, isProtected: Bool, isWhole: Bool) throws {
        let probe = NodeProbe("up").started()
        let content = "Subject: x\r\n\r\n" + String(repeating: "secret 8\r\n", count: size / 10)
        let (id, _) = probe.submit(content: content) {
            $0.envelope.options.returnedContent = returned
            $0.envelope.options.tls = isProtected ? .required : nil
        }
        try probe.connect("up", Self.offers { $0.requireTLS = true }, ConnectionFacts(hasVerifiedCertificate: true))
        probe.end(try probe.transaction(of: id), Self.taken(550))
        let report = try #require(lastReport(probe))
        #expect(report.contains("secret") == isWhole)
        #expect(report.contains("Subject: x\r\n"))
    }

    // MARK: REQUIRETLS

    @Test("what requires TLS waits for nobody who has it not, and its bounce goes all the same (RFC 8689 §4.2.1, §5)")
    func requireTLS() throws {
        let probe = NodeProbe("bare", "forged", "good") {
            $0.routing = .init()
        }.started()
        func submit() -> MessageID { probe.submit { $0.envelope.options.tls = .required }.id }
        let id = submit()
        var tried: Set<String> = []
        while let upstream = probe.wanted.first {
            tried.insert(upstream)
            let verified = ConnectionFacts(hasVerifiedCertificate: upstream != "forged")
            try probe.connect(upstream, Self.offers { $0.requireTLS = upstream != "bare" }, verified)
        }
        let transaction = try probe.transaction(of: id)
        #expect(probe.upstream(of: transaction) == "good")
        #expect(transaction.request.options.tls == .required)
        probe.end(transaction, Self.taken(550))
        let bounce = try probe.transaction()
        #expect(bounce.request.reversePath == nil && bounce.request.options.tls == .required)

        let alone = NodeProbe("bare").started()
        let refused = alone.submit { $0.envelope.options.tls = .required }.id
        try alone.connect("bare")
        #expect(lastReport(alone)?.contains("Status: 5.7.30\r\n") == true)
        #expect(try alone.transaction().request.reversePath == nil)
        #expect(alone.runningCount == 1 && alone.message(refused) == nil)
    }

    // MARK: LIMITS

    @Test("no transaction is longer than the upstream takes, in recipients and in their domains (RFC 9422)")
    func limits() throws {
        let probe = NodeProbe("up") { $0.upstreams[0].maximumConnections = 1 }.started()
        let (id, _) = probe.submit(to: "a@x", "b@y", "c@x", "d@x", "e@y")
        try probe.connect(
            "up",
            Self.offers {
                $0.recipientLimit = 2
                $0.recipientDomainLimit = 1
                $0.transactionsPerConnection = 2
            })
        var told: [[String]] = []
        while probe.message(id) != nil {
            if let wanted = probe.wanted.first {
                try probe.connect(
                    wanted,
                    Self.offers {
                        $0.recipientLimit = 2
                        $0.recipientDomainLimit = 1
                        $0.transactionsPerConnection = 2
                    })
            }
            let transaction = try probe.transaction(of: id)
            told.append(transaction.request.recipients.map(\.description))
            probe.end(transaction, Self.taken(250))
        }
        #expect(Set(told.joined()) == ["a@x", "b@y", "c@x", "d@x", "e@y"] && told.joined().count == 5)
        #expect(told.allSatisfy { $0.count <= 2 && Set($0.map { $0.last }).count == 1 })
        #expect(probe.connects.count == (told.count + 1) / 2, "two transactions a connection")
    }

    // MARK: MT-PRIORITY

    @Test("what is more urgent goes first (RFC 6710 §5.1)")
    func priority() throws {
        let probe = NodeProbe("up") {
            $0.upstreams[0].maximumConnections = 1
            $0.upstreams[0].pipelining = false
        }.started()
        let first = probe.submit().id
        var ids: [Int8: MessageID] = [:]
        for priority: Int8 in [0, -4, 9, 4] {
            ids[priority] = probe.submit { $0.envelope.options.priority = priority }.id
        }
        try probe.connect("up")
        var order: [MessageID] = []
        while probe.runningCount > 0 {
            let transaction = try probe.transaction()
            order.append(transaction.message)
            probe.end(transaction, Self.taken(250))
        }
        #expect(order.count == 5)
        #expect(order.first == ids[9] && order.last == ids[-4])
        #expect(order.firstIndex(of: first)! > order.firstIndex(of: ids[4]!)!)
    }

    @Test("a flood of urgent mail does not keep the rest for ever, and every priority has its turns")
    func flood() {
        var queue = PriorityQueue<Int>()
        let key = FairKey(user: 1, destination: 1)
        for priority: Int8 in [9, 5, 0, -9] {
            for _ in 0..<1000 { _ = queue.append(Int(priority), for: key, priority: priority) }
        }
        var turns: [Int: Int] = [:]
        for _ in 0..<900 { turns[queue.popFirst() ?? 99, default: 0] += 1 }
        #expect(turns[9] == 810 && turns.count == 4 && turns.values.allSatisfy { $0 >= 30 })
        #expect(queue.drain().count == 3100 && queue.isEmpty && queue.highestPriority == 0)
    }

    // MARK: FUTURERELEASE

    private func scheduled(_ hold: EnvelopeOptions.Hold) -> (NodeProbe, MessageID) {
        let probe = NodeProbe("up") { $0.lifetime = .hours(1) }.started()
        return (probe, probe.submit { $0.envelope.options.hold = hold }.id)
    }

    static let holds: [EnvelopeOptions.Hold] = [
        .interval(7200), .until(NodeProbe.start.wall + .hours(2)),
    ]

    @Test("mail waits for its time, over a restart too, and lives from then on (RFC 4865 §4.2)", arguments: holds)
    func held(hold: EnvelopeOptions.Hold) throws {
        let (before, id) = scheduled(hold)
        before.advance(.minutes(50))
        #expect(before.connects.isEmpty)
        let status = try #require(before.message(id))
        #expect(status.state == .scheduled && status.due == NodeProbe.start.wall + .hours(2))
        #expect(before.status.queue.scheduled == 1 && before.status.queue.oldest == nil)
        let probe = try before.restarted(losingUnsynced: true)
        probe.advance(.minutes(69))
        #expect(probe.connects.isEmpty)
        probe.advance(.minutes(1))
        #expect(probe.wanted == ["up"])
        // Its lifetime of an hour has just begun.
        try probe.refuse("up")
        probe.advance(.minutes(40))
        #expect(probe.message(id)?.state == .waitingForUpstream)
    }

    @Test("a person lets it go before its time, and that outlives the node", arguments: [Command.Verb.retry, .release])
    func letGo(verb: Command.Verb) throws {
        let (before, id) = scheduled(.interval(7200))
        before.command(verb, id)
        #expect(before.commandAnswers == [.done])
        #expect(before.wanted == ["up"])
        let probe = try before.restarted(losingUnsynced: true)
        #expect(probe.wanted == ["up"])
    }

    @Test("a person's hold and its end leave it its time, and so does another route")
    func heldByPerson() throws {
        let (probe, id) = scheduled(.interval(7200))
        probe.command(.hold, id)
        #expect(probe.message(id)?.state == .held)
        probe.command(.release, id)
        #expect(probe.message(id)?.state == .scheduled)
        probe.redirect(id, to: "up")
        #expect(probe.message(id)?.state == .scheduled && probe.wanted.isEmpty)
        probe.advance(.hours(2))
        #expect(probe.wanted == ["up"])
    }

    @Test("a time of day is the wall clock's, also after that was set right")
    func clockStep() throws {
        let (probe, _) = scheduled(.until(NodeProbe.start.wall + .hours(2)))
        probe.stepWallClock(.hours(-1))
        probe.advance(.minutes(170))
        #expect(probe.wanted.isEmpty)
        probe.stepWallClock(.minutes(10))
        probe.advance(.zero)
        #expect(probe.wanted == ["up"])
    }
}
