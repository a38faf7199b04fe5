package import Primitives

/// An output of `ClusterNode`. The caller must carry out the effects in order.
package enum ClusterEffect: Sendable {
    /// I/O for the host to perform.
    case request(ClusterRequest)

    // Notifications for `Node`.
    /// This node now owns the journal at this epoch. It must append `open` if the journal is empty, or else `takeover`.
    indirect case ownershipWon(JournalID, epoch: UInt64, isEmpty: Bool, from: PreviousOwnerExit)
    /// Everything below this offset is committed.
    case committed(JournalID, epoch: UInt64, upTo: UInt64)
    /// This node is no longer the journal's owner or claimant.
    case ownershipLost(JournalID, epoch: UInt64, OwnershipLossReason)
    /// Frames from another node were added to the local copy. `Node` updates its message index from them.
    case replicated(JournalID, offset: UInt64, [UInt8], [FrameSummary])
    /// The local copy was truncated at this offset.
    case truncated(JournalID, to: UInt64)
    /// The journal is retired, and a tombstone has replaced the local copy.
    case retired(JournalID)
    indirect case lateOutcome(LateOutcome)
    /// The last known process of this peer, and every earlier one, is proved dead.
    case peerDied(ReplicaID)
    /// This node's disk was reverted: `witness` has seen a later state of it. `Node` must call `recordRevertTime`.
    case ownDiskReverted(witness: ReplicaID)
    indirect case requestReceived(ReplicaID, Ask)
    indirect case answerReceived(ReplicaID, Answer)
}

/// Network and disk I/O that the state machine requests. The host (`NodeHost` or the simulator) performs the requests in order.
package enum ClusterRequest: Sendable {
    /// Sends a message to a peer. Without a connection, the message is lost.
    indirect case send(ReplicaID, Message)

    case disk(DiskRequest)

    /// Makes a test connection to the peer's listener, to see whether its process is dead. Answered by `.portProbed`.
    case probePort(ReplicaID)
    /// A peer's disk was seen for the first time. The host persists the disk's id, so that new journals can use it as a replica.
    case rememberPeerDisk(ReplicaID)

    /// Continuing would violate an invariant. The process must exit with this message.
    case exitProcess(String)
}

/// How the previous owner's epoch ended, as far as the new owner knows.
package enum PreviousOwnerExit: Hashable, Sendable {
    /// The previous owner sent `Release`. Its process may still learn outcomes, and sends them as `LateOutcome`.
    case released(ReplicaID)
    /// The previous owner died or let its lease expire, or there was none.
    case gone
}

/// Why an owner or claimant stopped.
package enum OwnershipLossReason: Hashable, Sendable {
    case leaseLapsed
    /// A replica has promised this higher epoch.
    case fenced(by: UInt64)
    case grantedToOther
    case released
    case buried
    case claimFailed
}

/// The context in which one event is handled: its time, the settings, and the effects produced so far.
package struct ClusterEventContext: Sendable {
    /// The clock, read after the event occurred.
    package let now: Instant
    package let settings: ClusterSettings
    package var effects: [ClusterEffect] = []
    /// Journals in which this disk has just voted with a copy that no owner has confirmed since this process started.
    var journalsWithUncheckedVotes: [JournalID] = []

    mutating func send(_ message: Message, to peer: ReplicaID) { addRequest(.send(peer, message)) }

    mutating func addRequest(_ request: ClusterRequest) { effects.append(.request(request)) }

    mutating func addRequest(disk request: DiskRequest) { addRequest(.disk(request)) }
}
