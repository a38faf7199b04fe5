package import Primitives

/// Mail that needs an upstream.
package struct RoutingRequest: Sendable {
    package let route: Int
    package let mail: SenderDestinationKey
    package let isNullSender: Bool
    /// The upstreams that rejected the mail in this try, and those that cannot carry it.
    package var triedUpstreams: Router.UpstreamMask = 0
    package var incapableUpstreams: Router.UpstreamMask = 0
    /// The upstreams that the mail has left because they stalled. They are its last resort.
    package var stalledUpstreams: Router.UpstreamMask = 0
    /// The upstreams at which the mail would have to wait for its turn.
    package var pacedUpstreams: Router.UpstreamMask = 0
    /// The upstream that should make this retry, as after greylisting.
    package var preferredUpstream: UpstreamID?
    /// Whether an earlier try has failed. Such mail may be refused for good, so other mail tests a block first.
    package var wasRefused = false
    /// The envelope sender's domain. Only a `PlacementRestriction` needs it.
    package var senderDomain: String?

    package init(route: Int, mail: SenderDestinationKey, isNullSender: Bool) {
        self.route = route
        self.mail = mail
        self.isNullSender = isNullSender
    }
}

/// Applies each upstream's `Availability` for the mail, and leaves the choice by weight to `choose`.
extension Router {
    /// `isDiverted` says that a `PlacementRestriction` has taken the mail from its usual upstream.
    ///
    /// - Parameter idle: The upstreams with an idle connection.
    package mutating func select(
        _ request: RoutingRequest, idle: UpstreamMask, random: inout SeededRandom, at now: Instant
    ) -> (choice: Choice, isDiverted: Bool) {
        var (choice, isDiverted) = (chooseAvailable(request, idle: idle, random: &random, at: now), false)
        if !monitor.placementRestrictions.isEmpty, case .upstream(let usual) = choice,
            let better = betterPlaced(than: usual, for: request, idle: idle, &random, at: now)
        {
            (choice, isDiverted) = (better, true)
        }
        if monitor.upstreamsAwaitingDemand != 0 { recordDemand(of: request, upTo: choice.upstream, at: now) }
        guard let upstream = choice.upstream else { return (choice, false) }
        if request.triedUpstreams != 0 { monitor.countFailover(to: upstream, for: request.mail.senderHash, at: now) }
        if monitor.upstreamsWithOverdueReports != 0, monitor.hasOverdueReports(upstream, for: request.mail) {
            monitor.confirmationWatches[upstream].recordProbe(at: now)
        }
        return (choice, isDiverted)
    }

    /// Tells the monitor which upstreams the mail would have tried: those of its route's tiers, as far as the chosen one's.
    private mutating func recordDemand(of request: RoutingRequest, upTo chosen: UpstreamID?, at now: Instant) {
        // Only new mail counts, because Baton retries some deferred mail far more often than its schedule says.
        guard !request.wasRefused else { return }
        for tier in table.tiers(of: request.route) {
            monitor.recordDemand(for: tier.reduce(0) { $0 | .only($1) }, at: now)
            if let chosen, tier.contains(chosen) { return }
        }
    }

    /// Whether an upstream that is neither stalled nor restricted could start the mail soon.
    package func hasAlternative(
        for request: RoutingRequest, random: inout SeededRandom, at now: Instant
    ) -> Bool {
        alternatives(for: request, to: avoidedUpstreams(request, &random, at: now), at: now) != 0
    }

    private mutating func chooseAvailable(
        _ request: RoutingRequest, idle: UpstreamMask, random: inout SeededRandom, at now: Instant
    ) -> Choice {
        func choose(excluding excluded: UpstreamMask, idle: UpstreamMask, heedsOthers: Bool = true) -> Choice {
            self.choose(
                route: request.route, provider: request.mail.provider, excluding: excluded,
                isNullSender: request.isNullSender,
                idle: idle, heedsOthers: heedsOthers, wasRefused: request.wasRefused, random: &random, at: now)
        }
        let excluded = request.triedUpstreams | request.incapableUpstreams
        let avoided = avoidedUpstreams(request, &random, at: now)
        if let preferred = request.preferredUpstream, !avoided.has(upstream: preferred) {
            let choice = choose(excluding: excluded | ~UpstreamMask.only(preferred), idle: 0)
            if choice.upstream == preferred { return choice }
        }
        if avoided != 0,
            case .upstream(let chosen) = choose(
                excluding: ~alternatives(for: request, to: avoided, at: now), idle: idle)
        {
            for left in upstreams.upstreamIDs
            where monitor.isCongested(left, at: now) && usableUpstreams(for: request).has(upstream: left) {
                monitor.reroutedMail[left].add(to: chosen, at: now)
            }
            return .upstream(chosen)
        }
        let choice = choose(excluding: excluded, idle: idle)
        guard choice.upstream == nil, request.triedUpstreams == 0, isCausedByOthers(choice, request.mail, at: now)
        else {
            return choice
        }
        return choose(excluding: excluded, idle: idle, heedsOthers: false)
    }

