package import Cluster
package import Primitives

/// Internal state that the simulator reads to check its invariants. No decision of the node depends on these queries.
extension Node {
    /// Describes an invariant of jobs and lanes that does not hold; nil if all do.
    package func brokenJobInvariant() -> String? { jobs.brokenInvariant(queue, outbound, router.limits) }

    /// The number of slots that `brokenJobInvariant` visits.
    package var jobInvariantCost: Int { jobs.slotCount + queue.slotCount }

    /// Visits each journal that this node owns or is taking over.
    package func forEachOwnedJournal(_ body: (JournalID, [ReplicaID], _ epoch: UInt64) -> Void) {
        cluster.journals.forEachOwned(body)
    }

    /// Visits each journal that this process has owned, with its last epoch as the owner and the commit offset it
    /// reached.
    package func forEachCommitOffset(_ body: (JournalID, _ epoch: UInt64, _ end: UInt64) -> Void) {
        journals.forEachCommitted(body)
    }

    package func owner(of id: JournalID) -> JournalOwner? { cluster.journals[id]?.owner }

    /// Every journal of which this node keeps a copy or a promise.
    package var heldJournals: [JournalID] { cluster.journals.keys }

    package func holdsLease(_ id: JournalID, at now: Now) -> Bool {
        cluster.holdsLease(id, for: .zero, at: now.instant)
    }

    /// Whether this node's copy ends with a `retire` frame, or once did.
    package func holdsRetiredCopy(_ id: JournalID) -> Bool { cluster.journals[id]?.copy.retireFrameEnd != nil }
}
