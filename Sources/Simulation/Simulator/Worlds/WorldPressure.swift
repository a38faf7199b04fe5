import Primitives
import SMTP

/// Compares how hard the two relays press the servers that refuse their logins, or throttle or block them.
extension WorldComparison {
    private static let idleCheckInterval = Duration.minutes(15)

    func checkAttempts(_ totals: inout WorldStatistics) -> [String] {
        let kinds: [(String, (Trouble) -> Bool)] = [
            ("failed logins", \.isRefusedLogin),
            ("throttled or blocked attempts", { $0.throttlesOrBlocks && $0.wording?.namesConnectionLimit == false }),
        ]
        return kinds.compactMap { name, isMeant in
            let own = hits.filter { isMeant(trouble(of: $0)) }
            let reference = plain.servers.hits.filter { isMeant(trouble(of: $0)) }
            totals.count(name, own.count)
            totals.count("\(name) of the plain relay", reference.count)
            // The jitter of the retries decides about some attempts.
            let allowed =
                reference.count + reference.count / 10 + world.troubles.filter(isMeant).map(extraAttempts).reduce(0, +)
                + extraAttempts(among: own, reference: mayRetryEarly ? [] : reference)
            return own.count > allowed ? "\(own.count) \(name), against \(reference.count) of the plain relay" : nil
        }
    }

    /// Whether Baton may retry waiting mail ahead of its schedule: at the end of what looks like an outage, or at another node.
    /// Or whether its retries stay at an address that throttles, because it takes that for the limit of the account.
    private var mayRetryEarly: Bool {
        world.troubles.contains { trouble in
            guard !trouble.isNoise, trouble.pattern != .once, !trouble.isSessionLimit else { return false }
            return trouble.wording?.throttlesOrBlocks != true || trouble.wording?.namesSessionLimit == true
                || world.setup == .twoAddresses && trouble.hosts == .first
                || world.nodeCount > 1 && trouble.wording?.mayConcernOneNode == true
        }
    }

    /// The attempts for mail that the plain relay has bounced, or has sent at another time. Baton may try such mail at both hosts,
    /// from each node and once more.
    private func extraAttempts(among own: [WorldServers.Hit], reference: [WorldServers.Hit]) -> Int {
        let deferred = Set(reference.filter { wording(of: $0)?.reply.isPermanent == false }.map(\.step.mailNumber))
        let counts = Dictionary(grouping: own.compactMap(\.step.mailNumber).filter { !deferred.contains($0) }) { $0 }
        return counts.map { min($1.count, 2 * (world.nodeCount + 1) * world.mail[$0].recipients.count) }.reduce(0, +)
    }

    /// The idle checks, and the attempts that depend on timing.
    private func extraAttempts(at trouble: Trouble) -> Int {
        let length = trouble.period.upperBound - trouble.period.lowerBound
        let idleChecks = trouble.stage.isBeforeMail ? Int(length / Self.idleCheckInterval) : 0
        // Timing decides about the attempts at either end of the trouble, and about those of a burst at a rate limit.
        let timing = trouble.isRateLimit ? 10 : 2
        return (idleChecks + timing) * (trouble.hosts == .all ? 2 : 1) * world.nodeCount
    }
}
