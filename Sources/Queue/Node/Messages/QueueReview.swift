internal import Primitives

/// A pass over the queue after a change that may affect any message. Each turn of the event loop does part of the pass.
struct QueueReview: Sendable {
    /// The most slots checked in one turn.
    static let slotsPerTurn = 1000

    /// Counts the changes of upstreams, routes and rules. Each job has the generation in which it was made.
    private(set) var generation: UInt32 = 0
    /// The generation in which upstreams or routes last changed. `ruleChangeGenerations` holds the same for each
    /// recipient domain's rules.
    private(set) var routeChangeGeneration: UInt32 = 0
    private var ruleChangeGenerations: [String: UInt32] = [:]
    /// The slots that remain to be checked.
    private var remainingJobSlots = 0..<0
    private var remainingMessageSlots = 0..<0
    /// The job slots that remain to be checked for jobs waiting in a congested lane.
    private var remainingCongestionSlots = 0..<0
    /// The slots of the messages that remain to be scheduled after a wait of the whole queue.
    private var remainingUnscheduledSlots = 0..<0

    var isDone: Bool {
        remainingJobSlots.isEmpty && remainingMessageSlots.isEmpty && remainingCongestionSlots.isEmpty
            && remainingUnscheduledSlots.isEmpty
    }

    var isReroutingCongestedJobs: Bool { !remainingCongestionSlots.isEmpty }

    mutating func recordClockStep(_ queue: borrowing MessageQueue) { remainingMessageSlots = 0..<queue.slotCount }
    mutating func beginReroutingCongestedJobs(_ jobs: borrowing JobTable) {
        remainingCongestionSlots = 0..<jobs.slotCount
    }

    mutating func recordRouteChange(_ queue: borrowing MessageQueue, _ jobs: borrowing JobTable) {
        generation += 1
        routeChangeGeneration = generation
        remainingJobSlots = 0..<jobs.slotCount
        remainingMessageSlots = 0..<queue.slotCount
    }

    mutating func recordRuleChange(for domains: Set<String>, _ jobs: borrowing JobTable) {
        generation += 1
        for domain in domains { ruleChangeGenerations[domain] = generation }
        remainingJobSlots = 0..<jobs.slotCount
    }

    func hasRuleChanged(for domain: String, since generation: UInt32) -> Bool {
        generation < ruleChangeGenerations[domain] ?? 0
    }

    /// Called when no job is left that could predate them.
    mutating func forgetRuleChanges() { ruleChangeGenerations = [:] }

    mutating func takeJobSlots() -> Range<Int> { Self.takeSlots(from: &remainingJobSlots) }
    mutating func takeCongestedSlots() -> Range<Int> { Self.takeSlots(from: &remainingCongestionSlots) }

    private static func takeSlots(from remaining: inout Range<Int>) -> Range<Int> {
        let slots = remaining.prefix(slotsPerTurn)
        remaining.removeFirst(slots.count)
        return slots
    }

    mutating func beginScheduling(_ queue: borrowing MessageQueue) { remainingUnscheduledSlots = 0..<queue.slotCount }

    mutating func continueScheduling(in queue: inout MessageQueue) {
        guard !remainingUnscheduledSlots.isEmpty else { return }
        var keys: [MessageKey] = []
        queue.forEach(in: Self.takeSlots(from: &remainingUnscheduledSlots)) { key, _ in keys.append(key) }
        for key in keys { queue.schedule(key) }
    }

    /// Recomputes the due times that depend on the time of day, after a step of the wall clock or a change of delivery
    /// windows.
    mutating func recomputeDueTimes(in queue: inout MessageQueue, _ clock: ClockState, _ now: Now) {
        let places = Self.takeSlots(from: &remainingMessageSlots)
        var (scheduled, awaitingOpening) = ([MessageKey](), [MessageKey]())
        let wasCorrected = clock.steppedBeforeAgreement
        queue.forEach(in: places) { key, message in
            if message.isScheduled, wasCorrected {
                scheduled.append(key)
            } else if message.isScheduled, case .until = message.options.hold {
                scheduled.append(key)
            }
            if message.awaitsDeliveryWindow { awaitingOpening.append(key) }
        }
        for key in scheduled {
            let before = queue[key].nextDue
            queue[key].scheduleAtSendTime(now)
            // Reschedule only if the message is now due earlier. If it is due later, its old timer fires first and reschedules it.
            if let before, let due = queue[key].nextDue, before - due > .seconds(1) { queue.schedule(key) }
        }
        for key in awaitingOpening { queue.endWaitForDeliveryWindow(of: key, now) }
    }
}

extension Node {
    /// Checks the next batch of jobs, and restarts those whose route or rule may have changed.
    mutating func restartOutdatedJobs() {
        let places = waits.review.takeJobSlots()
        var outdated: [(id: MessageID, job: JobKey)] = []
        jobs.forEach(in: places) { key, job in
            if job.routingGeneration < waits.review.routeChangeGeneration
                || waits.isAffectedByNewRule(key, jobs, queue) || isStopped(key)
            {
                outdated.append((queue[job.message].id, key))
            }
        }
        // Restart their tries, oldest message first. Running transactions continue.
        for (_, job) in outdated.sorted(by: { $0.id < $1.id }) where jobs.contains(job) {
            let key = jobs.message(of: job)
            guard queue[key].pendingCommand == nil, withdrawAndUndoTry(job) else { continue }
            beginTry(key)
        }
        if jobs.count == 0 { waits.review.forgetRuleChanges() }
    }

}
