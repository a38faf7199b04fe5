internal import Primitives

/// The `Release` messages that a replica has received from processes that may still be running. After a takeover, the node must
/// wait for the late outcomes of an owner that released the journal.
struct ReceivedReleases: Sendable {
    private typealias Release = (epoch: UInt64, owner: ReplicaID)

    private var promised: Release?
    /// The release of an epoch that this node never promised, because it was down.
    private var unpromised: Release?
    /// The release of the epoch of the copy's last frame. It outlasts the releases of later claimants that gave up.
    private var lastWriter: Release?

    /// The last epoch that this node had promised and whose owner released it.
    var lastPromisedEpoch: UInt64? { promised?.epoch }

    /// The node that released this epoch.
    func owner(of epoch: UInt64) -> ReplicaID? {
        [promised, unpromised, lastWriter].compactMap(\.self).first { $0.epoch == epoch }?.owner
    }

    mutating func record(_ epoch: UInt64, by sender: ReplicaID, wasPromised: Bool, lastWrittenEpoch: UInt64) {
        lastWriter = owner(of: lastWrittenEpoch).map { (lastWrittenEpoch, $0) }
        if wasPromised {
            promised = (epoch, sender)
        } else {
            unpromised = (epoch, sender)
        }
    }

    /// Forgets the releases of a node whose process is dead, and so can send no late outcomes.
    mutating func forget(_ node: ReplicaID) {
        if promised?.owner == node { promised = nil }
        if unpromised?.owner == node { unpromised = nil }
        if lastWriter?.owner == node { lastWriter = nil }
    }
}
