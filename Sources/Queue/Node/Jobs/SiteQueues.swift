/// The jobs of an upstream that delivers directly, by MX site.
struct SiteQueues: Sendable {
    struct Position: Hashable, Sendable {
        fileprivate let queue: QueueKey
        fileprivate let handle: PriorityQueue<JobKey>.Handle

        var site: SiteKey { queue.site }
    }

    fileprivate struct QueueKey: Hashable, Sendable {
        let site: SiteKey
        /// These jobs have a separate queue, so that a dead backup host does not hold up the mail that the first host takes.
        let isAtNextHost: Bool

        static func both(of site: SiteKey) -> [QueueKey] {
            [QueueKey(site: site, isAtNextHost: false), QueueKey(site: site, isAtNextHost: true)]
        }
    }

    private var queues: [QueueKey: PriorityQueue<JobKey>] = [:]
    private(set) var jobCount = 0

    func first(at site: SiteKey, isAtNextHost: Bool) -> JobKey? {
        queues[QueueKey(site: site, isAtNextHost: isAtNextHost)]?.first
    }

    subscript(position: Position) -> JobKey? { queues[position.queue]?[position.handle] }

    func hasJobs(at site: SiteKey) -> Bool { QueueKey.both(of: site).contains { queues[$0]?.isEmpty == false } }

    mutating func append(_ key: JobKey, _ job: Job, to site: SiteKey, atHead: Bool) -> Position {
        let queue = QueueKey(site: site, isAtNextHost: job.direct?.usesNextMXHost == true)
        let handle =
            atHead
            ? queues[queue, default: PriorityQueue()].prepend(key, priority: job.priority)
            : queues[queue, default: PriorityQueue()].append(key, for: job.fairKey, priority: job.priority)
        jobCount += 1
        return Position(queue: queue, handle: handle)
    }

    /// Removes the first job of the queue that this position is in. Unlike `remove`, it advances the round robin.
    mutating func popFirst(of position: Position) -> JobKey? {
        guard let key = queues[position.queue]?.popFirst() else { return nil }
        jobCount -= 1
        return key
    }

    mutating func remove(at position: Position) {
        if queues[position.queue]?.remove(position.handle) != nil { jobCount -= 1 }
    }

    mutating func removeAll(at site: SiteKey, where isMeant: (JobKey) -> Bool) -> [JobKey] {
        let removed = QueueKey.both(of: site).flatMap { queues[$0]?.removeAll(where: isMeant) ?? [] }
        jobCount -= removed.count
        return removed
    }

    /// Frees the queues of a site that has no jobs.
    mutating func forget(_ site: SiteKey) {
        assert(!hasJobs(at: site))
        for queue in QueueKey.both(of: site) { queues[queue] = nil }
    }
}
