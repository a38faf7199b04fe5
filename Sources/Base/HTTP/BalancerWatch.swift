internal import Primitives

/// Learns from readiness checks which load balancers send clients to a listener, and when they have noticed a drain.
struct BalancerWatch {
    /// Limits memory use, because anyone can send readiness checks to the public tracking listener.
    private static let maximumBalancers = 64
    private static let maximumCheckInterval = Duration.seconds(60)

    private struct Balancer {
        /// The time of the balancer's last successful check or, if `hasFailed`, of its first failed check.
        var since: Instant
        var hasFailed = false
        /// The time between the balancer's checks; nil until its second check.
        var interval: Duration?

        /// When the balancer is assumed to stop sending clients: 2.5 intervals after `since`. Most balancers react by the third
        /// failed check, and a balancer that has skipped two checks is assumed to be gone.
        var inRotationUntil: Instant { since + (interval ?? .seconds(1)) * 5 / 2 }
    }

    private var balancers: [String: Balancer] = [:]

    mutating func recordHealthCheck(by address: String, isReady: Bool, at now: Instant) {
        guard var balancer = balancers[address], now - balancer.since <= BalancerWatch.maximumCheckInterval else {
            guard isReady else { return }
            if balancers.count >= BalancerWatch.maximumBalancers {
                balancers = balancers.filter { $1.inRotationUntil > now }
            }
            if balancers.count < BalancerWatch.maximumBalancers { balancers[address] = Balancer(since: now) }
            return
        }
        if balancer.hasFailed, !isReady { return }
        // Lower the estimate only slowly, because several balancers behind one address would make the interval look too short.
        if !balancer.hasFailed { balancer.interval = max(now - balancer.since, (balancer.interval ?? .zero) * 7 / 8) }
        (balancer.since, balancer.hasFailed) = (now, !isReady)
        balancers[address] = balancer
    }

    /// Whether a balancer may still consider the listener ready.
    func isInRotation(at now: Instant) -> Bool { balancers.values.contains { $0.inRotationUntil > now } }
}
