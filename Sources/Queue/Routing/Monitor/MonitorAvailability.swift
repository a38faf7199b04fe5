package import Primitives

/// How far an upstream can take some mail now, and why.
package struct Availability: Hashable, Sendable {
    package enum Reason: Hashable, Sendable { case disabled, down, blocked, silent, congested, ejected }

    /// The factors of the upstream's weight, from 0 to 1. With 0 it does not get the mail.
    package var health: Double
    package var reputation: Double
    /// The part of its usual mail, from 0 to 1, that the upstream gets while another has capacity.
    package var trafficFraction = 1.0
    /// Why a factor is 0, or else why `share` is below 1.
    package var reason: Reason?
}

extension UpstreamMonitor {
    /// The lowest health factor of a usable upstream, which must still get some mail so that its recovery is noticed.
    private static let minimumHealthFactor = 0.01

    package func availability(of upstream: UpstreamID, for mail: SenderDestinationKey, at now: Instant) -> Availability
    {
        var result = Availability(
            health: healthFactor(of: upstream, at: now),
            reputation: reputationFactor(of: upstream, mail.provider, at: now))
        if let (share, reason) = restriction(of: upstream, for: mail, at: now) {
            result.trafficFraction = share
            result.reason = reason
        }
        if result.reputation <= 0 { result.reason = .blocked }
        if result.health <= 0 { result.reason = health[upstream].isDisabled ? .disabled : .down }
        return result
    }

    // The parts of `availability`, which the router reads separately, as it needs them.

    func healthFactor(of upstream: UpstreamID, at now: Instant) -> Double {
        // An array subscript would copy the element, and this runs for every upstream and message.
        health.withUnsafeBufferPointer {
            $0[upstream.number].isUsable
                ? max(UpstreamMonitor.minimumHealthFactor, $0[upstream.number].healthFactor(at: now)) : 0
        }
    }

    func reputationFactor(of upstream: UpstreamID, _ provider: ProviderID, at now: Instant) -> Double {
        authoritativeUpstreams.has(upstream: upstream)
            ? 1 : reputation.weightFactor(upstream: upstream, provider: provider, at: now)
    }

    func restriction(of upstream: UpstreamID, for mail: SenderDestinationKey, at now: Instant) -> (
        share: Double, reason: Availability.Reason
    )? {
        if now < congestion[upstream].congestedUntil { return (0, .congested) }
        if upstreamsWithOverdueReports != 0, hasOverdueReports(upstream, for: mail),
            !confirmationWatches[upstream].isProbeDue(at: now)
        {
            return (0, .silent)
        }
        guard !outliers[upstream].ejections.isEmpty else { return nil }
        let share = outliers[upstream].trafficFraction(of: mail.outlierScope, at: now)
        return share < 1 ? (share, .ejected) : nil
    }

    /// The upstreams that are up and enabled.
    package var usableUpstreams: Router.UpstreamMask { Router.UpstreamMask(health.upstreamIDs) { health[$0].isUsable } }

    /// The upstreams that are disabled or removed.
    package var disabledUpstreams: Router.UpstreamMask {
        Router.UpstreamMask(health.upstreamIDs) { health[$0].isDisabledOrRemoved }
    }

    /// Reads in one call the health values that every message needs, and clears an expired hold on new connections. Reading them
    /// separately copies `UpstreamHealth` each time.
    package mutating func connectionAllowance(to upstream: UpstreamID, at now: Instant) -> (
        isUsable: Bool, connections: Int, mayOpen: Bool
    ) {
        let mayOpen = health[upstream].mayOpenConnection(at: now)
        return (health[upstream].isUsable, health[upstream].allowedConnections, mayOpen)
    }
}
