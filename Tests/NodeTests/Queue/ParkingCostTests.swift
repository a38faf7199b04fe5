import Primitives
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("parking a message with many recipients at many domains", .timeLimited)
struct ParkingCostTests {
    private let probe = NodeProbe("up").started()
    private let addresses = (0..<1000).map { Address(parsed: Array("r\($0)@d\($0 % 50).example".utf8)) }

    /// Backs off all 50 domains, and submits a message whose recipients alternate between them.
    private func parked() throws -> MessageKey {
        let first = probe.submit(to: "r@other.example").id
        let found = probe.node.queue.key(of: first)
        let small = try #require(found)
        let (sender, now) = (probe.node.queue[small].senderKey, probe.now.instant)
        for address in addresses.prefix(50) {
            probe.node.router.monitor.recordDeferral(of: sender, by: address.domainHash, isConclusive: true, at: now)
            for _ in 0..<DestinationBackOffs.backOffThreshold {
                probe.node.waits.destinations.recordDeferral(
                    address, Reply(451, 4, 4, 1, "later"), from: .init(upstream: 0, kind: .throttlingSite),
                    isProbe: false, longest: .hours(1), spread: 0, at: now)
            }
        }
        let id = probe.submit { $0.envelope.recipients = addresses }.id
        let key = probe.node.queue.key(of: id)
        return try #require(key)
    }

    @Test("it has one entry for each domain, which is found without a search")
    func lookup() throws {
        let key = try parked()
        #expect(probe.status.parked == 50)
        var examined = 0
        _ = probe.node.queue[key].parkedEntry(at: addresses[49].domainHash) { _ in
            examined += 1
            return false
        }
        #expect(examined == 1)
    }

    @Test("an entry is removed with its last recipient, and is not used again")
    func leaving() throws {
        let key = try parked()
        var left = Array(stride(from: 0, to: 1000, by: 50)) + [1]
        func unpark(in node: inout Node) { node.waits.unparkRecipients(left, of: key, in: &node.queue, probe.now) }
        unpark(in: &probe.node)
        #expect(probe.status.parked == 49)
        probe.call { $0.park(&left, of: key) }
        #expect(left.isEmpty && probe.status.parked == 50)
        probe.command(.hold, probe.node.queue[key].id)
        #expect(probe.status.parked == 0)
    }

    @Test("one event releases fewer entries of a large message than of small ones")
    func release() throws {
        _ = try parked()
        for address in addresses.prefix(50) {
            probe.node.waits.destinations.recordSuccess(address, at: probe.now.instant)
        }
        probe.call { $0.processParkedMail() }
        #expect(probe.status.parked == 40)
        probe.advance(.zero)
        #expect(probe.status.parked == 0)
    }
}
