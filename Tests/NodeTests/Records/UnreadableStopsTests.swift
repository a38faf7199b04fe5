import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("Mail while opt-outs or rules cannot be read", .timeLimited)
struct UnreadableStopsTests {
    /// Lets every due message go, and returns who got mail.
    private func mailed(by probe: NodeProbe) throws -> [String] {
        var mailed: [String] = []
        for _ in 0..<4 {
            probe.advance(.milliseconds(10))
            for upstream in probe.wanted { try probe.connect(upstream) }
            for transaction in probe.runningTransactions {
                mailed += transaction.request.recipients.map(\.description)
                probe.end(transaction, .delivered)
            }
        }
        return mailed.sorted()
    }

    @Test("new mail and mail in a lane wait without timers, and alerts leave", arguments: StopSource.allCases)
    func waits(source: StopSource) throws {
        let probe = NodeProbe("up").started()
        probe.submit(to: "lane@b.example")
        probe.feed(.stopSourcesUnreadable([source]))
        let new = probe.submit(to: "new@b.example")
        probe.submit(to: "operator@b.example") { $0.clientAddress = Node.systemActorName }
        #expect(probe.answer(new.ticket) == 250)
        #expect(try mailed(by: probe) == ["operator@b.example"])
        let nextDue = probe.node.queue.nextDue
        #expect(nextDue == nil)

        probe.feed(.stopSourcesUnreadable([]))
        #expect(try mailed(by: probe) == ["lane@b.example", "new@b.example"])
    }

    @Test("mail waits for both sources, and then obeys an opt-out that has come back")
    func both() throws {
        let probe = NodeProbe("up").started()
        probe.feed(.stopSourcesUnreadable([.optOuts, .rules]))
        probe.submit(to: "ann@b.example", "bob@b.example") { $0.envelope.reversePath = nil }
        probe.store(
            Suppression(
                address: "ann@b.example", cause: .manual, reason: "", by: "me", upstream: "", at: probe.now.wall,
                until: nil
            ).write)
        probe.feed(.stopSourcesUnreadable([.rules]))
        #expect(try mailed(by: probe).isEmpty)
        probe.feed(.stopSourcesUnreadable([]))
        #expect(try mailed(by: probe) == ["bob@b.example"])
    }

    @Test("with the list off, only lost rules stop ordinary mail", arguments: StopSource.allCases)
    func listOff(source: StopSource) throws {
        let probe = NodeProbe("up") { $0.suppressions.check = .off }.started()
        probe.feed(.stopSourcesUnreadable([source]))
        probe.submit()
        #expect(try mailed(by: probe).isEmpty == (source == .rules))
    }

    @Test("mail that waits for a failed upstream expires only if the sources can be read", arguments: [false, true])
    func expiry(isUnreadable: Bool) throws {
        let probe = NodeProbe("up") { $0.lifetime = .minutes(2) }.started()
        let id = probe.submit().id
        for second in 0..<900 {
            if second == 30, isUnreadable { probe.feed(.stopSourcesUnreadable([.optOuts])) }
            for upstream in probe.wanted { try probe.refuse(upstream) }
            probe.advance(.seconds(1))
        }
        #expect((probe.message(id) != nil) == isUnreadable)
    }
}
