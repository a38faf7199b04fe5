internal import Primitives

/// The owner's replication state: each replica's progress, and the frames not yet sent.
///
/// New frames are sent from memory, in one message per replica and turn. A lagging replica is sent chunks of the file,
/// from the offset where its copy matches. That offset is found by going back one epoch for each `Mismatch`.
struct OwnerReplicationState: Sendable {
    /// The most unacknowledged bytes per replica. A replica that falls further behind is sent chunks of the file, paced by its
    /// acknowledgements.
    static let maximumUnacknowledgedBytes: UInt64 = 8 << 20

    struct ReplicaProgress: Sendable {
        /// The offset to resend from after a timeout: the last acknowledged one, or the last guess at where the copies
        /// match.
        var resendOffset: UInt64
        var nextSendOffset: UInt64
        /// When the replica last answered, or the resend timer last fired.
        var lastActivityAt: Instant
        var isReadingCatchUpChunk = false
        /// The commit offset that the replica was last told.
        var announcedCommit: UInt64 = 0
        /// The replica has restarted, and has not yet reported what its copy holds.
        var isCopyStateUnknown = false
    }

    var owner: JournalOwner
    var peers: [ReplicaID: ReplicaProgress] = [:]
    /// Frames appended in this turn, from `unsentOffset` to the journal's end.
    var unsentFrames: [UInt8] = []
    var unsentOffset: UInt64
    var unsentPreviousEpoch: UInt64
    /// Rate limiting: the joining node is sent no further chunk before this time.
    var joinThrottledUntil = Instant(nanoseconds: .min)

    init(owner: JournalOwner, lastEpoch: UInt64, at now: Instant) {
        self.owner = owner
        unsentOffset = owner.end
        unsentPreviousEpoch = lastEpoch
        for replica in owner.replicas where replica != owner.me {
            peers[replica] = ReplicaProgress(resendOffset: owner.end, nextSendOffset: owner.end, lastActivityAt: now)
        }
    }

    /// Applies a new replica set, and stops sending to the removed members.
    mutating func change(to set: [ReplicaID]) {
        owner.change(to: set)
        peers = peers.filter { set.contains($0.key) || $0.key == owner.joining?.replica }
    }

    /// Whether the peer is joining and must wait for its next chunk. The rate limit keeps disk and network capacity free for new
    /// mail.
    func isJoinThrottled(_ replica: ReplicaID, at now: Instant) -> Bool {
        replica == owner.joining?.replica && now < joinThrottledUntil
    }
}
