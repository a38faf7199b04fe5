internal import Primitives

/// Detection of dead peer processes from `Hello`, closed connections and test connections, or *knocks* (`protocol.md`,
/// 'Process death').
extension ClusterNode {
    mutating func handleHello(_ peer: ReplicaID, _ incarnation: UInt64, _ turn: inout ClusterEventContext) {
        guard peer != me, incarnation >= incarnations[peer] ?? 0 else { return }
        let isNew = incarnation > incarnations.updateValue(incarnation, forKey: peer) ?? 0
        if registerDisk(peer) { turn.addRequest(.rememberPeerDisk(peer)) }
        gossip.markConnected(peer)
        recordContact(at: turn.now)
        if revertWatch?.awaitedPeers.contains(peer.node) == true { nextHeartbeat = turn.now }
        let verdict = processWatches[peer, default: PeerDeathDetector()].handleHello(incarnation: incarnation)
        act(on: verdict, about: peer, &turn)
        guard isNew else { return }
        for journal in journals.keys { journals[journal]?.handleReplicaRestart(peer, &turn) }
    }

    mutating func handleDisconnect(
        _ peer: ReplicaID, _ end: PeerDeathDetector.DisconnectReason, _ turn: inout ClusterEventContext
    ) {
        if settings.has(.endWithoutKnock), let incarnation = incarnations[peer] {
            for journal in journals.keys {
                journals[journal]?.handleProcessDeath(peer, incarnation: incarnation, epoch: nil, &turn)
            }
        }
        let verdict = processWatches[peer]?.handleDisconnect(end, at: turn.now) ?? .nothing
        act(on: verdict, about: peer, &turn)
    }

    mutating func act(on verdict: PeerDeathDetector.Verdict, about peer: ReplicaID, _ turn: inout ClusterEventContext) {
        switch verdict {
        case .nothing: break
        case .probePort:
            // Record the current promises to the peer: if the test connection is refused, only these end, not later ones.
            promisedEpochsAtPortProbe[peer] = journals.keys.reduce(into: [:]) { promised, journal in
                if let promise = journals[journal]?.promise, promise.owner == peer { promised[journal] = promise.epoch }
            }
            turn.addRequest(.probePort(peer))
        case .dead(let incarnation, let byGreeting):
            guard settings.isFastFailover else { return }
            if !byGreeting { gossip.markDead(peer) }
            turn.effects.append(.peerDied(peer))
            let promised = promisedEpochsAtPortProbe.removeValue(forKey: peer) ?? [:]
            for journal in journals.keys {
                if byGreeting {
                    journals[journal]?.handleProcessDeath(peer, incarnation: incarnation, epoch: nil, &turn)
                } else if let epoch = promised[journal] {
                    journals[journal]?.handleProcessDeath(peer, incarnation: incarnation, epoch: epoch, &turn)
                } else {
                    journals[journal]?.releases.forget(peer)
                }
            }
        }
    }
}
