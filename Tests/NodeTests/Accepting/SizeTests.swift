import Journal
import Node
import Primitives
import SMTP
import TestSupport
import Testing

@Suite("whatever is accepted has later frames that fit", .timeLimited)
struct SizeTests {
    private func probe(_ change: (inout NodeConfiguration) -> Void = { _ in }) -> NodeProbe {
        NodeProbe("up", change: change).started()
    }

    private func addresses(_ count: Int, length: Int = 20) -> [Address] {
        (0..<count).map { number in
            let rest = "\(number)@b.example"
            return Address(parsed: Array((String(repeating: "r", count: length - rest.count) + rest).utf8))
        }
    }

    /// Each address takes 203 bytes of the frame.
    @Test(
        "an envelope is accepted up to the limit of a frame", .fullOnly,
        arguments: [(5200, 250), (19_600, 250), (19_800, 550)], [false, true])
    func envelope(_ example: (count: Int, code: Int), isStreamed: Bool) throws {
        let probe = probe()
        let content = "Subject: x\r\n\r\n" + String(repeating: "0123456789\r\n", count: 20_000)
        let stream = isStreamed ? probe.beginStream() : nil
        if let stream { probe.feed(.streamed(stream, Array(content.utf8))) }
        let (id, ticket) = probe.submit(content: content) {
            $0.envelope.recipients = addresses(example.count, length: 200)
            if let stream { $0.content = .streamed(stream) }
        }
        #expect(probe.answer(ticket) == example.code)
        let next = try probe.restarted()
        #expect(next.problems.isEmpty)
        #expect(next.message(id)?.recipients.count == (example.code == 250 ? example.count : nil))
        guard example.code == 250 else { return }
        // A message with so many recipients is scheduled on whole seconds.
        next.advance(.seconds(1))
        try next.connect("up")
        let isWhole = next.bytes(of: try next.transaction().content) == Array(("Received: here\r\n" + content).utf8)
        #expect(isWhole)
    }

    @Test("more than 50,000 recipients are rejected before anything is written")
    func recipientCount() {
        let probe = probe()
        let before = probe.frames.count
        #expect(probe.answer(probe.submit { $0.envelope.recipients = addresses(50_001) }.ticket) == 550)
        #expect(probe.frames.count == before)
    }

    /// The subject is not ASCII, so the bounce encodes the returned message as quoted-printable, which triples its size.
    private func submitCyrillic(to recipients: [Address], _ probe: NodeProbe) {
        let line = String(repeating: "Отчёт", count: 8) + "\r\n"
        probe.submit(content: "Subject: Отчёт\r\n\r\n" + String(repeating: line, count: 3180)) {
            $0.envelope.recipients = recipients
            $0.envelope.options.returnedContent = .whole
            $0.hasEightBit = true
        }
    }

    private func text(of notice: AcceptRecord) -> Substring {
        guard case .inline(let bytes) = notice.content else { return "" }
        return String(decoding: bytes, as: UTF8.self)[...]
    }

