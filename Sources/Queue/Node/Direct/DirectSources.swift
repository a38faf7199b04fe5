internal import Primitives
internal import Routing

/// Finds the connections and source addresses that a direct job may use.
extension Node {
    func siteLimits(for domain: String, _ lane: UpstreamID) -> SiteLimits {
        SiteLimits(of: outbound[lane].upstream, at: router.providers.name(router.providers.peekProvider(domain)))
    }

    /// The source addresses that a job may use now, best first, and a pause that rules out others.
    func usableSourceAddresses(
        for job: Job, _ mail: DirectTry, at site: SiteKey, _ lane: UpstreamID,
        _ candidates: [SiteConnectionChooser.Candidate]
    ) -> (usable: [String], pause: SiteHealth.BackOff?) {
        let health = jobs[sites: lane][health: site]
        if let kept = mail.fallbackState?.sourceForNextHost {
            return (health.mayTryNextMXHost(at: now.instant) ? [kept] : [], nil)
        }
        return health.rankSourceAddresses(
            permittedSources(for: job, mail, lane), queued: job.queued, candidates,
            now)
    }

    private func permittedSources(for job: Job, _ mail: DirectTry, _ lane: UpstreamID) -> [String] {
        let all = outbound[lane].upstream.sourceAddresses
        guard all.count > 1 else { return [all.first ?? ""] }
        let unblocked = router.monitor.sourceAddressMonitors[lane].unblockedAddresses(
            all, at: router.receiver(of: job, mail), now.instant)
        let sources = (unblocked.isEmpty ? all : unblocked).filter { $0 != mail.fallbackState?.blockedSource }
        if let greylisted = outbound[lane].sourceAddress(at: job.greylisting?.sourceAddressIndex(at: lane)),
            sources.contains(greylisted)
        {
            return [greylisted]
        }
        let turn = jobs[sites: lane].openedConnectionCount % max(1, sources.count)
        return Array(sources[turn...] + sources[..<turn])
    }

    func candidateConnections(for job: Job, _ mail: DirectTry, at site: SiteKey, _ lane: UpstreamID)
        -> [SiteConnectionChooser.Candidate]
    {
        let requiresTLS = queue[job.message].options.tls == .required
        let verifiesAll = outbound[lane].upstream.tls == .verify
        let share = router.limits.allowedConnections(upstream: lane, at: now.instant)
        // A connection can make way only between transactions.
        let mayPipeline =
            outbound[lane].upstream.pipelining && jobs.first(at: site, lane, isAtNextHost: true) == nil
            && outbound[lane].pool.openCount <= share
        return jobs[sites: lane].connections(to: site).compactMap { id in
            guard let connection = outbound.connection(id), let session = connection.direct else { return nil }
            let state: SiteConnectionChooser.Candidate.State =
                switch connection.currentAssignment?.isDotSent {
                case nil: connection.isReady ? .idle : .opening
                case true? where mayPipeline && connection.mayPipeline: .pipelinable
                default: .busy
                }
            let isSuitable =
                state != .busy && connection.resultOrigin.remote != job.deferringAddress?.address
                && (connection.transactionCount == 0 || !job.needsFreshConnection)
                && session.canCarry(mail, requiresTLS: requiresTLS, verifiesAll: verifiesAll, at: now.instant)
            return SiteConnectionChooser.Candidate(id: id, session: session, state: state, isSuitable: isSuitable)
        }
    }
}
