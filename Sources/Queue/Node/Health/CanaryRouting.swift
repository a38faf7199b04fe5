package import Primitives
internal import Routing
package import SMTP

/// Several rounds of canaries have shown that an upstream misses a seed's inbox, which other upstreams reach.
package struct PlacementVerdict: Hashable, Sendable {
    package let upstream: String
    package let seed: Address
    /// Nil if the seed stands only for its own domain.
    package let provider: String?
    package let isLimitedToSenderDomain: Bool
    /// The part of its usual mail that the upstream keeps.
    package let share: Double
    package fileprivate(set) var alternatives: [String]

    package init(
        upstream: String, seed: Address, provider: String?, isLimitedToSenderDomain: Bool, share: Double,
        alternatives: [String]
    ) {
        (self.upstream, self.seed, self.provider) = (upstream, seed, provider)
        (self.isLimitedToSenderDomain, self.share, self.alternatives) = (isLimitedToSenderDomain, share, alternatives)
    }
}

/// Whether a canary fits into its upstream's limits.
package enum CanaryAdmission: Sendable {
    case granted
    /// A rate or connection limit is reached for the moment.
    case busy
    case denied(String)
}

/// Canaries bypass the queue, so the node only counts them against the limits, and applies their results.
extension Node {
    package func isDisabled(upstream: String) -> Bool {
        router.mask(of: [upstream]) & router.monitor.disabledUpstreams != 0
    }

    /// After `granted`, call `finishCanary`.
    package mutating func admitCanary(to seed: Address, by upstream: String, isScheduled: Bool, at now: Now)
        -> CanaryAdmission
    {
        guard let lane = router.upstream(named: upstream) else { return .denied("the upstream was removed") }
        if isScheduled, !router.monitor.health[lane].isUsable || checks.hasFailedLogin(lane) {
            return .denied("the upstream is down")
        }
        guard !jobs.hasRateLimitedJobs(at: lane) else { return .busy }
        return router.admitCanary(to: seed, by: lane, at: now.instant)
    }

    package mutating func finishCanary(to seed: Address, by upstream: String, isAccepted: Bool, at now: Now) {
        router.finishCanary(to: seed, by: upstream, isAccepted: isAccepted, at: now)
        if isAccepted, let lane = router.upstream(named: upstream) { egress.recordAcceptedCanary(to: seed, by: lane) }
    }

    /// Replaces all earlier verdicts, and returns those that can move mail.
    package mutating func apply(_ verdicts: [PlacementVerdict], from sender: Address?, at now: Now)
        -> [PlacementVerdict]
    {
        router.apply(verdicts, from: sender, at: now.instant)
    }
}

extension Router {
    fileprivate mutating func admitCanary(to seed: Address, by lane: UpstreamID, at now: Instant) -> CanaryAdmission {
        // A learned provider could change before `finishCanary`.
        let provider = Providers.builtIn.peekProvider(seed.domainKey)
        guard !isQuotaExhausted(upstream: lane, provider: provider, recipients: 1, priority: -1) else {
            return .denied("this node has no quota or budget to spare")
        }
        guard !limits.areAllConnectionsInUse(upstream: lane, at: now) else { return .busy }
        return limits.reserve(upstream: lane, provider: provider, recipients: 1, at: now) == .granted ? .granted : .busy
    }

    fileprivate mutating func finishCanary(to seed: Address, by upstream: String, isAccepted: Bool, at now: Now) {
        guard let lane = index(of: upstream) else { return }
        let provider = Providers.builtIn.peekProvider(seed.domainKey)
        guard isAccepted else {
            return limits.giveBack(upstream: lane, provider: provider, recipients: 1, at: now.instant)
        }
        limits.finishTransaction(upstream: lane, provider: provider, at: now.instant)
        cost.recordSent(upstream: lane, recipients: 1, at: now)
    }

    fileprivate mutating func apply(_ verdicts: [PlacementVerdict], from sender: Address?, at now: Instant)
        -> [PlacementVerdict]
    {
        var applied: [PlacementVerdict] = []
        var restrictions: [UpstreamID: [PlacementRestriction]] = [:]
        for var verdict in verdicts {
            // An upstream that never gets this sender's mail need not be set up for it, so its canaries prove nothing.
            let routed = upstreamMask(route: route(sender: sender, recipient: verdict.seed), isNullSender: false)
            // Mail that an authoritative upstream rejects could not return.
            let alternatives =
                mask(of: verdict.alternatives) & routed & ~(monitor.disabledUpstreams | monitor.authoritativeUpstreams)
            guard let lane = upstream(named: verdict.upstream), routed.has(upstream: lane), alternatives != 0,
                !monitor.authoritativeUpstreams.has(upstream: lane)
            else { continue }
            restrictions[lane, default: []].append(
                PlacementRestriction(
                    provider: providers.id(named: verdict.provider ?? "other"), domainHash: verdict.seed.domainHash,
                    senderDomain: verdict.isLimitedToSenderDomain ? sender?.domainKey : nil, share: verdict.share,
                    alternatives: alternatives))
            verdict.alternatives = upstreams.upstreamIDs.filter(alternatives.has).map { upstreams[$0].name }
            applied.append(verdict)
        }
        for lane in upstreams.upstreamIDs { monitor.record(.placement(restrictions[lane] ?? []), of: lane, at: now) }
        return applied
    }
}