    @Test(
        "a bounce loses the ends of its replies first, and then the body", .fullOnly,
        arguments: [(20, true), (250, false)])
    func bounce(addressLength: Int, keepsBody: Bool) throws {
        let probe = probe { $0.upstreams[0].maximumRecipients = 100 }
        submitCyrillic(to: addresses(100, length: addressLength), probe)
        try probe.connect("up")
        probe.end(try probe.transaction(), .failed(550, .rcpt, String(repeating: "no such user ", count: 150)))
        let bounce = text(of: try #require(probe.notices.first))
        #expect(bounce.ranges(of: "Action: failed").count == 100)
        #expect(bounce.ranges(of: "Diagnostic-Code: smtp; 550 5.1.1 no such user").count == 100)
        #expect(bounce.contains("Undelivered Message Headers") != keepsBody)
    }

    @Test("of the bounces for many recipients, one returns the body")
    func bodyOnce() throws {
        let probe = probe()
        submitCyrillic(to: addresses(250), probe)
        probe.command(.bounce, try #require(probe.accepts.first).id)
        #expect(probe.notices.map { $0.size > 500_000 } == [true, false, false])
    }

    @Test("one event writes at most ten bounces of a message, and the command is answered after the last", .fullOnly)
    func bouncesPerEvent() throws {
        let probe = probe()
        submitCyrillic(to: addresses(2150), probe)
        let command = Command(.bounce, try #require(probe.accepts.first).id, by: "me")
        var event: NodeEvent? = .command(Ticket(2000), command)
        var totals: [Int] = []
        while let next = event.take() {
            #expect(probe.commandAnswers.isEmpty)
            probe.mutate { [now = probe.now] node, effects in
                node.handle(next, at: now, into: &effects)
                guard case .readContent(let ticket, let content, let limit) = effects.last else { return }
                effects.removeLast()
                event = .contentRead(ticket, probe.bytes(of: content, limit: limit))
            }
            totals.append(probe.notices.count)
        }
        #expect(totals == [0, 10, 20, 22])
        #expect(probe.notices.count { $0.size > 500_000 } == 1)
        #expect(probe.commandAnswers == [.done] && probe.message(command.message) == nil)
    }

    @Test("a transaction that fails for more recipients than one turn bounces gets one result for each", .fullOnly)
    func bouncedInBatches() throws {
        let probe = probe {
            $0.upstreams[0].maximumRecipients = 2000
            $0.suppressions.hardBounces = false
        }
        let id = probe.submit { $0.envelope.recipients = addresses(1050) }.id
        try probe.connect("up")
        probe.end(try probe.transaction(), .failed(550))
        #expect(probe.outcomes.flatMap(\.results).map(\.recipientIndex) == Array(0..<1050))
        #expect(probe.notices.count == 11 && probe.message(id) == nil)
    }

    @Test(
        "a command's reason is shortened, even if it is one character",
        arguments: [Command.Verb.hold, .cancel, .bounce, .redirect])
    func reason(_ verb: Command.Verb) throws {
        let probe = probe()
        let id = probe.submit { $0.envelope.recipients = addresses(100) }.id
        let long = "a" + String(repeating: "\u{301}", count: 550_000)
        let before = probe.files.values.joined().count
        probe.feed(.command(Ticket(2000), Command(verb, id, by: long, reason: long, upstream: "up")))
        #expect(probe.commandAnswers == [.done])
        #expect(probe.files.values.joined().count - before < 500_000)
    }

    @Test("the retry state of 50,000 recipients survives the move out of a damaged journal", .fullOnly)
    func salvage() throws {
        let first = probe { $0.upstreams[0].maximumRecipients = 50_000 }
        let journal = try #require(first.files.keys.first)
        let damagedAt = try #require(first.files[journal]?.count) + FrameHeader.size
        first.submit { $0.hold(reason: "to be damaged") }
        let id = first.submit { $0.envelope.recipients = addresses(50_000, length: 18) }.id
        try first.connect("up")
        first.end(try first.transaction(), .unanswered, usable: false)
        let second = try first.restarted(damage: { $0[journal]?[damagedAt] ^= 1 })
        #expect(second.setAside == [journal])
        #expect(second.outcomes.reduce(0) { $0 + $1.results.count { $0.attemptCount == 1 } } == 50_000)
        #expect(second.message(id)?.recipients.count == 50_000)
    }

    @Test("each of many recipients is in exactly one transaction, in order")
    func transactions() throws {
        let probe = probe {
            $0.upstreams[0].maximumRecipients = 10
            $0.upstreams[0].maximumConnections = 1
        }
        let id = probe.submit { $0.envelope.recipients = addresses(1205) }.id
        for _ in 0..<121 { try probe.deliver(id) }
        #expect(probe.attempts.flatMap(\.recipientIndices) == Array(0..<1205))
        #expect(probe.message(id) == nil)
    }

    @Test("deferred recipients of a large message are tried again")
    func retry() throws {
        let probe = probe { $0.upstreams[0].maximumRecipients = 2000 }
        let id = probe.submit { $0.envelope.recipients = addresses(1500) }.id
        try probe.connect("up")
        probe.end(try probe.transaction(), .deferred(452))
        probe.advance(.minutes(10))
        try probe.deliver(id)
        #expect(probe.message(id) == nil)
    }
}
