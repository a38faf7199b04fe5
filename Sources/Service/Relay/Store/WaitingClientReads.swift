internal import EventLoop
internal import Node
internal import Primitives

/// Serves the waiting clients of a node whose disk is too slow for a read lease (`store.md`, 'Read leases'). A peer that is
/// current has every change confirmed so far, so a copy of its data is enough for the clients that arrived earlier. Confined to
/// the loop.
final class WaitingClientReads {
    /// The request's only byte, and the first byte of its response.
    private static let typeByte: UInt8 = 7
    private static let currentResponse = [typeByte, 1]
    private static let timeout = Duration.seconds(1)

    private unowned let host: NodeHost
    private var isReading = false
    /// This node has every change that was confirmed before this time.
    private(set) var readAt = Instant(nanoseconds: .min)

    init(_ host: NodeHost) { self.host = host }

    /// Starts a read if clients wait and none is running. Calls `done` if it succeeds.
    func readIfNeeded(then done: @escaping () -> Void) {
        let host = host
        guard !isReading, !host.readLeases.isCurrent, !host.storeHost.hasFailed,
            host.withNode({ $0.hasWaitingClients }), let peer = host.livePeers.randomElement()
        else { return }
        isReading = true
        host.loop.spawnLocal {
            defer { self.isReading = false }
            let start = Clock.instant()
            let stale = ReadLeaseHost.Subject.allCases.filter { !host.readLeases.isCurrent($0) }
            guard await self.read(stale, from: peer), !host.isStopped else { return }
            self.readAt = start
            done()
        }
    }

    /// Tells a peer whether this node is current. Returns nil for any other request.
    static func answer(_ request: [UInt8], _ host: NodeHost) -> [UInt8]? {
        guard request == [typeByte] else { return nil }
        return host.readLeases.isCurrent ? currentResponse : [typeByte, 0]
    }

    private func read(_ subjects: [ReadLeaseHost.Subject], from peer: ReplicaID) async -> Bool {
        let incarnation = host.peers?.incarnation(of: peer)
        guard await host.peerRequests.ask(peer, [Self.typeByte], timeout: Self.timeout) == Self.currentResponse else {
            return false
        }
        for subject in subjects {
            let isRead =
                switch subject {
                // The disk may have many journal writes before them, and a client needs them only in memory.
                case .records: await RecordsBarrier(host).wait(for: peer, until: .applied)
                case .store: await host.storeHost.catchUp(with: peer.node)
                }
            guard isRead, host.peers?.incarnation(of: peer) == incarnation else { return false }
            await host.readLeases.putIntoEffect(subject)
        }
        return true
    }
}
