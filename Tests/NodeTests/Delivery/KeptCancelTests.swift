import Node
import Primitives
import Routing
import SMTP
import Testing

@Suite("Cancelling kept mail", .timeLimited)
struct KeptCancelTests: TwoTiers {
    private let addresses = ["0@b.example", "1@b.example"]

    /// A node whose transaction for both recipients is running at an upstream that reports back.
    private func sending() throws -> (probe: NodeProbe, id: MessageID, transaction: Transaction) {
        let probe = tiers { $0.upstreams[0].hasBounceMailbox = true }
        let id = probe.submit(to: addresses[0], addresses[1]).id
        try probe.connect("main")
        return (probe, id, try probe.transaction(of: id))
    }

    private func report(_ kind: FeedbackKind, _ position: Int, of id: MessageID, to probe: NodeProbe) {
        let event = FeedbackEvent(
            kind, of: id, upstream: "main", recipient: Address(parsed: Array(addresses[position].utf8)),
            code: kind == .deferred ? 451 : 554,
            text: Array("Client host [192.0.2.1] blocked using zen.spamhaus.org".utf8))
        let report = RecipientReport(event, message: id, recipient: position, journal: nil, mayResend: true)
        probe.feed(.report(Ticket(5000 + UInt64(probe.commandAnswers.count)), report))
    }

    /// Reports a block for each recipient, and returns those that are queued again.
    private func resentAfterBlocks(of id: MessageID, _ probe: NodeProbe) -> [Int] {
        addresses.indices.filter { position in
            report(.bounced, position, of: id, to: probe)
            return probe.commandAnswers.last.map(KeptVerdict.init) == .resent
        }
    }

    @Test(
        "a cancellation of delivered mail is too late, but only the recipients that it does not select are resent",
        arguments: [(nil, []), ([0], [1]), ([1], [0])] as [(Set<Int>?, [Int])], [nil, Duration.hours(24)])
    func delivered(selection: (only: Set<Int>?, resent: [Int]), restorableFor: Duration?) throws {
        let (probe, id, transaction) = try sending()
        probe.end(transaction, .delivered)
        report(.deferred, 0, of: id, to: probe)
        probe.command(.cancel, id, only: selection.only, keptFor: restorableFor)
        #expect(probe.commandAnswers == [.sent, .sent])
        #expect(resentAfterBlocks(of: id, probe) == selection.resent)
    }

    @Test("a cancellation is answered once the discard is committed, and outlasts a restart")
    func durable() throws {
        let (probe, id, transaction) = try sending()
        probe.end(transaction, .delivered)
        probe.diskAnswers = .onDemand
        probe.command(.cancel, id, only: [0])
        #expect(probe.commandAnswers.isEmpty)
        probe.answerDisk()
        #expect(probe.commandAnswers == [.sent])
        #expect(resentAfterBlocks(of: id, try probe.restarted()) == [1])
    }

    @Test(
        "of partly delivered mail, a cancellation covers the kept copy, and a hold does not", arguments: [true, false])
    func partlyDelivered(isCancelled: Bool) throws {
        let (probe, id, transaction) = try sending()
        probe.end(transaction, .delivered, .deferred(450, .finalDot))
        probe.command(isCancelled ? .cancel : .hold, id, keptFor: .hours(24))
        #expect(probe.commandAnswers == [.done])
        #expect(resentAfterBlocks(of: id, probe) == (isCancelled ? [] : [0]))
    }

    @Test("a cancellation covers the copies of the transaction that it waits for")
    func inFlight() throws {
        let (probe, id, transaction) = try sending()
        probe.dotSent(transaction)
        probe.command(.cancel, id, only: [1])
        probe.end(transaction, .delivered)
        #expect(probe.commandAnswers == [.sent])
        #expect(resentAfterBlocks(of: id, probe) == [0])
    }

    @Test("a search for sent mail finds it while it is kept or queued again, until it is cancelled")
    func search() throws {
        let (probe, id, transaction) = try sending()
        var filter = QueueFilter()
        filter.sentOnly = true
        #expect(probe.list(filter).isEmpty)
        probe.end(transaction, .delivered)
        #expect(probe.list(filter) == [id])
        #expect(resentAfterBlocks(of: id, probe) == [0, 1])
        #expect(probe.list(filter) == [id])
        probe.command(.cancel, id, keptFor: .hours(24))
        #expect(probe.list(filter).isEmpty)
    }
}