    /// Whether the mail would wait only for a block that its own sender has not met.
    private func isCausedByOthers(_ choice: Choice, _ mail: SenderDestinationKey, at now: Instant) -> Bool {
        switch choice {
        case .allBlocked, .allReturning: !monitor.refusedSenders.contains(mail.senderHash, at: mail.refusalSource, now)
        default: false
        }
    }

    /// Another upstream for mail that this one would not bring to the inbox; nil if the mail stays. It never waits for one.
    private mutating func betterPlaced(
        than upstream: UpstreamID, for request: RoutingRequest, idle: UpstreamMask, _ random: inout SeededRandom,
        at now: Instant
    ) -> Choice? {
        guard let restriction = monitor.placementRestriction(of: upstream, for: request),
            restriction.share == 0 || request.preferredUpstream != upstream && random.fraction() >= restriction.share
        else { return nil }
        let avoided =
            avoidedUpstreams(request, &random, at: now) | ~restriction.alternatives
            | upstreamsWithoutSpareQuota(for: request.mail.provider)
        let choice = choose(
            route: request.route, provider: request.mail.provider,
            excluding: ~alternatives(for: request, to: avoided, at: now),
            isNullSender: request.isNullSender, idle: idle, random: &random, at: now)
        return choice.upstream == nil ? nil : choice
    }

    /// The upstreams that should get this mail only if no other has capacity. An upstream that is recovering from an ejection is
    /// included at random, with a probability that decreases over time.
    private func avoidedUpstreams(_ request: RoutingRequest, _ random: inout SeededRandom, at now: Instant)
        -> UpstreamMask
    {
        var avoided = request.stalledUpstreams | request.pacedUpstreams
        var ejected: UpstreamMask = 0
        for upstream in readyJobCounts.upstreamIDs {
            guard let (share, reason) = monitor.restriction(of: upstream, for: request.mail, at: now) else { continue }
            if reason != .ejected {
                avoided |= UpstreamMask.only(upstream)
            } else if random.fraction() >= share {
                ejected |= UpstreamMask.only(upstream)
            }
        }
        if request.stalledUpstreams != 0 {
            // This mail has no time left to find out whether another upstream still hangs.
            ejected |= UpstreamMask(readyJobCounts.upstreamIDs) {
                monitor.outliers[$0].isUnproven(for: request.mail.outlierScope)
            }
        }
        guard ejected != 0, avoided != 0 else { return avoided | ejected }
        // An ejected upstream may have recovered, so it is a better choice than one that hangs now.
        let hanging =
            request.stalledUpstreams
            | UpstreamMask(readyJobCounts.upstreamIDs) { monitor.congestion[$0].stalledFor != nil }
        let needsEjected = avoided & hanging != 0 && alternatives(for: request, to: avoided | ejected, at: now) == 0
        return needsEjected ? avoided : avoided | ejected
    }

    /// The upstreams, apart from `avoided` and those already tried, that could start the mail soon.
    func alternatives(for request: RoutingRequest, to avoided: UpstreamMask, at now: Instant) -> UpstreamMask {
        let others = usableUpstreams(for: request) & ~(avoided | request.triedUpstreams)
        return UpstreamMask(upstreams.upstreamIDs) {
            others.has(upstream: $0) && hasCapacity($0, for: request.mail.provider, at: now)
        }
    }

    private func usableUpstreams(for request: RoutingRequest) -> UpstreamMask {
        upstreamMask(route: request.route, isNullSender: request.isNullSender) & ~request.incapableUpstreams
            & monitor.usableUpstreams
    }
}
