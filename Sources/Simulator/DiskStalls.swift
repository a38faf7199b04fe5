import Node
import Primitives

extension Plan {
    /// Uses a separate generator, so that the other draws of a seed do not depend on it.
    static func hasDiskStalls(seed: UInt64) -> Bool {
        var random = SeededRandom(seed: seed ^ 0xd15c_57a1)
        return random.chance(0.25)
    }
}

/// Disks that hang or sync slowly while their process keeps running (`protocol.md`, 'Slow and stalled disks').
extension Simulation {
    /// Affects one disk or, as shared storage would, all of them.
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

    /// Syncs that begin from now on do not end within this time.
    package func stallDisk(_ node: Int, for time: Duration) {
        count(.diskStall)
        say("the disk of \(machines[node].name) stalls for \(time)")
        machines[node].stalledUntil = max(machines[node].stalledUntil ?? scheduler.now, scheduler.now + time)
    }

    package func delaySyncs(_ node: Int, by delay: Duration) {
        say("each sync of \(machines[node].name) takes \(delay) longer")
        machines[node].syncDelay = delay
    }

    /// The disk thread reports nothing meanwhile, not even the free space.
    func isInDelayedSync(_ machine: Machine) -> Bool {
        machine.disk.round != nil
            && (machine.syncDelay > .zero || machine.stalledUntil ?? scheduler.now > scheduler.now)
    }

    /// The operations that wait for a node's disk, and so occupy its memory.
    package func diskBacklog(_ node: Int) -> Int { machines[node].disk.queue.count }

    /// A working disk is never declared stalled, however busy or paused its process is.
    func checkStalled(_ machine: Machine) {
        // A round of reads confirms no write, so a stall can be declared a few rounds after the disk has recovered.
        let wasHanging = machine.stalledUntil.map { scheduler.now - $0 < .seconds(8) } ?? false
        // Unlike the disk thread, a full simulated disk does not repeat its report while writes wait.
        if !wasHanging, machine.syncDelay == .zero, !plan.faults.contains(.diskFull) {
            fail("\(machine.name) declares a working disk stalled")
        }
    }
}
