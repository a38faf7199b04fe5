package import Primitives

/// An input of `ClusterNode.handle`. The caller reads the clock after the event has occurred.
package enum ClusterEvent: Sendable {
    // Network events. A peer is a (node, disk id) pair; the transport never substitutes another disk of that node.
    /// A peer has connected, and `HelloValidator` accepted its `Hello`.
    case peerConnected(ReplicaID, incarnation: UInt64)
    case disconnected(ReplicaID, PeerDeathDetector.DisconnectReason)
    case portProbed(ReplicaID, PeerDeathDetector.PortProbeResult)
    /// A message arrived from the peer process whose `Hello` carried this incarnation.
    case received(Message, from: ReplicaID, incarnation: UInt64)
    /// A peer's `Hello` shows that a higher cluster version is active there than on this node (`VersionGate`).
    case versionActive(UInt32)

    // Disk completions.
    case stored(JournalID, through: DiskWriteSequence)
    case progressStored
    case read(ReadRequest, [UInt8])

    // Commands from `Node`.
    /// Opens a new journal with these replicas, which include this node.
    case open(JournalID, [ReplicaID])
    /// Appends complete frames of the current epoch to a journal that this node owns. Set `hasClusterFrames` if they
    /// include the epoch's first frame, or one that `Cluster` interprets (`open`, `replicas`, `retire`).
    case append(JournalID, [UInt8], hasClusterFrames: Bool)
    /// Ends the turn: sends the frames appended during it to the replicas.
    case flush
    /// Starts copying an owned journal to a node that is to become a replica. Nil stops the copying.
    case setJoiningReplica(JournalID, ReplicaID?)
    /// Sets the rate, in bytes per second, at which journals are copied to joining replicas.
    case setHealRate(UInt64)
    /// Sets the lease duration of future claims, and whether a proved process death ends a promise at once.
    case configureFailover(lease: Duration, isFast: Bool)
    /// Declares these disks of a journal permanently lost. The remaining copies continue, however few they are.
    case abandonDisks(JournalID, Set<ReplicaID>)
    /// Gives up ownership of the journal and sends `Release` to its replicas.
    case release(JournalID)
    /// Sends the replicas a final outcome that this node learned after it lost the journal.
    case broadcastLateOutcome(LateOutcome)
    /// Enables or disables claims. A node does not claim while it is stopping or its disk is failing.
    case setClaimsEnabled(Bool)

    case tick
}
