internal import Cluster
internal import Primitives
internal import Routing

/// Shares each upstream's `ConfirmationWatch` in the cluster, and reports silent upstreams.
extension Node {

    mutating func detectSilentUpstreams() {
        for lane in router.upstreams.upstreamIDs {
            guard router.upstreams[lane].feedback?.isFailuresOnly == false else {
                if router.monitor.confirmationWatches[lane].state.usualReportDelay != nil { store(.init(), of: lane) }
                router.monitor.forgetConfirmations(of: lane)
                continue
            }
            let key = router.confirmationKey(lane)
            let counts = peers.alive.sorted().map { ($0.node, gossipValue(key, of: $0) ?? []) }
            let proposed = router.monitor.reviewConfirmations(
                of: lane, record: records.value(key, at: now.wall), peers: counts, at: now)
            cluster.publishGossip(key, router.monitor.confirmationWatches[lane].encodedCounts)
            if let proposed { store(proposed, of: lane) }
        }
    }

    /// Ends a silence (`baton upstreams reset`). Keeps the usual confirmation delay, to detect an account that is still frozen.
    mutating func resetConfirmations(of lane: UpstreamID) {
        var state = router.monitor.confirmationWatches[lane].state
        guard state.silence != nil else { return }
        state.silence = .init(start: now.wall, end: now.wall)
        store(state, of: lane)
    }

    private mutating func store(_ state: ConfirmationWatch.State, of lane: UpstreamID) {
        if state.isWhollySilent != router.monitor.confirmationWatches[lane].state.isWhollySilent {
            turn.log(.upstreamSilent(router.upstreams[lane].name, isSilent: state.isWhollySilent))
        }
        router.monitor.change(confirmations: state, of: lane, at: now.instant)
        writeRecords(turn.makeTicket(), [RecordWrite(key: router.confirmationKey(lane), value: state.encoded)])
    }

}
