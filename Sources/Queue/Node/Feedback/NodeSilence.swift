internal import Cluster
internal import Primitives
internal import Routing

/// Shares each upstream's `ConfirmationWatch` in the cluster, and reports silent upstreams.
extension Node {
    /// The key of both the gossip record with this node's confirmation counts and the cluster record with the shared state.
    private func confirmationKey(_ lane: Int) -> String { "confirmations/" + outbound.lanes[lane].upstream.name }

    mutating func watchConfirmations() {
        for lane in outbound.lanes.indices {
            guard outbound.lanes[lane].upstream.feedback?.isFailuresOnly == false else {
                if router.monitor.confirmations[lane].state.usual != nil { store(.init(), of: lane) }
                router.monitor.forgetConfirmations(of: lane)
                continue
            }
            let key = confirmationKey(lane)
            let counts = peers.alive.sorted().map { ($0.node, says(key, of: $0) ?? []) }
            let proposed = router.monitor.reviewConfirmations(
                of: lane, record: shared.records.value(key, at: now.wall), peers: counts, at: now)
            cluster.describe(key, router.monitor.confirmations[lane].published)
            if let proposed { store(proposed, of: lane) }
        }
    }

    /// Ends a silence (`baton upstreams reset`). Keeps the usual confirmation delay, to detect an account that is still frozen.
    mutating func resetConfirmations(of lane: Int) {
        var state = router.monitor.confirmations[lane].state
        guard state.silence != nil else { return }
        state.silence = .init(start: now.wall, end: now.wall)
        store(state, of: lane)
    }

    private mutating func store(_ state: ConfirmationWatch.State, of lane: Int) {
        if state.isWhollySilent != router.monitor.confirmations[lane].state.isWhollySilent {
            turn.log(.upstreamSilent(outbound.lanes[lane].upstream.name, isSilent: state.isWhollySilent))
        }
        router.monitor.change(confirmations: state, of: lane, at: now.instant)
        record(turn.makeTicket(), [RecordWrite(key: confirmationKey(lane), value: state.encoded)], by: "")
    }

    /// The upstreams that accepted a recipient of the message during their silence, and have not reported on it since.
    func overdueUpstreams(of message: borrowing Message) -> Set<String> {
        var names: Set<String> = []
        for recipient in message.recipients where recipient.isUnconfirmed {
            guard let lane = outbound.lanes.index(of: recipient.upstream), let time = recipient.keptSince else {
                continue
            }
            let mail = MailKey(sender: message.senderKey, domain: recipient.address.destinationKey, provider: .other)
            if router.monitor.confirmations[lane].isOverdue(mail, accepted: time) { names.insert(recipient.upstream) }
        }
        return names
    }
}
