package import Primitives

/// Why an upstream gets its current share of a route's mail to one provider (`baton upstreams explain`).
package struct RoutingExplanation: Hashable, Sendable {
    /// The reason why the upstream cannot be chosen now.
    package enum Obstacle: String, Hashable, Sendable {
        case disabled, down
        /// The upstream does not accept the null reverse-path.
        case nullSender = "no null sender"
        case blocked
        /// The upstream is temporarily excluded for such mail, because it failed too often or was too slow (`OutlierDetector`).
        case ejected
        case canariesFail = "canaries fail"
        case budgetSpent = "budget spent"
        case limitUsedUp = "limit used up"
        /// An earlier tier has a usable upstream.
        case standby
    }

    package var upstream: UpstreamID
    /// 0 for the route's primary upstreams, 1 and up for its fallback tiers.
    package var tier: Int
    package var configuredWeight: Double
    /// This and the next three factors range from 0 to 1.
    package var health: Double
    package var reputation: Double
    package var headroom: Double
    package var cost: Double
    /// The effective weight: the product of the configured weight and the factors.
    package var weight: Double
    /// The upstream's share, 0 to 1, of this route's mail to this provider, including its part of `RoutingSettings.exploration`.
    package var share: Double
    package var obstacle: Obstacle?
    /// For a blocked upstream, when the next probe message may be sent.
    package var nextProbe: Instant?
}

extension Router {
    /// Explains the share of each of the route's upstreams, tier by tier, using the same rules as `select`.
    package func explain(_ request: RoutingRequest, at now: Instant) -> [RoutingExplanation] {
        let shares = upstreams.upstreamIDs.map {
            monitor.availability(of: $0, for: request.mail, at: now).trafficFraction
        }
        let ejected = UpstreamMask(upstreams.upstreamIDs) { shares[$0] == 0 }
        var rows = explain(request, avoiding: ejected, at: now)
        // After an ejection, part of the mail still avoids the upstream.
        for (index, share) in zip(shares.upstreamIDs, shares) where share > 0 && share < 1 {
            for (position, other) in explain(request, avoiding: ejected | .only(index), at: now).enumerated() {
                rows[position].share = share * rows[position].share + (1 - share) * other.share
                if rows[position].share > 0 { rows[position].obstacle = nil }
            }
        }
        applyPlacement(to: &rows, request, avoiding: ejected, at: now)
        return rows
    }

    private func applyPlacement(
        to rows: inout [RoutingExplanation], _ request: RoutingRequest, avoiding ejected: UpstreamMask, at now: Instant
    ) {
        for (source, row) in rows.enumerated() where row.share > 0 {
            guard let restriction = monitor.placementRestriction(of: row.upstream, for: request),
                case let avoided = ejected | ~restriction.alternatives,
                alternatives(for: request, to: avoided, at: now) != 0
            else { continue }
            let moved = row.share * (1 - restriction.share)
            rows[source].share -= moved
            if restriction.share == 0 { rows[source].obstacle = .canariesFail }
            for (target, other) in explain(request, avoiding: avoided, at: now).enumerated() where other.share > 0 {
                rows[target].share += moved * other.share
                rows[target].obstacle = nil
            }
        }
    }

    private func explain(_ request: RoutingRequest, avoiding avoided: UpstreamMask, at now: Instant)
        -> [RoutingExplanation]
    {
        let allowed = upstreamMask(route: request.route, isNullSender: request.isNullSender)
        let ejected = alternatives(for: request, to: avoided, at: now) == 0 ? 0 : avoided
        var found: [RoutingExplanation] = []
        var hasChosen = false
        for (number, tier) in table.tiers(of: request.route).enumerated() {
            var rows: [RoutingExplanation] = []
            for index in tier where !(found + rows).contains(where: { $0.upstream == index }) {
                rows.append(
                    explanationRow(
                        index, number, request.mail, isAllowed: allowed.has(upstream: index), at: now))
            }
            for position in rows.indices
            where rows[position].obstacle == nil && ejected.has(upstream: rows[position].upstream) {
                rows[position].obstacle = .ejected
            }
            let candidates = rows.indices.filter { rows[$0].obstacle == nil }
            if hasChosen {
                for position in candidates { rows[position].obstacle = .standby }
            } else if !candidates.isEmpty {
                hasChosen = true
                let weights = candidates.reduce(0) { $0 + rows[$1].weight }
                let configured = candidates.reduce(0) { $0 + weight(rows[$1].upstream) }
                for position in candidates {
                    rows[position].share = share(
                        of: rows[position].upstream, weight: rows[position].weight, weights: weights,
                        configured: configured)
                }
            }
            found += rows
        }
        return found
    }

    private func explanationRow(
        _ index: UpstreamID, _ tier: Int, _ mail: SenderDestinationKey, isAllowed: Bool, at now: Instant
    ) -> RoutingExplanation {
        let factors = factors(of: index, mail.provider, at: now)
        let reason = monitor.availability(of: index, for: mail, at: now).reason
        var row = RoutingExplanation(
            upstream: index, tier: tier, configuredWeight: upstreams[index].weight, health: factors.health,
            reputation: factors.reputation, headroom: factors.headroom, cost: factors.cost, weight: factors.weight,
            share: 0, obstacle: nil, nextProbe: nil)
        if !isAllowed {
            row.obstacle = .nullSender
        } else if reason == .disabled {
            row.obstacle = .disabled
        } else if reason == .down {
            row.obstacle = .down
        } else if reason == .blocked {
            row.obstacle = .blocked
            row.nextProbe = monitor.reputation.trust(upstream: index, provider: mail.provider, at: now).nextProbe
        } else if factors.cost <= 0 {
            row.obstacle = .budgetSpent
        } else if factors.headroom <= 0 {
            row.obstacle = .limitUsedUp
        }
        return row
    }

    /// The upstream that the next message would go to; nil if none would get it.
    ///
    /// - Parameter random: A copy of the generator that the next real choice will use.
    package func predictedUpstream(_ request: RoutingRequest, idle: UpstreamMask, random: SeededRandom, at now: Instant)
        -> UpstreamID?
    {
        // Choosing advances the round robin, so work on a copy.
        var copy = self
        var chance = random
        return copy.select(request, idle: idle, random: &chance, at: now).choice.upstream
    }
}
