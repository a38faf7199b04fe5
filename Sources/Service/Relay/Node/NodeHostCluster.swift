internal import Cluster
internal import DataDirectory
internal import EventLoop
internal import Journal
internal import Node
internal import Primitives

extension NodeHost {
    func carryOut(_ request: ClusterRequest) {
        switch request {
        case .send(let peer, let message): peers?.send(message, to: peer)
        case .disk(let request):
            if case .storeRecords = request { credentials?.refreshSoon() }
            diskJobs.append(.request(request))
        case .probePort(let peer): peers?.probeLiveness(peer)
        case .rememberPeerDisk(let peer): recordContact(peer)
        case .exitProcess(let reason):
            log.log("broken-promise", .error, [.init("reason", reason)])
            // Flush the log now, because `terminateProcess` exits without doing so.
            log.stop()
            terminateProcess(reason)
        }
    }

    func activateVersion(_ versions: ClosedRange<UInt32>, with ready: Set<ReplicaID>) {
        peers?.switchVersions(versions, with: ready)
        log("version-active", .info, [.init("version", String(versions.lowerBound))])
    }

    // MARK: Known peers

    func restorePeers(_ all: [KnownPeer]) {
        knownPeers = all
        for one in all { peers?.addKnownPeer(one.replica, address: one.address, incarnation: one.incarnation) }
    }

    private func recordContact(_ peer: ReplicaID) {
        rememberPeer(
            peer, at: peers?.address(of: peer) ?? withNode { $0.address(of: peer) }, peers?.incarnation(of: peer))
    }

    /// Handles a transport event. A peer's `Hello` may reveal a new address, or that the peer is back on a disk it used before.
    func feed(fromPeers event: ClusterEvent) {
        if case .received(.store(let bytes), from: let peer, _) = event {
            return receive(forStore: bytes, from: peer.node)
        }
        if case .peerConnected(let peer, let incarnation) = event,
            let place = knownPeers.firstIndex(where: { $0.replica == peer })
        {
            let known = knownPeers[place]
            let address = peers?.address(of: peer) ?? known.address
            let isLast = !knownPeers[place...].contains { $0.replica.node == peer.node && $0.replica != peer }
            if address != known.address || incarnation != known.incarnation || !isLast {
                rememberPeer(peer, at: address, incarnation)
            }
        }
        if case .disconnected(let peer, _) = event { peerRequests.scheduleResend(peer) }
        feed(.cluster(event))
        if case .received(.recordsDelta, _, _) = event { credentials?.refreshSoon() }
    }

    /// Every second, connects to peers known only from gossip.
    func dialGossipedPeers() {
        guard let peers, !isStopped else { return }
        let now = Clock.now()
        for peer in withNode({ $0.live(at: now) }) {
            guard !peers.isConnected(to: peer), let address = withNode({ $0.address(of: peer) }) else { continue }
            peers.addKnownPeer(peer, address: address)
        }
        loop.scheduleTimer(at: now.instant + .seconds(1)) { [weak self] in self?.dialGossipedPeers() }
    }

    private func rememberPeer(_ peer: ReplicaID, at address: String?, _ incarnation: UInt64?) {
        let known = knownPeers.first { $0.replica == peer }
        knownPeers.removeAll { $0.replica == peer }
        knownPeers.append(
            KnownPeer(
                peer, address: address ?? known?.address ?? "", incarnation: incarnation ?? known?.incarnation ?? 0))
        diskJobs.append(.storeKnownPeers(knownPeers))
    }

    func forget(_ peer: ReplicaID) {
        knownPeers.removeAll { $0.replica == peer }
        diskJobs.append(.storeKnownPeers(knownPeers))
        peers?.forget(peer)
        log("node-forgotten", .info, [.init("peer", peer.node), .init("disk", peer.disk.description)])
    }

    // MARK: Record writes

    /// Returns whether the note was committed promptly. If not, the caller writes to the store itself, although the note may still
    /// be committed later.
    func commit(_ note: NoteRecord, minimumReplicas: Int = 1) async -> Bool {
        await writeRecord(within: .seconds(1)) { .note($0, note, minimumReplicas: minimumReplicas) } == .done
    }

    /// Feeds a record write to the node, and waits up to `timeout` for a majority to confirm it.
    func writeRecord(within timeout: Duration, _ event: (Ticket) -> NodeEvent) async -> RecordOutcome {
        guard !isStopped else { return .unanswered }
        let ticket = takeTicket()
        let timer = loop.scheduleTimer(at: Clock.instant() + timeout) { [weak self] in
            self?.recordWriteWaiters.removeValue(forKey: ticket.number)?.resume(returning: .unanswered)
        }
        defer { loop.cancel(timer) }
        return await withUnsafeContinuation { continuation in
            recordWriteWaiters[ticket.number] = continuation
            feed(event(ticket))
        }
    }
}
