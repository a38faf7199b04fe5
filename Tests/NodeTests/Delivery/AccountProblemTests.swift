import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("Problems of the sending account", .timeLimited)
struct AccountProblemTests {
    private static let stages: [Stage] = [.mail, .rcpt, .data, .finalDot]
    private static let replies = [
        Reply(
            554, 5, 2, 2,
            "mailbox full; STOREDRV.Submission.Exception:QuotaExceededException.MapiExceptionQuotaExceeded"),
        Reply(554, 5, 2, 0, "STOREDRV.Submission.Exception:SubmissionQuotaExceededException"),
        Reply(550, 5, 1, 8, "Access denied, bad outbound sender AS(42004)"),
        Reply(550, 5, 2, 251, "Sender throttled due to continuous mailbox full errors."),
        Reply(550, 5, 2, 255, "Sender throttled due to continuous invalid recipients errors."),
        Reply(550, 5, 7, 705, "Access denied, tenant has exceeded threshold."),
        Reply(550, 5, 1, 90, "You've reached your daily limit for message recipients"),
    ]

    @Test("the message fails over", arguments: replies, stages)
    func failsOver(reply: Reply, stage: Stage) throws {
        let probe = NodeProbe("one", "two") { $0.upstreams[1].weight = 0 }.started()
        let id = probe.submit().id
        try probe.connect("one")
        probe.end(try probe.transaction(), UpstreamResult(.failed(reply), at: stage))
        #expect(probe.wanted == ["two"])
        try probe.deliver(id)
        #expect(probe.results(id) == ["deferred", "sent"] && probe.suppressionCount == 0)
    }

    @Test(
        "without a fallback it waits, even if other mail gets through in between",
        arguments: scaled([replies[0]], full: replies), stages)
    func waits(reply: Reply, stage: Stage) throws {
        let probe = NodeProbe("up").started()
        let id = probe.submit().id
        for _ in 0..<2 {
            try probe.connect("up")
            probe.end(try probe.transaction(of: id), UpstreamResult(.failed(reply), at: stage))
            probe.advance(.seconds(1))
            try probe.deliver(probe.submit().id)
            probe.advance(.hours(2))
        }
        #expect(probe.results(id) == ["deferred", "deferred"])
    }

    @Test("a recipient's full mailbox bounces", arguments: ["", "; STOREDRV.Deliver.Exception:QuotaExceededException"])
    func recipientIsFull(detail: String) throws {
        let probe = NodeProbe("one", "two") { $0.upstreams[1].weight = 0 }.started()
        let id = probe.submit().id
        try probe.connect("one")
        probe.end(
            try probe.transaction(),
            UpstreamResult(.failed(Reply(554, 5, 2, 2, "mailbox full" + detail)), at: .finalDot))
        #expect(probe.results(id) == ["bounced"])
    }
}
