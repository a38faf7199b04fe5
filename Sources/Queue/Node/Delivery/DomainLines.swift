internal import Primitives

typealias DomainKey = SlabKey

/// The per-domain job queues ("lines") and connection counts of an upstream that delivers directly.
///
/// Each connection serves one recipient domain. The lane decides which job triggers the next new connection, as for any
/// upstream (`Lane.dequeue`). That job stays in its domain's line, and the domain's first free connection takes the
/// next job there, by priority, user and author. A domain without jobs and connections is removed.
struct DomainLines: Sendable {
    struct Line: Sendable {
        let domain: DirectDomain
        var jobs = PriorityQueue<JobKey>()
        var open = 0
        var connecting = 0
        /// The connection limit learned when the domain refused a further connection.
        var limit = Int.max
    }

    private(set) var lines = Slab<Line>()
    private var index: [DirectDomain: DomainKey] = [:]
    private(set) var jobCount = 0

    /// Domains to probe during an outage: those reached most recently, and those that mail waits for.
    private var reached = Deque<DirectDomain>()
    private var wanted = Deque<DirectDomain>()
    private var isWantedNext = false
    private static let maximumProbeDomains = 8
    /// The domains that have failed to respond since the last response from any domain.
    private var silent: Set<String> = []
    /// This many silent domains in a row indicate a local network failure, or a firewall that blocks port 25.
    static let silentDomainsOfOutage = 5

    // MARK: Jobs

    /// Adds a job to its domain's line: at the head if `isFirst`, otherwise behind the same user's jobs.
    mutating func append(
        _ job: JobKey, to domain: DirectDomain, for key: FairKey, priority: Int8, isFirst: Bool
    ) -> (DomainKey, PriorityQueue<JobKey>.Handle) {
        let line = line(of: domain)
        jobCount += 1
        let place =
            isFirst
            ? lines[line].jobs.prepend(job, priority: priority)
            : lines[line].jobs.append(job, for: key, priority: priority)
        return (line, place)
    }

    private mutating func line(of domain: DirectDomain) -> DomainKey {
        if let known = index[domain] { return known }
        let key = lines.insert(Line(domain: domain))
        index[domain] = key
        return key
    }

    mutating func popFirst(of line: DomainKey) -> JobKey? {
        guard lines.contains(line), let job = lines[line].jobs.popFirst() else { return nil }
        jobCount -= 1
        forgetIfUnused(line)
        return job
    }

    /// Returns the line's next job with a new handle. The job stays at the head.
    mutating func renewFirst(of line: DomainKey) -> (JobKey, PriorityQueue<JobKey>.Handle)? {
        lines.contains(line) ? lines[line].jobs.renewFirst() : nil
    }

    mutating func remove(_ handle: PriorityQueue<JobKey>.Handle, of line: DomainKey) {
        guard lines.contains(line), lines[line].jobs.remove(handle) != nil else { return }
        jobCount -= 1
        forgetIfUnused(line)
    }

    func hasJobs(_ line: DomainKey) -> Bool { lines.contains(line) && !lines[line].jobs.isEmpty }

    mutating func removeAll(where isMeant: (JobKey) -> Bool) -> [JobKey] {
        var keys: [DomainKey] = []
        lines.forEach { key, line in if !line.jobs.isEmpty { keys.append(key) } }
        var removed: [JobKey] = []
        for key in keys {
            let count = removed.count
            removed += lines[key].jobs.removeAll(where: isMeant)
            jobCount -= removed.count - count
            forgetIfUnused(key)
        }
        return removed
    }

    func name(_ line: DomainKey) -> DirectDomain? { lines.contains(line) ? lines[line].domain : nil }

    // MARK: Connections

    /// Whether the domain has work for another connection, and fewer than `limit` connections.
    func wantsConnection(_ line: DomainKey, limit: Int) -> Bool {
        guard lines.contains(line) else { return false }
        return lines[line].connecting < lines[line].jobs.count && lines[line].open < min(limit, lines[line].limit)
    }

    mutating func opened(to domain: DirectDomain) -> DomainKey {
        let line = line(of: domain)
        lines[line].open += 1
        lines[line].connecting += 1
        return line
    }

    mutating func connected(_ line: DomainKey) {
        lines[line].connecting -= 1
        silent = []
        DomainLines.remember(lines[line].domain, in: &reached)
    }

    mutating func closed(_ line: DomainKey, wasReady: Bool) {
        lines[line].open -= 1
        if !wasReady {
            lines[line].connecting -= 1
        } else if lines[line].limit < .max {
            lines[line].limit += 1
        }
        forgetIfUnused(line)
    }

    /// Handles a refused connection. If the domain has others open or opening, makes their number its limit and returns true.
    mutating func refusedMore(_ line: DomainKey) -> Bool {
        guard lines.contains(line), lines[line].open > 0 else { return false }
        lines[line].limit = lines[line].open
        return true
    }

    /// Limits the domain to its open connections, without those that are `closing`. Returns false if none would remain.
    mutating func reduceLimit(of domain: DirectDomain, closing: Int) -> Bool {
        guard let line = index[domain], lines[line].open > closing else { return false }
        lines[line].limit = lines[line].open - closing
        return true
    }

    private mutating func forgetIfUnused(_ line: DomainKey) {
        guard lines[line].jobs.isEmpty, lines[line].open == 0, let line = lines.remove(line) else { return }
        index[line.domain] = nil
    }

    // MARK: The network

    /// Notes that a domain's name servers or hosts did not respond. Returns true if enough did so in a row to indicate
    /// an outage.
    mutating func wasSilent(_ domain: DirectDomain) -> Bool {
        silent.insert(domain.name)
        want(domain)
        return silent.count >= DomainLines.silentDomainsOfOutage
    }

    /// Notes that some domain responded, even with a rejection, which proves that the network works.
    mutating func wasHeard() { silent = [] }

    /// Notes that mail waits for this domain, which makes it a candidate for probes.
    mutating func want(_ domain: DirectDomain) { DomainLines.remember(domain, in: &wanted) }

    private static func remember(_ domain: DirectDomain, in domains: inout Deque<DirectDomain>) {
        if domains.count > 0, domains[domains.count - 1] == domain { return }
        domains.removeAll { $0 == domain }
        if domains.count >= maximumProbeDomains { _ = domains.popFirst() }
        domains.append(domain)
    }

    var hasProbeDomains: Bool { !reached.isEmpty || !wanted.isEmpty }

    /// The next domain to probe, alternating between domains that mail waits for and domains that were recently reached.
    mutating func nextProbeDomain() -> DirectDomain? {
        isWantedNext.toggle()
        if isWantedNext || reached.isEmpty, let domain = wanted.popFirst() {
            wanted.append(domain)
            return domain
        }
        guard let domain = reached.popFirst() else { return nil }
        reached.append(domain)
        return domain
    }
}
