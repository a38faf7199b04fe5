import Node
import Primitives
import Routing
import SMTP
import Testing

@Suite(.timeLimited)
struct ResendTests: TwoTiers {
    @Test(
        "a resent message bounces at once if the other upstream cannot carry it",
        arguments: [(10, "bounced"), (10_000, "sent")] as [(UInt64, String)])
    func sizeLimit(_ limit: UInt64, result: String) throws {
        let probe = tiers { $0.upstreams[0].hasBounceMailbox = true }
        let id = probe.submit(to: "r@b.example").id
        try probe.deliver(id)
        reportBlock(of: id, to: probe)
        var capabilities = NodeProbe.everything
        capabilities.sizeLimit = limit
        try probe.connect("spare", capabilities)
        for transaction in probe.runningTransactions { probe.end(transaction, .delivered) }

        #expect(probe.results(id) == ["sent", result])
        #expect(probe.message(id) == nil)
    }

    @Test("a full queue defers new mail, but not the resend of accepted mail")
    func fullQueue() throws {
        let probe = tiers {
            $0.upstreams[0].hasBounceMailbox = true
            $0.maximumQueuedMessages = 1
        }
        let id = probe.submit(to: "r@b.example").id
        try probe.deliver(id)
        #expect(probe.answer(probe.submit(to: "other@b.example").ticket) == 250)
        #expect(probe.answer(probe.submit(to: "third@b.example").ticket) == 452)

        reportBlock(of: id, to: probe)
        #expect(probe.status.queue.messages == 2)
        try probe.connect("spare")
        for transaction in probe.runningTransactions { probe.end(transaction, .delivered) }
        #expect(probe.results(id) == ["sent", "sent"])
    }

    private func reportBlock(of id: MessageID, to probe: NodeProbe) {
        let block = FeedbackEvent(
            .bounced, of: id, upstream: "main", recipient: Address(parsed: Array("r@b.example".utf8)), code: 554,
            text: Array("Client host [192.0.2.1] blocked using zen.spamhaus.org".utf8))
        probe.feed(
            .report(Ticket(1001), RecipientReport(block, message: id, recipient: 0, journal: nil, mayResend: true)))
        probe.advance(.zero)
    }
}
