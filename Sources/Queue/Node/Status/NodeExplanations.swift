package import Primitives
package import Routing
internal import SMTP

/// Explains to an operator which upstream a message would use now, and why.
package struct RouteExplanation: Sendable {
    package struct Upstream: Sendable {
        package var name: String
        package var explanation: RoutingExplanation
        /// Nil for a relay host.
        package var siteLimits: SiteLimits?
    }

    package enum RouteMatch: Hashable, Sendable {
        /// A configured route, by its index.
        case configured(Int)
        /// `delivery.bounces.upstreams`.
        case bounces
        /// No route matched, so all upstreams are eligible.
        case none
        /// An operator has redirected the destination (`queue redirect`), which overrides all routes.
        case redirected
    }

    package var matched: RouteMatch
    /// The mailbox provider's name; `other` if the domain has no known provider.
    package var provider: String
    package var upstreams: [Upstream]
    /// The upstream that would get the message; nil if none can take it now.
    package var chosenUpstream: String?
    /// With direct delivery, a line for each of the domain's mail hosts. The caller fills this in.
    package var mailHosts: [String] = []
    /// When the route's delivery window opens; nil if it is open now.
    package var windowOpensAt: WallTime?
    /// The reference time for `upstreams[].why.nextProbe`.
    package var now: Instant
}

/// An upstream's reputation at each provider, and its use of limits and budgets.
package struct UpstreamTrust: Sendable {
    package struct Provider: Sendable {
        package var name: String
        package var trust: ReputationStatus
    }

    package var name: String
    /// The upstream's overall reputation, from 0 to 100.
    package var trust: Int
    /// Whether feedback reports the delivery status of the upstream's mail.
    package var hasFeedback: Bool
    /// The requested provider, or else all providers with notable results, lowest trust first.
    package var providers: [Provider]
    package var limits: [LimitUse]
    package var spent: CostTracker.Spent
    /// The reference time for `providers[].trust.nextProbe` and `.since`.
    package var now: Instant
}

extension Node {
    /// - Parameter mxHost: The first MX host of the recipient's domain, if the caller knows it.
    package mutating func explain(_ subject: RouteMatchInput, mxHost: String? = nil, at now: Now) -> RouteExplanation {
        let recipient = Recipient(subject.recipient, until: now.instant)
        let configured = router.route(for: subject)
        let redirection = router.redirectTarget(of: recipient, now, rules).flatMap {
            router.mayRedirect(from: configured, to: $0, controlledBy: subject.controlProviders)
                ? router.route(by: $0) : nil
        }
        let route = redirection ?? configured
        return RouteExplanation(
            subject, mxHost: mxHost, route: route,
            matched: redirection == nil ? configuration.routeMatch(route, router) : .redirected, router,
            idle: outbound.idleMask, random: random, at: now)
    }

    /// Nil if the upstream or the requested provider is unknown.
    ///
    /// - Parameter provider: A provider's name or one of its domains.
    package func trust(of upstream: String, at provider: String?, _ now: Now) -> UpstreamTrust? {
        UpstreamTrust(of: upstream, at: provider, router, now)
    }

    /// Clears an upstream's bad reputation on all nodes, ends its restraints (`Restraint`), and retries the mail that waits for it. A
    /// nil upstream or provider means all of them.
    mutating func resetTrust(of upstream: String?, at provider: String?) {
        var id: ProviderID?
        if let provider {
            guard let known = router.providers.find(nameOrDomain: provider) else { return }
            id = known
        }
        for index in router.upstreams.upstreamIDs where upstream == nil || router.upstreams[index].name == upstream {
            router.monitor.reset(index, provider: id, at: now.instant)
            waits.gates.open(at: index, for: id, now.instant)
            jobs[sites: index].forgetFailuresAndLookups()
            waits.upstreams.endWaits(for: index, now)
            guard id == nil else { continue }
            jobs.endRestraints(at: index)
            outbound[index].failingAddresses.removeAll()
            resetConfirmations(of: index)
            checks.reset(index)
            egress.forgetRelayDenials(at: index)
            flow.forgetLosses(by: router.upstreams[index].name, at: now.instant)
            router.monitor.probeNow(index, at: now.instant)
            probeIfDue(index)
        }
        for lane in outbound.upstreamIDs {
            jobs.recheckLimits(of: lane, at: now.instant)
            dispatchJobs(lane)
        }
    }
}

extension RouteExplanation {
    init(
        _ subject: RouteMatchInput, mxHost: String?, route: Int, matched: RouteMatch, _ router: Router,
        idle: Router.UpstreamMask,
        random: SeededRandom, at now: Now
    ) {
        // Use a copy, because a lookup caches its result and a query must not change the node.
        var providers = router.providers
        if let mxHost { providers.learn(domain: subject.recipient.domainKey, mxHost: mxHost) }
        let provider = providers.provider(of: subject.recipient.domainKey)
        let mail = SenderDestinationKey(
            senderHash: subject.sender?.senderKey(user: subject.facts.user) ?? 0,
            domainHash: subject.recipient.domainHash,
            provider: provider)
        var request = RoutingRequest(route: route, mail: mail, isNullSender: subject.sender == nil)
        request.senderDomain = subject.sender?.withASCIIDomain.domainKey
        let next = router.predictedUpstream(request, idle: idle, random: random, at: now.instant)
        let upstreams = router.explain(request, at: now.instant).map { why in
            let upstream = router.upstreams[why.upstream]
            let limits = upstream.kind == .mx ? SiteLimits(of: upstream, at: providers.name(provider)) : nil
            return RouteExplanation.Upstream(name: upstream.name, explanation: why, siteLimits: limits)
        }
        self.init(
            matched: matched, provider: providers.name(provider),
            upstreams: upstreams,
            chosenUpstream: next.map { router.upstreams[$0].name },
            windowOpensAt: router.nextWindowOpening(route: route, after: now.wall),
            now: now.instant)
    }
}

extension UpstreamTrust {
    init?(of upstream: String, at provider: String?, _ router: Router, _ now: Now) {
        guard let index = router.upstream(named: upstream) else { return nil }
        var found: [UpstreamTrust.Provider] = []
        if let provider {
            guard let id = router.providers.find(nameOrDomain: provider) else { return nil }
            let trust = router.monitor.reputation.trust(upstream: index, provider: id, at: now.instant)
            found = [UpstreamTrust.Provider(name: router.providers.name(id), trust: trust)]
        } else {
            for (lane, id, trust) in router.monitor.reputation.degradedPairs(at: now.instant) where lane == index {
                found.append(UpstreamTrust.Provider(name: router.providers.name(id), trust: trust))
            }
        }
        self.init(
            name: upstream, trust: router.monitor.reputation.trust(upstream: index, at: now.instant),
            hasFeedback: router.monitor.reputation.hasFeedback(upstream: index, at: now.instant), providers: found,
            limits: router.limits.limitUses(upstream: index, at: now.instant),
            spent: router.cost.spent(upstream: index),
            now: now.instant)
    }
}

extension Providers {
    fileprivate func find(nameOrDomain text: String) -> ProviderID? {
        var providers = self
        let name = text.lowercased()
        if name == providers.name(.other) { return .other }
        let byName = providers.id(named: name)
        // `id(named:)` registers an unknown name in the copy, so check that the original has it.
        if byName != .other, self.name(byName) == name { return byName }
        let byDomain = providers.provider(of: name)
        return byDomain == .other && !name.contains(".") ? nil : byDomain
    }
}
