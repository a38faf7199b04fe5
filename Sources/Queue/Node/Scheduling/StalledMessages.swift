internal import Primitives
internal import Routing
internal import SMTP

/// Messages that are due while no upstream of their route can be used.
///
/// They have no jobs, which would double their memory. When an upstream recovers or fails again, all are checked, in
/// batches over several turns because there may be a million.
struct StalledMessages: Sendable {
    private static let sampleSize = 100

    /// The stalled messages in order of arrival. Some may have been finished or tried since.
    private var messages = Deque<MessageKey>()
    /// The number of messages that wait for each upstream.
    private var countsByUpstream: [Int]
    /// The same counts per journal, without zeros.
    private var countsByJournal: [JournalID: [UpstreamID: Int]] = [:]
    /// The upstreams that have recovered, and those that have failed again, since the current pass began.
    private(set) var recoveredUpstreams: Router.UpstreamMask = 0
    private(set) var failedUpstreams: Router.UpstreamMask = 0
    /// The number of messages that the current pass still has to check.
    private(set) var uncheckedCount = 0

    init(upstreams: Int) { countsByUpstream = Array(repeating: 0, count: upstreams) }

    mutating func addUpstream() { countsByUpstream.append(0) }

    func count(for upstream: UpstreamID) -> Int { countsByUpstream[upstream] }

    /// The time between attempts if each message that waits for the upstream were retried by itself; nil if none waits. It is
    /// estimated from the latest ones.
    func retryInterval(for upstream: UpstreamID, _ queue: borrowing MessageQueue, _ now: Now) -> Duration? {
        guard count(for: upstream) > 0 else { return nil }
        var (sampled, attemptsPerSecond) = (0, 0.0)
        for index in messages.count - min(messages.count, Self.sampleSize)..<messages.count {
            let key = messages[index]
            guard queue.contains(key), queue[key].stalledBy.has(upstream: upstream) else { continue }
            sampled += 1
            let age = now.wall - queue[key].earliestSendTime
            attemptsPerSecond += 1 / UpstreamHealth.usualRetryInterval(atAge: age).inSeconds
        }
        return sampled == 0 ? .zero : .seconds(Double(sampled) / attemptsPerSecond) / count(for: upstream)
    }

    mutating func append(_ key: MessageKey, of queue: inout MessageQueue) {
        messages.append(key)
        queue[key].setInStalledMessages(true)
    }

    private mutating func adjustCounts(_ change: Int, for upstreams: Router.UpstreamMask, in journal: JournalID) {
        var ofJournal = countsByJournal.removeValue(forKey: journal) ?? [:]
        for upstream in countsByUpstream.upstreamIDs where upstreams.has(upstream: upstream) {
            countsByUpstream[upstream] += change
            assert(countsByUpstream[upstream] >= 0)
            let count = ofJournal[upstream, default: 0] + change
            ofJournal[upstream] = count == 0 ? nil : count
        }
        if !ofJournal.isEmpty { countsByJournal[journal] = ofJournal }
    }

    /// The upstreams that each journal's messages wait for.
    var upstreamsByJournal: [JournalID: Router.UpstreamMask] {
        countsByJournal.mapValues { $0.keys.reduce(0) { $0 | Router.UpstreamMask.only($1) } }
    }

    mutating func beginPass(returned: Router.UpstreamMask = 0, failed: Router.UpstreamMask = 0) {
        self.recoveredUpstreams |= returned
        self.failedUpstreams |= failed
        uncheckedCount = messages.count
    }

    /// Removes and returns the next message to check; nil when the pass is complete.
    mutating func next() -> MessageKey? {
        guard uncheckedCount > 0, let key = messages.popFirst() else {
            (recoveredUpstreams, failedUpstreams, uncheckedCount) = (0, 0, 0)
            return nil
        }
        uncheckedCount -= 1
        return key
    }

    /// Stalls a job's recipients until one of these upstreams recovers.
    mutating func stall(_ job: Job, of queue: inout MessageQueue, awaiting upstreams: Router.UpstreamMask) {
        let message = job.message
        adjustCounts(1, for: upstreams & ~queue[message].stalledBy, in: queue[message].journal)
        queue[message].stall(job.recipients, awaiting: upstreams)
        if !queue[message].isInStalledMessages { append(message, of: &queue) }
    }

    /// Makes the message's stalled recipients due again, without counting the try that stalled.
    mutating func endStall(of key: MessageKey, in queue: inout MessageQueue, _ now: Now) {
        guard queue[key].stalledBy != 0 else { return }
        adjustCounts(-1, for: queue[key].stalledBy, in: queue[key].journal)
        queue[key].endStall(at: now.instant)
    }
}

extension Node {
    /// The most messages checked in one turn.
    private static let maximumStalledPerTurn = 1000

    /// Ends a job that has no usable upstream. Its recipients are stalled until one recovers.
    mutating func stall(_ key: JobKey) {
        let job = jobs.job(key)
        let upstreams = router.upstreamMask(route: job.route, isNullSender: queue[job.message].reversePath == nil)
        waits.stalled.stall(job, of: &queue, awaiting: upstreams & ~job.incapableUpstreams)
        endJob(key)
    }

    /// Checks a batch of stalled messages. Those whose upstream has recovered are tried; those whose upstream failed
    /// again may expire or get a delay warning.
    mutating func reviewStalledMessages() {
        guard state == .serving else { return }
        var turns = Node.maximumStalledPerTurn
        while turns > 0, let key = waits.stalled.next() {
            turns -= 1
            guard queue.contains(key) else { continue }
            queue[key].setInStalledMessages(false)
            let upstreams = queue[key].stalledBy
            if upstreams & waits.stalled.recoveredUpstreams != 0 {
                waits.stalled.endStall(of: key, in: &queue, now)
                beginTry(key)
            } else if let failed = (upstreams & waits.stalled.failedUpstreams).firstUpstream,
                waits.lifetimes.mayNeedExpiryOrWarning(queue[key], now)
            {
                expireOrWarnStalled(key, after: failed)
            } else if upstreams != 0 {
                waits.stalled.append(key, of: &queue)
            }
        }
    }

    private mutating func expireOrWarnStalled(_ key: MessageKey, after failed: UpstreamID) {
        let reply = outbound.unreachableReply(failed, router)
        let waiting = queue[key].recipients.indices.filter { queue[key].recipients[$0].state == .stalled }
        waits.stalled.endStall(of: key, in: &queue, now)
        for job in createJobs(of: waiting, key, begun: now.wall) {
            let lifetime = router.lifetime(route: jobs.job(job).route)
            if waits.lifetimes.isExpired(queue[key], route: lifetime, begun: now.wall, clock, now) {
                end(job, as: .expired(reply))
            } else if waits.lifetimes.isWarningDue(queue[key], clock, now) {
                // Only the first job warns, because that sets `isDelayWarningDone` for the whole message.
                end(job, as: .stillWaiting(reply))
            } else {
                stall(job)
            }
        }
    }
}
