internal import Primitives

/// The condition of this node's disk: what start-up found, damage, free space, speed, and the pace of healing.
struct Storage: Sendable {
    var recovery = Recovery()
    var damage = Damage()
    var disk = DiskSpace()
    var watch = DiskWatch()
    var stalls = DiskStalls()
    var healingPace = HealingPace()
    /// With many journals and nothing to copy, healing pauses until this time.
    var nextHealing = Instant(nanoseconds: .min)
    var pastCommits = PastCommits()
    var compactor = Compactor()
}
