import Cluster
import Node
import Primitives

/// Passes a machine's events to its node, and carries out the resulting effects.
extension Simulation {
    func enqueueEvent(_ machine: Machine, _ event: NodeEvent) { machine.inbox.append(event) }

    /// Handles the machine's pending events and their effects, until its inbox is empty.
    func processInbox(_ machine: Machine) {
        guard !machine.inbox.isEmpty, !machine.isPaused else { return }
        var effects: [NodeEffect] = []
        let owner = machine.processNumber
        while violation == nil, !machine.inbox.isEmpty, machine.node != nil, machine.processNumber == owner {
            let event = machine.inbox.removeFirst()
            logTrace("\(machine.name) → \(event.summary)")
            if case .contentRead = event { machine.lastContentRead = scheduler.now }
            if case .cluster(let event) = event { recordReceivedMessage(event, machine) }
            effects.removeAll(keepingCapacity: true)
            machine.node?.handle(event, at: machine.now(scheduler.now), into: &effects)
            totals.nodeEventsHandled += 1
            mixIntoDeterminismHash(UInt64(bitPattern: scheduler.now.nanoseconds) ^ UInt64(machine.index))
            checkOwnershipAndCommits(machine)
            checkJobs(machine)
            perform(effects, machine)
            // End the node's turn at random, so that some turns have one event and others have several.
            if machine.inbox.isEmpty || random.chance(0.5) { endTurn(machine) }
        }
        if machine.node == nil { machine.inbox.removeAll() }
        scheduleTick(machine)
        scheduleDiskRound(machine)
    }

    private func endTurn(_ machine: Machine) {
        var effects: [NodeEffect] = []
        machine.node?.endTurn(at: machine.now(scheduler.now), into: &effects)
        guard !effects.isEmpty else { return }
        checkOwnershipAndCommits(machine)
        checkJobs(machine)
        perform(effects, machine)
    }

    /// Checks a small queue after each event. A large one is checked at intervals, so that the cost per event stays the same.
    private func checkJobs(_ machine: Machine) {
        machine.eventsSinceJobCheck += 1
        let cost = machine.withNode { $0.jobInvariantCost } ?? 0
        guard cost <= 100 || machine.eventsSinceJobCheck >= cost / 10 else { return }
        machine.eventsSinceJobCheck = 0
        if let broken = machine.withNode({ $0.brokenJobInvariant() }) ?? nil { fail("\(machine.name): \(broken)") }
    }

    func perform(_ effects: [NodeEffect], _ machine: Machine) {
        let owner = machine.processNumber
        for effect in effects {
            guard violation == nil, machine.processNumber == owner, machine.node != nil else { return }
            if trace != nil, !effect.isHeartbeat { logTrace("  \(machine.name) ← \(effect.summary)") }
            mixIntoDeterminismHash(effect.fingerprint)
            carryOut(effect, machine)
            if !areFaultsHealed, plan.crashProbabilityPerEffect > 0, effect.allowsCrashInjection,
                random.chance(plan.crashProbabilityPerEffect)
            {
                injectRandomCrash(machine)
            }
        }
    }

    func scheduleTick(_ machine: Machine) {
        guard let deadline = machine.withNode({ $0.nextDeadline() }) ?? nil, !machine.isPaused else { return }
        let due = machine.trueTime(deadline)
        if let next = machine.nextTick, next <= due, next >= scheduler.now { return }
        let late = random.chance(0.5) ? Duration.zero : random.duration(.zero...(.milliseconds(2)))
        let when = max(due, scheduler.now) + late
        machine.nextTick = when
        let owner = machine.processNumber
        scheduler.at(when) { [unowned self] in
            guard machine.processNumber == owner, machine.nextTick == when else { return }
            machine.runWhenUnpaused { [unowned self] in tick(machine) }
        }
    }

    private func tick(_ machine: Machine) {
        machine.nextTick = nil
        if scheduler.now - machine.tickWindowStart > .milliseconds(500) {
            machine.tickWindowStart = scheduler.now
            machine.ticksInWindow = 0
        }
        machine.ticksInWindow += 1
        if machine.ticksInWindow > 1000 { fail("\(machine.name) asks for one tick after another") }
        enqueueEvent(machine, .tick)
    }

    /// Runs `body` after `wait`, unless the machine's process has ended by then. A paused process runs it when it
    /// resumes.
    func scheduleAfter(_ wait: Duration, _ machine: Machine, _ body: @escaping () -> Void) {
        let owner = machine.processNumber
        scheduler.after(wait) {
            guard machine.processNumber == owner, machine.node != nil else { return }
            machine.runWhenUnpaused {
                if machine.processNumber == owner, machine.node != nil { body() }
            }
        }
    }

    // MARK: The disk

    /// Schedules the disk's next round. The disk keeps working while the process is paused, and its events wait.
    func scheduleDiskRound(_ machine: Machine) {
        let disk = machine.disk
        guard machine.node != nil, disk.operationsInProgress == nil, !machine.isDiskRoundScheduled,
            !disk.queue.isEmpty || !disk.operationsAwaitingSpace.isEmpty
        else { return }
        machine.isDiskRoundScheduled = true
        let owner = machine.processNumber
        let wake = random.duration(.zero...(.microseconds(100)))
        scheduler.after(wake) { [unowned self] in
            guard machine.processNumber == owner else { return }
            machine.isDiskRoundScheduled = false
            guard disk.beginRound() else { return }
            let start = max(scheduler.now, machine.stalledUntil ?? scheduler.now)
            scheduler.at(start + randomSyncDuration(machine) + machine.syncDelay) { [unowned self] in
                guard machine.processNumber == owner else { return }
                completeDiskRound(machine)
            }
        }
    }

    private func completeDiskRound(_ machine: Machine) {
        if rollFault(.failedSync, 0.0005) {
            logTrace("\(machine.name): a sync fails: the process ends")
            return killProcess(machine, losing: .unsynced)
        }
        let answers = machine.disk.endRound()
        recordDurableFrames(machine)
        let owner = machine.processNumber
        machine.runWhenUnpaused { [unowned self] in
            guard machine.processNumber == owner else { return }
            for event in answers { enqueueEvent(machine, event) }
        }
        scheduleDiskRound(machine)
    }

    private func randomSyncDuration(_ machine: Machine) -> Duration {
        if rollFault(.slowDisk, 0.02) {
            return random.duration(acrossOrdersOf: .milliseconds(100)...plan.maximumSyncTime)
        }
        return random.duration(acrossOrdersOf: .microseconds(80)...machine.maximumSyncTime)
    }
}
