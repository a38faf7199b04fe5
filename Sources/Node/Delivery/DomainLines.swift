internal import Primitives

typealias DomainKey = SlabKey

/// What an upstream that delivers directly has for each recipient domain: the jobs that go there, and how many connections.
///
/// A connection is opened *for* a domain and takes nothing else. Whose turn it is for a new one is the lane's to say, as for any
/// upstream (`Lane.dequeue`); the job whose turn came stays in its domain's line, and whichever connection of the domain is
/// free first takes the next there, by priority, user and author. A domain with neither jobs nor connections is forgotten.
struct DomainLines: Sendable {
    struct Line: Sendable {
        let domain: DirectDomain
        var jobs = PriorityQueue<JobKey>()
        var open = 0
        var connecting = 0
        /// It refused one more while it had so many.
        var limit = Int.max
    }

    private(set) var lines = Slab<Line>()
    private var index: [DirectDomain: DomainKey] = [:]
    /// In all lines.
    private(set) var jobCount = 0

    /// Domains that a probe may try when nobody could be reached: those that were reached last, and those that are waited for.
    private var reached = Deque<DirectDomain>()
    private var wanted = Deque<DirectDomain>()
    private var isWantedNext = false
    private static let maximumLandmarks = 8
    /// Domains that were silent in a row: nothing else has answered in between.
    private var silent: Set<String> = []
    /// So many of them are no coincidence: it is this node's network, or a firewall before port 25.
    static let silentDomainsOfOutage = 5

    // MARK: Jobs

    /// Before all others in its domain's line, or behind what its user has there.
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

    /// It is there until its last job and connection are gone.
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

    /// The next one, which stays the next one, under another handle.
    mutating func renewFirst(of line: DomainKey) -> (JobKey, PriorityQueue<JobKey>.Handle)? {
        lines.contains(line) ? lines[line].jobs.renewFirst() : nil
    }

    mutating func remove(_ handle: PriorityQueue<JobKey>.Handle, of line: DomainKey) {
        guard lines.contains(line), lines[line].jobs.remove(handle) != nil else { return }
        jobCount -= 1
        forgetIfUnused(line)
    }

    func hasJobs(_ line: DomainKey) -> Bool { lines.contains(line) && !lines[line].jobs.isEmpty }

    /// Takes out those that this is true of, domain by domain.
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

    /// Whether a further connection would be of use, with at most `limit` for one domain.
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

    /// A connection was refused: true while others are there or on their way, which then are as many as it wants for now.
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

    /// A domain's name servers or hosts gave no answer at all. True when it is one too many in a row.
    mutating func wasSilent(_ domain: DirectDomain) -> Bool {
        silent.insert(domain.name)
        want(domain)
        return silent.count >= DomainLines.silentDomainsOfOutage
    }

    /// Somebody out there answered, if only with a refusal.
    mutating func wasHeard() { silent = [] }

    /// Somebody waits for it: a probe may try it.
    mutating func want(_ domain: DirectDomain) { DomainLines.remember(domain, in: &wanted) }

    private static func remember(_ domain: DirectDomain, in landmarks: inout Deque<DirectDomain>) {
        if landmarks.count > 0, landmarks[landmarks.count - 1] == domain { return }
        landmarks.removeAll { $0 == domain }
        if landmarks.count >= maximumLandmarks { _ = landmarks.popFirst() }
        landmarks.append(domain)
    }

    var hasLandmarks: Bool { !reached.isEmpty || !wanted.isEmpty }

    /// The next one for a probe: of both kinds in turns.
    mutating func nextLandmark() -> DirectDomain? {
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
