internal import Primitives

/// Caches the MX hosts of domains, and limits the lookups in progress.
struct HostLookups: Sendable {
    /// Half of the resolver's ports, so that connections can still look up addresses.
    private static let maximumRunning = 512
    private static let maximumCached = 20_000
    private static let cacheLifetimeRange = Duration.seconds(1)...Duration.minutes(5)

    private var cache: [String: (hosts: MailHosts, until: Instant)] = [:]
    private var evictionOrder = Deque<(domain: String, until: Instant)>()
    private var pendingDomains = PriorityQueue<String>()
    private var runningCount = 0

    func hosts(of domain: String, at now: Instant) -> MailHosts? {
        cache[domain].flatMap { now < $0.until ? $0.hosts : nil }
    }

    mutating func request(_ domain: String, for key: FairKey, priority: Int8) {
        _ = pendingDomains.append(domain, for: key, priority: priority)
    }

    /// The next domain to look up. The lookup counts as running until `recordResult`.
    mutating func startNextLookup() -> String? {
        guard runningCount < Self.maximumRunning, let domain = pendingDomains.popFirst() else { return nil }
        runningCount += 1
        return domain
    }

    mutating func recordResult(_ domain: String, _ result: Result<MailHosts, DomainFailure>, at now: Instant) {
        runningCount -= 1
        guard case .success(let hosts) = result else { return }
        let until =
            now + min(max(hosts.timeToLive, Self.cacheLifetimeRange.lowerBound), Self.cacheLifetimeRange.upperBound)
        cache[domain] = (hosts, until)
        evictionOrder.append((domain, until))
        while let oldest = evictionOrder.first, oldest.until <= now || evictionOrder.count > Self.maximumCached {
            _ = evictionOrder.popFirst()
            if cache[oldest.domain]?.until == oldest.until { cache[oldest.domain] = nil }
        }
    }

    mutating func clearCache() { cache = [:] }
}
