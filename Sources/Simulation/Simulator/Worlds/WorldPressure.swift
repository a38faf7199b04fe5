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
    /// from each node and once more, and then on the retry schedule if the block is permanent.
    private func extraAttempts(among own: [WorldServers.Hit], reference: [WorldServers.Hit]) -> Int {
        let deferred = Set(reference.filter { wording(of: $0)?.reply.isPermanent == false }.map(\.step.mailNumber))
        let byMail = Dictionary(grouping: own.filter { !deferred.contains($0.step.mailNumber) }, by: \.step.mailNumber)
        return byMail.map { number, hits in
            guard let number else { return 0 }
            let tries = world.nodeCount + 1 + scheduledRetries(among: hits)
            return min(hits.count, 2 * tries * world.mail[number].recipients.count)
        }.reduce(0, +)
    }

    /// How many retries the schedule has between the first and the last permanent rejection of one message.
    private func scheduledRetries(among hits: [WorldServers.Hit]) -> Int {
        let times = hits.filter { wording(of: $0)?.reply.isPermanent == true }.map(\.step.at)
        guard var time = times.first, let last = times.last else { return 0 }
        let schedule = world.configuration.retry
        var count = 0
        while true {
            time += schedule[min(count, schedule.count - 1)] * 0.9
            if time > last { return count }
            count += 1
        }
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
