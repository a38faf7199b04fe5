internal import EventLoop
internal import Primitives

/// Keeps a connection to one address open, and redials with backoff. Confined to the loop.
///
/// Several addresses may lead to the same peer. While one of those links is connected, the others stay idle.
final class PeerDialer {
    let address: HostPort
    var isSeed: Bool
    private unowned let peers: Peers
    /// The peer that last answered at this address, or that is expected there.
    private(set) var lastPeer: ReplicaID?
    /// The address leads to this node.
    private(set) var isOwnAddress = false
    /// Why the last connection attempt failed.
    private(set) var lastDialFailure: String?
    private var task: Task<Void, Never>?

    init(_ address: HostPort, of peer: ReplicaID?, _ peers: Peers) {
        self.address = address
        isSeed = peer == nil
        lastPeer = peer
        self.peers = peers
    }

    func start() {
        let peers = peers
        task = peers.loop.spawnLocal {
            await self.run()
            withExtendedLifetime(peers) {}  // keeps the unowned `peers` valid while the link runs
        }
    }

    func stop() { task?.cancel() }

    private func run() async {
        var pause = peers.limits.initialRedialDelay
        while !Task.isCancelled, !peers.isStopped {
            // Redial a peer that has gone quiet even while connected: after a partition heals, TCP's retransmission backoff can
            // stall the old connection for as long as the partition lasted.
            if let lastPeer, let peer = peers.peers[lastPeer], peer.outgoingConnection != nil,
                !peers.isSilentPastRedialTimeout(peer)
            {
                await peer.waitForDialedConnectionToEnd(
                    or: peer.lastReceivedAt + peers.limits.idleRedialTimeout, on: peers.loop)
                if peer.outgoingConnection == nil { guard await sleepWithJitter(for: pause) else { return } }
                continue  // the peer may have sent data meanwhile, or been reached by a probe or another link
            }
            switch await peers.dial(address, for: lastPeer, limits: peers.limits.dialTimeouts) {
            case .greeted(let peer):
                lastPeer = peer
                isOwnAddress = false
                lastDialFailure = nil
                pause = peers.limits.initialRedialDelay
                continue
            case .connectedToSelf:
                isOwnAddress = true
                // A host name may resolve to another node next time.
                if address.isNumeric { return }
                lastDialFailure = nil
                pause = peers.limits.maximumRedialDelay
            case .rejected(let reason, let who):
                lastDialFailure = reason
                // A seed's address may lead to another node by now.
                if who != nil || isSeed { lastPeer = who }
            case .connectionRefused: lastDialFailure = "\(address): connection refused (is its node running?)"
            case .unreachable(let reason), .closedBeforeHello(let reason): lastDialFailure = "\(address): \(reason)"
            }
            guard await sleepWithJitter(for: pause) else { return }
            pause = min(pause * 2, peers.limits.maximumRedialDelay)
        }
    }

    /// Sleeps for `pause` with jitter. Returns false if the link was stopped.
    private func sleepWithJitter(for pause: Duration) async -> Bool {
        do {
            try await peers.loop.sleep(until: Clock.instant() + peers.jitter(pause))
            return true
        } catch {
            return false
        }
    }
}
