package import Primitives

/// What a node knows about slow and stalled disks (`protocol.md`, 'Slow and stalled disks'). It affects timing only,
/// never safety.
package struct DiskConditions: Hashable, Sendable {
    /// Disks that complete no writes, possibly including this node's.
    package var stalled: Set<ReplicaID> = []
    /// How long a write takes on this node's disk, and on the slowest disk that still works. Zero for disks that are
    /// not slow.
    package var ownWriteLatency = Duration.zero
    package var slowestWriteLatency = Duration.zero
    /// If true, this node stops renewing its leases, so that other nodes take over its journals.
    package var suspendsLeaseRenewals = false

    package init() {}

    /// The extra time that a slow replica needs to answer a claim. Storing a promise takes two syncs, and may queue behind the five
    /// syncs that create a journal.
    package var extraGrantTimeout: Duration { slowestWriteLatency * 8 }
}

extension ClusterNode {
    /// Whether a write of frames, a promise or a tombstone is still waiting for the disk. `mutating` avoids copying the replicas.
    package mutating func isWaitingForDisk() -> Bool {
        for journal in journals.keys where journals[journal]?.isWaitingForDisk() == true { return true }
        return !pendingDeletions.isEmpty
    }
}

extension Message {
    /// Whether handling this message queues disk work. A probe counts too, because a claim follows it.
    var needsDisk: Bool {
        switch self {
        case .append, .probe, .claim, .fetch: true
        default: false
        }
    }
}
