package import Primitives

/// What the cluster's core wants done, to be carried out in order.
package enum ClusterEffect: Sendable {
    /// For the shell.
    case request(ClusterRequest)

    // For the node.
    /// This node owns the journal at this epoch: append `open` (when it is empty) or `takeover` now.
    indirect case won(JournalID, epoch: UInt64, isEmpty: Bool, from: Predecessor)
    /// Everything below this offset is committed.
    case committed(JournalID, epoch: UInt64, upTo: UInt64)
    /// It is the owner (or claimant) no more.
    case lost(JournalID, epoch: UInt64, LossReason)
    /// Frames of someone else's journal arrived here: the node follows what they say.
    case replicated(JournalID, offset: UInt64, [UInt8], [FrameSummary])
    /// Frames from this offset on are gone from this copy.
    case unwound(JournalID, to: UInt64)
    /// The journal is retired and its copy given up.
    case retired(JournalID)
    indirect case lateOutcome(LateOutcome)
    /// Every process of this disk up to now is dead.
    case died(ReplicaID)
    indirect case asked(ReplicaID, Ask)
    indirect case answered(ReplicaID, Answer)
}

/// What only a shell can do: speak to peers, write to the disk. It carries these out in order.
package enum ClusterRequest: Sendable {
    /// To this peer, if there is a connection; else it is lost, like anything on a network.
    indirect case send(ReplicaID, Message)

    case disk(DiskRequest)

    // Connections.
    /// Connect to where this peer listens, and tell how that ended (`.knocked`).
    case knock(ReplicaID)
    /// A disk that was not known: keep its name on the disk, journals may be opened with it.
    case met(ReplicaID)

    /// Going on would break a promise: the process must stop, and say this.
    case stop(String)
}

/// How the epoch before a new owner's ended, as its claimant heard.
package enum Predecessor: Hashable, Sendable {
    /// It said so itself (`Release`): its process may still learn outcomes, and will tell them.
    case released(ReplicaID)
    /// Dead, or silent for a lease; or there was none.
    case gone
}

/// Why an owner or claimant stopped.
package enum LossReason: Hashable, Sendable {
    case leaseLapsed
    /// A replica has promised this higher epoch.
    case fenced(by: UInt64)
    case grantedToOther
    case released
    case buried
    case claimFailed
}

/// The time of one event, and what follows from it.
package struct ClusterTurn: Sendable {
    /// Read after the event.
    package let now: Instant
    package let settings: ClusterSettings
    package var effects: [ClusterEffect] = []

    package init(now: Instant, settings: ClusterSettings) {
        self.now = now
        self.settings = settings
    }

    mutating func send(_ message: Message, to peer: ReplicaID) { ask(.send(peer, message)) }

    mutating func ask(_ request: ClusterRequest) { effects.append(.request(request)) }

    mutating func ask(disk request: DiskRequest) { ask(.disk(request)) }
}
