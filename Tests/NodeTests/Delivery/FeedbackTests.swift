import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("Feedback", .timeLimited)
struct FeedbackTests {
    private func event(
        _ kind: FeedbackKind, to recipient: String, _ code: Int? = nil, _ enhanced: EnhancedCode? = nil,
        _ text: String = "", host: String? = nil
    ) -> FeedbackEvent {
        FeedbackEvent(
            kind, of: MessageID(ULID(high: 1, low: 1)), upstream: "ses",
            recipient: Address(parsed: Array(recipient.utf8)),
            code: code, enhanced: enhanced, text: Array(text.utf8), remoteHost: host)
    }

    /// 0 to 100.
    private func trust(_ probe: NodeProbe, _ domain: String) -> Int {
        let provider = probe.node.router.providers.provider(of: domain)
        return probe.node.router.monitor.reputation.trust(upstream: 0, provider: provider, at: probe.now.instant).score
    }

    private let blocked = "Our system has detected an unusual rate of unsolicited mail originating from your IP address"

    @Test("a provider's blocks, told by events alone, cost the upstream its trust there, and nowhere else")
    func blocks() {
        let probe = NodeProbe("ses", "own").started()
        for number in 0..<40 {
            probe.feed(.feedback(event(.deferred, to: "r\(number)@gmail.com", 421, EnhancedCode(4, 7, 28), blocked)))
            probe.feed(.feedback(event(.delivered, to: "r\(number)@example.org", 250)))
        }
        #expect(trust(probe, "gmail.com") < 20)
        #expect(trust(probe, "example.org") > 80)
        #expect(probe.suppressionCount == 0)
    }

    @Test(
        "an upstream's own verdict suppresses an address at once, unless the reply shows another cause",
        arguments: [
            (550, "Requested action not taken: mailbox unavailable", true), (nil, "action: failed", true),
            (554, "Client host blocked using zen.spamhaus.org", false), (552, "mailbox full", false),
        ] as [(Int?, String, Bool)])
    func verdicts(code: Int?, text: String, isSuppressed: Bool) {
        let probe = NodeProbe("ses").started()
        probe.feed(.feedback(event(.bounced, to: "unconfirmed@example.net", code, nil, text)))
        var confirmed = event(.bounced, to: "confirmed@example.net", code, nil, text)
        confirmed.cause = .address
        probe.feed(.feedback(confirmed))
        #expect(probe.suppressionCount == (isSuppressed ? 1 : 0))
    }

    @Test(
        "only a receiver's reply or the event's type counts against the upstream, never the provider's prose or memory",
        arguments: [
            (.soft, 554, true), (.soft, nil, false), (.block, nil, true), (.account, nil, true),
            (.provider, 554, false),
            (.mailbox, 554, false), (.message, 554, false), (.unspecified, 554, false),
            (.earlierBounce, 554, false), (.earlierComplaint, 554, false), (.earlierUnsubscribe, 554, false),
        ] as [(ReportedCause, Int?, Bool)])
    func causes(cause: ReportedCause, code: Int?, counts: Bool) {
        let probe = NodeProbe("ses", "own").started()
        let before = trust(probe, "gmail.com")
        for number in 0..<40 {
            var report = event(
                .bounced, to: "r\(number)@gmail.com", code, nil, "Client host blocked using zen.spamhaus.org")
            report.cause = cause
            probe.feed(.feedback(report))
        }
        #expect((trust(probe, "gmail.com") < before) == counts)
    }

    @Test("a bad recipient is suppressed and says nothing against the upstream; so does a complaint")
    func recipients() {
        let probe = NodeProbe("ses", "own") { $0.suppressions.check = .rcpt }.started()
        for number in 0..<40 {
            probe.feed(
                .feedback(event(.bounced, to: "r\(number)@gmail.com", 550, EnhancedCode(5, 1, 1), "no such user")))
        }
        probe.feed(.feedback(event(.complained, to: "angry@gmail.com", nil, nil, "abuse")))
        #expect(trust(probe, "gmail.com") > 80)
        #expect(probe.refusal(to: "r7@gmail.com")?.code == 550)
        #expect(probe.refusal(to: "angry@gmail.com")?.code == 550)
        #expect(probe.refusal(to: "other@gmail.com") == nil)
        #expect(probe.transactions.isEmpty)
    }

    @Test("the host that spoke tells whose mailboxes a domain's are")
    func learns() {
        let probe = NodeProbe("ses", "own").started()
        let event = event(.delivered, to: "ann@shop.example", 250, host: "aspmx.l.google.com")
        probe.feed(.feedback(event))
        let name = probe.node.router.providers.name(probe.node.router.providers.provider(of: "shop.example"))
        #expect(name == "google")
    }

    @Test("of an upstream that is no longer configured nothing is learnt")
    func unknown() {
        let probe = NodeProbe("own").started()
        probe.feed(.feedback(event(.complained, to: "ann@example.org")))
        #expect(probe.suppressionCount == 0)
    }
}
