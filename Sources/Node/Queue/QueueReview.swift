internal import Primitives
internal import SMTP

/// A pass over the queue after a change that may concern any message. Each turn of the loop does a part of it.
struct QueueReview: Sendable {
    /// Slots that one turn looks at.
    static let perTurn = 1000

    /// Counts the changes of upstreams, routes and rules. Each job has the generation in which it was made.
    var generation: UInt32 = 0
    /// The generation that began with the last change of upstreams or routes, and with that of each recipient domain's rules.
    var routesChanged: UInt32 = 0
    var rulesChanged: [String: UInt32] = [:]
    /// The slots that are still to be looked at.
    var jobs = 0..<0
    var messages = 0..<0

    var isDone: Bool { jobs.isEmpty && messages.isEmpty }
}

extension Node {
    /// What waits in a lane may have another route or rule now.
    mutating func reviewJobs(_ now: Now, _ effects: inout [NodeEffect]) {
        let places = waits.review.jobs.prefix(QueueReview.perTurn)
        waits.review.jobs.removeFirst(places.count)
        var outdated: [(id: MessageID, job: JobKey)] = []
        queue.jobs.forEach(in: places) { key, job in
            if job.generation < waits.review.routesChanged || hasOtherRule(key) {
                outdated.append((queue[job.message].id, key))
            }
        }
        // As if its try had not begun, oldest message first. What is on its way goes on.
        for (_, job) in outdated.sorted(by: { $0.id < $1.id }) where queue.jobs.contains(job) {
            let key = queue.jobs[job].message
            guard queue[key].pendingCommand == nil, withdrawWhole(job, of: key, now) else { continue }
            beginTry(key, now, &effects)
        }
        if queue.jobs.count == 0 { waits.review.rulesChanged = [:] }
    }

    private func hasOtherRule(_ key: JobKey) -> Bool {
        let (generation, message) = (queue.jobs[key].generation, queue.jobs[key].message)
        return generation != waits.review.generation
            && queue.jobs[key].recipients.contains {
                generation < waits.review.rulesChanged[queue[message].recipients[Int($0)].address.domainKey] ?? 0
            }
    }

    /// Ends a job that was just taken from its lane, if a new rule or an unsubscription may apply to it, or its journal is
    /// paused. False if the job may proceed.
    mutating func takeBackForRule(_ key: JobKey, _ lane: Int, _ now: Now) -> Bool {
        let message = queue.jobs[key].message
        guard hasOtherRule(key) || isPaused(queue[message].journal) || mayHaveUnsubscribed(key),
            queue[message].pendingCommand == nil
        else { return false }
        leaveLine(key, lane)
        returnRecipients(of: key, to: message, now)
        queue.schedule(message)
        return true
    }

    /// The wall clock has stepped, or routes have other hours: what waits for a time of day has another due time.
    mutating func reviewMessages(_ now: Now) {
        let places = waits.review.messages.prefix(QueueReview.perTurn)
        waits.review.messages.removeFirst(places.count)
        var (scheduled, awaitingOpening) = ([MessageKey](), [MessageKey]())
        queue.forEach(in: places) { key, message in
            if message.isScheduled, case .until = message.options.hold { scheduled.append(key) }
            if message.awaitsOpening { awaitingOpening.append(key) }
        }
        for key in scheduled {
            let before = queue[key].nextDue
            queue[key].scheduleStart(now)
            // One that is looked at too early is scheduled again then.
            if let before, let due = queue[key].nextDue, before - due > .seconds(1) { queue.schedule(key) }
        }
        for key in awaitingOpening { queue.endWaitForOpening(of: key, now) }
    }
}
