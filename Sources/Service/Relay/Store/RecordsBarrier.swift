internal import Cluster
internal import EventLoop
internal import Node
internal import Primitives

/// Waits until this node has every cluster record that a majority has confirmed (`queue.md`, 'Cluster records').
/// Confined to the loop.
final class RecordsBarrier {
    enum Goal { case applied, stored }

    /// The request's only byte, and the first byte of its response. Admin API requests are JSON and begin with a brace.
    private static let typeByte: UInt8 = 4
    private static let timeout = Duration.seconds(2)

    private unowned let host: NodeHost
    private var peerDigests: [RecordsDigest] = []

    init(_ host: NodeHost) { self.host = host }

    /// Returns false if no majority is live or `timeout` passes. The wait is bounded so that an operator can act while peers hang.
    func wait() async -> Bool {
        let (host, peers, deadline) = (host, host.livePeers, Clock.instant() + RecordsBarrier.timeout)
        for peer in peers {
            host.loop.spawnLocal {
                if let digest = await self.digest(of: peer) { self.peerDigests.append(digest) }
            }
        }
        let majority = (host.peerNames.count + 1) / 2
        let needed = min(majority, peers.count)
        // Wait until normal replication has delivered all records that are listed in the digests of `needed` peers.
        while peerDigests.count(where: { digest in host.withNode { $0.hasRecords(in: digest) } }) < needed {
            guard Clock.instant() < deadline, await host.sleepWhileRunning(.milliseconds(2)) else { return false }
        }
        return needed == majority
    }

    /// Waits until this node has every record that the peer has now. Returns false if `timeout` passes.
    func wait(for peer: ReplicaID, until goal: Goal) async -> Bool {
        let (host, deadline) = (host, Clock.instant() + RecordsBarrier.timeout)
        guard let digest = await digest(of: peer) else { return false }
        while !host.withNode({ goal == .stored ? $0.hasStoredRecords(in: digest) : $0.hasRecords(in: digest) }) {
            guard Clock.instant() < deadline, await host.sleepWhileRunning(.milliseconds(2)) else { return false }
        }
        return true
    }

    private func digest(of peer: ReplicaID) async -> RecordsDigest? {
        let answer = await host.peerRequests.ask(peer, [RecordsBarrier.typeByte], timeout: RecordsBarrier.timeout)
        guard let answer, answer.first == RecordsBarrier.typeByte else { return nil }
        var reader = ByteReader(Array(answer.dropFirst()))
        // An unreadable response counts as none.
        return try? RecordsDigest(from: &reader)
    }

    /// Responds to a barrier request with a digest of this node's records. Returns nil for any other request.
    static func answer(_ request: [UInt8], from peer: ReplicaID, _ host: NodeHost) -> [UInt8]? {
        guard request == [typeByte] else { return nil }
        var writer = ByteWriter()
        writer.write(typeByte)
        host.withNode { $0.recordsDigest(for: peer) }.write(to: &writer)
        return writer.bytes
    }
}
