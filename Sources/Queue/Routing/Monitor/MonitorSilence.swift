package import Primitives

/// Compares the mail that upstreams accept with their reports on it (`ConfirmationWatch`).
extension UpstreamMonitor {
    /// Records a report of any kind on mail that the upstream accepted at `sent`.
    package mutating func recordReport(
        by upstream: UpstreamID, domain: UInt64, sent: WallTime, isConfirmation: Bool, at now: Now
    ) {
        confirmationWatches[upstream].recordReport(domain: domain, sent: sent, isConfirmation: isConfirmation, at: now)
    }

    /// Applies the cluster's record and the peers' counts. Returns a new state for the caller to store and to pass to `change`.
    package mutating func reviewConfirmations(
        of upstream: UpstreamID, record: [UInt8]?, peers: [(name: String, counts: [UInt8])], at now: Now
    ) -> ConfirmationWatch.State? {
        confirmationWatches[upstream].adopt(record, at: now.instant)
        for peer in peers { confirmationWatches[upstream].applyGossip(peer.counts, from: peer.name, at: now) }
        updateSilentUpstreams(at: now.instant)
        return confirmationWatches[upstream].reevaluateState(at: now)
    }

    package mutating func change(confirmations state: ConfirmationWatch.State, of upstream: UpstreamID, at now: Instant)
    {
        confirmationWatches[upstream].change(to: state, at: now)
        updateSilentUpstreams(at: now)
    }

    /// For an upstream without a webhook.
    package mutating func forgetConfirmations(of upstream: UpstreamID) {
        confirmationWatches[upstream] = ConfirmationWatch()
    }

    /// Whether this mail avoids the upstream, because reports on such mail are overdue.
    func hasOverdueReports(_ upstream: UpstreamID, for mail: SenderDestinationKey) -> Bool {
        guard upstreamsWithOverdueReports.has(upstream: upstream), !authoritativeUpstreams.has(upstream: upstream)
        else {
            return false
        }
        let own = confirmationWatches[upstream].state
        return own.isSilent ? own.covers(mail) : confirmationWatches.contains { $0.state.covers(mail) }
    }

    private mutating func updateSilentUpstreams(at now: Instant) {
        upstreamsWithOverdueReports = Router.UpstreamMask(confirmationWatches.upstreamIDs) {
            confirmationWatches[$0].state.isSilent
        }
        guard upstreamsWithOverdueReports != 0 else { return }
        // Include suspected upstreams: if Baton's feedback listener fails, all upstreams fall silent, at slightly different times.
        upstreamsWithOverdueReports |= Router.UpstreamMask(confirmationWatches.upstreamIDs) {
            confirmationWatches[$0].isSilenceSuspected(at: now)
        }
    }
}
