internal import Cluster
internal import Primitives

/// A node whose disk has stalled withdraws: it stops delivering and gives up its journals, provided that other nodes can take
/// them. It rejoins when the disk works again (`protocol.md`, 'Slow and stalled disks').
extension Node {
    /// The gossip key for a disk's condition: `stalled`, or a slow disk's wait in milliseconds. Empty or absent otherwise.
    package static let diskConditionGossipKey = "disk-wait"
    package static let diskStalledGossipValue = "stalled"

    mutating func watchDisks() {
        let limit = DiskWatch.stallLimit(lease: configuration.lease)
        let wasStalled = diskWatch.isStalled
        diskWatch.sample(
            isPending: cluster.isWaitingForDisk(), interval: cluster.settings.heartbeatInterval, limit: limit,
            at: now.instant)
        if diskWatch.isStalled != wasStalled { turn.log(wasStalled ? .diskResumed : .diskStalled) }
        if let value = diskStalls.takeGossipUpdate(diskWatch) {
            cluster.publishGossip(Node.diskConditionGossipKey, value)
        }

        var disks = DiskStalls.conditions(
            of: configuration.replica, diskWatch, peers: peers.alive, cluster.gossip, limit: limit)
        disks.suspendsLeaseRenewals = shouldGiveUpJournals(stalled: disks.stalled)
        cluster.adapt(to: disks)
        diskStalls.update(stalled: disks.stalled, at: now.instant)
        if disks.suspendsLeaseRenewals, state == .serving {
            state = .stalled
            stopTakingWork()
            outbound.interruptBeforeDot(&turn)
        } else if !disks.suspendsLeaseRenewals, state == .stalled {
            serveAgain()
        }
    }

    private func shouldGiveUpJournals(stalled: Set<ReplicaID>) -> Bool {
        let isWithdrawn = cluster.settings.disks.suspendsLeaseRenewals
        guard diskWatch.shouldGiveUpJournals(isWithdrawn: isWithdrawn, lease: configuration.lease, at: now.instant)
        else { return false }
        let working = peers.alive.subtracting(stalled)
        return configuration.replicas > 1 && working.count > configuration.replicas / 2
            && !working.allSatisfy(placement(at: now).isLeaving)
    }
}
