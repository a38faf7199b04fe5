internal import Primitives

/// Learns from readiness checks which load balancers send clients to a listener, and when they have noticed a drain.
struct LoadBalancerTracker {
    /// Limits memory use, because anyone can send readiness checks to the public tracking listener.
    private static let maximumBalancers = 64
    private static let maximumCheckInterval = Duration.seconds(60)

    private struct Balancer {
        /// The time of the balancer's last successful check or, if `hasSeenNotReady`, of its first failed check.
        var decisiveCheckAt: Instant
        var hasSeenNotReady = false
        /// The time between the balancer's checks; nil until its second check.
        var checkInterval: Duration?

        /// When the balancer is assumed to stop sending clients: 2.5 intervals after `decisiveCheckAt`. Most balancers
        /// react by the third failed check, and a balancer that has skipped two checks is assumed to be gone.
        var inRotationUntil: Instant { decisiveCheckAt + (checkInterval ?? .seconds(1)) * 5 / 2 }
    }

    private var balancers: [String: Balancer] = [:]

    mutating func recordHealthCheck(by address: String, isReady: Bool, at now: Instant) {
        guard var balancer = balancers[address],
            now - balancer.decisiveCheckAt <= LoadBalancerTracker.maximumCheckInterval
        else {
            guard isReady else { return }
            if balancers.count >= LoadBalancerTracker.maximumBalancers {
                balancers = balancers.filter { $1.inRotationUntil > now }
            }
            if balancers.count < LoadBalancerTracker.maximumBalancers {
                balancers[address] = Balancer(decisiveCheckAt: now)
            }
            return
        }
        if balancer.hasSeenNotReady, !isReady { return }
        // Lower the estimate only slowly, because several balancers behind one address would make the interval look too short.
        if !balancer.hasSeenNotReady {
            balancer.checkInterval = max(now - balancer.decisiveCheckAt, (balancer.checkInterval ?? .zero) * 7 / 8)
        }
        (balancer.decisiveCheckAt, balancer.hasSeenNotReady) = (now, !isReady)
        balancers[address] = balancer
    }

    /// Whether a balancer may still consider the listener ready.
    func isInRotation(at now: Instant) -> Bool { balancers.values.contains { $0.inRotationUntil > now } }
}
