package import Node
internal import Primitives
package import Routing

/// Where a message would go, and why. One node's view suffices, because all nodes route by shared statistics.
package struct RouteExplanationAnswer: Codable, Hashable, Sendable {
    package struct Upstream: Codable, Hashable, Sendable {
        package var name: String
        /// 0 for the route's primary upstreams; 1 and higher for its fallback tiers.
        package var tier: Int
        /// The configured weight.
        package var configured: Double
        /// The factors that scale the configured weight, each from 0 to 1.
        package var health: Double
        package var reputation: Double
        package var headroom: Double
        package var cost: Double
        /// The configured weight multiplied by the four factors above.
        package var weight: Double
        /// The fraction of such mail that this upstream gets, from 0 to 1.
        package var share: Double
        /// Why this upstream cannot be chosen now; nil if it can.
        package var obstacle: String?
        package var nextProbeSeconds: Double?
        /// With direct delivery, the limits at the recipient's MX site.
        package var siteLimits: SiteLimits?
    }

    package var from: String
    package var to: String
    /// `routes[0]`, `delivery.bounces`, `redirected` or `none`.
    package var route: String
    package var provider: String
    /// The upstream that would get the next such message.
    package var next: String?
    package var upstreams: [Upstream]
    /// If an upstream of the route delivers directly: the MX hosts of the recipient's domain, each with its preference, name,
    /// addresses and TLS requirement; or the reason why there are none.
    package var mailHosts: [String]?
    /// When the route's delivery window next opens; nil while it is open.
    package var opensAt: String?
    /// Describes the `rewrite` entry that applies; nil if none does.
    package var rewrite: String?
    package var node: String
}

extension RouteExplanationAnswer {
    package init(_ found: RouteExplanation, from: String, to: String, rewrite: String?, node: String) {
        let route =
            switch found.matched {
            case .configured(let number): "routes[\(number)]"
            case .bounces: "delivery.bounces"
            case .redirected: "redirected"
            case .none: "none"
            }
        self.init(
            from: from, to: to, route: route, provider: found.provider, next: found.chosenUpstream,
            upstreams: found.upstreams.map { Upstream($0, at: found.now) },
            mailHosts: found.mailHosts.isEmpty ? nil : found.mailHosts, opensAt: found.windowOpensAt?.rfc3339,
            rewrite: rewrite, node: node)
    }
}

extension RouteExplanationAnswer.Upstream {
    init(_ upstream: RouteExplanation.Upstream, at now: Instant) {
        let why = upstream.explanation
        self.init(
            name: upstream.name, tier: why.tier, configured: why.configuredWeight, health: why.health,
            reputation: why.reputation, headroom: why.headroom, cost: why.cost, weight: why.weight, share: why.share,
            obstacle: why.obstacle?.rawValue, nextProbeSeconds: why.nextProbe.map { max(0, ($0 - now).inSeconds) },
            siteLimits: upstream.siteLimits)
    }
}

/// An upstream's trust scores, according to the responding node.
package struct TrustAnswer: Codable, Hashable, Sendable {
    package struct Provider: Codable, Hashable, Sendable {
        package var name: String
        /// 0 to 100.
        package var trust: Int
        /// `open`, `blocked` or `returning`.
        package var state: String
        package var returningPercent: Int?
        package var sinceSeconds: Double?
        /// Counts of delivery results across the cluster. Older results carry less weight.
        package var good: Double
        package var refused: Double
        package var refusedByFeedback: Double
        /// Unweighted counts since the provider began to block the upstream.
        package var refusedInBlock: Int
        package var resultsInBlock: Int
        package var refusedInBlockByFeedback: Int
        package var nextProbeSeconds: Double?
        package var lastReply: String
    }

    package struct Limit: Codable, Hashable, Sendable {
        package var name: String
        package var limit: Double
        package var used: Double
    }

    package var name: String
    package var trust: Int
    /// Whether the upstream sends no feedback after it has accepted mail.
    package var blind: Bool
    package var providers: [Provider]
    package var limits: [Limit]
    package var spentToday: Double
    package var spentThisMonth: Double
    package var node: String
}

extension TrustAnswer {
    package init(_ found: UpstreamTrust, node: String) {
        self.init(
            name: found.name, trust: found.trust, blind: !found.hasFeedback,
            providers: found.providers.map { Provider($0, at: found.now) },
            limits: found.limits.map { Limit(name: $0.name, limit: $0.limit, used: $0.used) },
            spentToday: found.spent.day, spentThisMonth: found.spent.month, node: node)
    }
}

extension TrustAnswer.Provider {
    init(_ provider: UpstreamTrust.Provider, at now: Instant) {
        let trust = provider.trust
        var state = "open"
        var percent: Int?
        switch trust.state {
        case .open: break
        case .blocked: state = "blocked"
        case .returning(let part): (state, percent) = ("returning", part)
        }
        self.init(
            name: provider.name, trust: trust.score, state: state, returningPercent: percent,
            sinceSeconds: trust.since.map { max(0, (now - $0).inSeconds) }, good: trust.decayedSuccessCount,
            refused: trust.decayedRefusalCount,
            refusedByFeedback: trust.refusedByFeedback, refusedInBlock: trust.refusedInBlock,
            resultsInBlock: trust.resultsInBlock, refusedInBlockByFeedback: trust.refusedInBlockByFeedback,
            nextProbeSeconds: trust.nextProbe.map { max(0, ($0 - now).inSeconds) }, lastReply: trust.lastReply)
    }
}
