import Primitives

extension Plan {
    /// Whether this seed injects disk stalls. A separate generator leaves the seed's other random choices unchanged.
    static func hasDiskStalls(seed: UInt64) -> Bool {
        var random = SeededRandom(seed: seed ^ 0xd15c_57a1)
        return random.chance(0.25)
    }
}

/// Disks that hang or sync slowly while their process keeps running (`protocol.md`, 'Slow and stalled disks').
extension Simulation {
    /// Stalls or slows one disk or, as shared storage would, all of them.
    func delaySomeDisks() {
        let nodes = random.chance(0.25) ? Array(machines.indices) : [random.number(0...machines.count - 1)]
        if random.chance(0.7) {
            let time = random.duration(.seconds(2)...(.seconds(30)))
            for node in nodes { stallDisk(node, for: time) }
        } else {
            let delay = random.pick([Duration.zero, .milliseconds(700), .seconds(2)])
            for node in nodes { delaySyncs(node, by: delay) }
        }
    }

    /// Keeps the node's new syncs from completing until `time` has passed.
    package func stallDisk(_ node: Int, for time: Duration) {
        countFault(.diskStall)
        logTrace("the disk of \(machines[node].name) stalls for \(time)")
        machines[node].stalledUntil = max(machines[node].stalledUntil ?? scheduler.now, scheduler.now + time)
    }

    package func delaySyncs(_ node: Int, by delay: Duration) {
        logTrace("each sync of \(machines[node].name) takes \(delay) longer")
        machines[node].syncDelay = delay
    }

    /// Whether the disk is in a stalled or slowed sync. The disk thread then reports nothing, not even the free space.
    func isInDelayedSync(_ machine: Machine) -> Bool {
        machine.disk.operationsInProgress != nil
            && (machine.syncDelay > .zero || machine.stalledUntil ?? scheduler.now > scheduler.now)
    }

    /// The number of operations that wait for a node's disk, and so occupy its memory.
    package func diskBacklog(_ node: Int) -> Int { machines[node].disk.queue.count }

    /// Checks a node's report of a stalled disk. A working disk must never be reported, however busy or paused the process is.
    func checkDiskStallReport(_ machine: Machine) {
        // Allow a report soon after a stall has ended: only a completed write shows that the disk works, and reads may come first.
        let wasHanging = machine.stalledUntil.map { scheduler.now - $0 < .seconds(8) } ?? false
        // Exempt plans with full disks. Unlike the real disk thread, the simulated one goes silent while writes wait for space.
        if !wasHanging, machine.syncDelay == .zero, !plan.faults.contains(.diskFull) {
            fail("\(machine.name) declares a working disk stalled")
        }
    }
}
