/// The condition of this node's disk: what start-up found, damage, free space, and the pace of healing.
struct Storage: Sendable {
    var recovery = Recovery()
    var damage = Damage()
    var disk = DiskSpace()
    var healingPace = HealingPace()
}
