import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

/// Routes that deliver from 08:00 to 15:00. The probe's clock begins at 14:13.
@Suite("Delivery hours", .timeLimited)
struct WindowTests {
    private static let window = DeliveryWindow(opens: 480, closes: 900, days: Set(0...6), offsets: [])

    private func probe() -> NodeProbe {
        NodeProbe("up") {
            $0.routes[0].window = WindowTests.window
            $0.upstreams[0].maximumConnections = 1
        }.started()
    }

    private func isOpen(_ probe: NodeProbe) -> Bool { WindowTests.window.nextOpening(after: probe.now.wall) == nil }

    @Test("mail that stood in line until the route closed goes when it opens")
    func inLine() throws {
        let probe = probe()
        let ids = [probe.submit().id, probe.submit().id]
        probe.advance(.hours(1))
        try probe.connect("up")
        #expect(probe.runningCount == 0)
        #expect(ids.allSatisfy { probe.message($0)?.recipients.first?.tries == 0 }, "they were not tried")
        probe.advance(.hours(16))
        #expect(!isOpen(probe) && probe.runningCount == 0 && probe.wanted.isEmpty)
        probe.advance(.hours(1))
        #expect(isOpen(probe))
        if probe.runningCount == 0 { try probe.connect("up") }
        for id in ids { probe.end(try probe.transaction(of: id), .delivered) }
    }

    @Test("mail that a destination's back-off kept until the route closed waits for its opening, too")
    func parked() throws {
        let probe = probe()
        let dead = UpstreamResult(.deferred(Reply(451, 4, 4, 1, "no answer from host")), at: .rcpt)
        let ids = (0..<60).map { probe.submit(to: "r\($0)@dead.example").id }
        var isOver = false
        var tried = Set<MessageID>()
        for _ in 0..<(24 * 60) {
            for upstream in probe.wanted { try probe.connect(upstream) }
            while let transaction = probe.runningTransactions.first {
                #expect(isOpen(probe))
                tried.insert(transaction.message)
                probe.end(transaction, isOver ? .delivered : dead)
                for upstream in probe.wanted { try probe.connect(upstream) }
            }
            probe.advance(.minutes(1))
            if !isOpen(probe), !isOver {
                isOver = true
                #expect(tried.count < ids.count, "some were never tried")
            }
        }
        #expect(ids.allSatisfy { probe.message($0) == nil })
    }

    @Test("what waits for the opening goes at once when the hours change, or when a person asks")
    func changed() throws {
        let probe = probe()
        probe.advance(.hours(1))
        let (asked, other) = (probe.submit().id, probe.submit().id)
        #expect(probe.wanted.isEmpty)
        probe.command(.retry, asked)
        try probe.connect("up")
        probe.end(try probe.transaction(of: asked), .delivered)
        #expect(probe.runningCount == 0)
        var new = probe.configuration
        new.routes[0].window = nil
        probe.feed(.reconfigured(new))
        probe.advance(.zero)
        if probe.runningCount == 0 { try probe.connect("up") }
        probe.end(try probe.transaction(of: other), .delivered)
        #expect(probe.message(other) == nil)
    }
}
