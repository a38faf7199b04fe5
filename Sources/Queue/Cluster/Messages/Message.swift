package import Journal
package import Primitives

/// The messages between nodes (`protocol.md`, 'Messages').
///
/// A `sentAt` instant is read from the requester's clock and echoed in the reply. It has no meaning on any other node.
package enum Message: Hashable, Sendable {
    case pulse(Heartbeat)
    case pulseReply(HeartbeatReply)
    case append(Append)
    case durable(Durable)
    case mismatch(Mismatch)
    case fenced(Fenced)
    case buried(JournalID)
    case probe(ClaimRequest)
    case claim(ClaimRequest)
    case claimAnswers(ClaimAnswers)
    case fetch(Fetch)
    case fetched(Fetched)
    case release([JournalEpoch])
    case bury(JournalID, [ReplicaID])
    case lateOutcome(LateOutcome)
    /// Fingerprints of the last mail that the disconnected node `by` may have accepted. Its clients may resubmit it to any node.
    case possibleAccepts([MessageFingerprint], by: ReplicaID)
    /// Reports mail whose `accept` frames in this journal are committed, so that the receiver recognises resubmissions.
    case taken(JournalID, [ConfirmedAccept])
    /// Looks up an idempotency key at one of its home nodes, which store it. The answer is `taken` or `unknownKey`.
    case findKey(MessageFingerprint)
    case unknownKey(MessageFingerprint)
    case ask(Ask)
    case answer(Answer)
    /// The version vector of the cluster records on the sender's disk. It accompanies each heartbeat.
    case recordsDigest(RecordsDigest)
    /// Cluster records that the receiver lacks.
    case recordsDelta(RecordsDelta)
    /// An encoded `StoreMessage`.
    case store([UInt8])
    /// The reply to a message that was addressed to another node or disk.
    case notHere
}

package struct JournalEpoch: Hashable, Sendable {
    package var journal: JournalID
    package var epoch: UInt64
    package init(_ journal: JournalID, _ epoch: UInt64) {
        self.journal = journal
        self.epoch = epoch
    }
}

/// The heartbeat, sent eight times per lease. It carries the sender's gossip digest and the promises that it wants renewed.
package struct Heartbeat: Hashable, Sendable {
    package var sentAt: Instant
    package var digest: [GossipDigest]
    package var renewals: [JournalEpoch]
}

package struct HeartbeatReply: Hashable, Sendable {
    package struct LostLease: Hashable, Sendable {
        package var journal: JournalID
        package var epoch: UInt64
        package var promisedEpoch: UInt64
    }

    package var sentAt: Instant
    package var digest: [GossipDigest]
    package var deltas: [GossipDelta]
    package var renewedLeases: [JournalEpoch]
    package var lostLeases: [LostLease]
    /// The journals whose copies the receiver should delete; the sender owns them. This answers renewals with epoch 0, which ask
    /// whether a copy is still needed.
    package var unwantedCopies: [JournalID] = []
    /// Nil if the sender does not watch its disk's progress.
    package var progress: ProgressReport?
}

/// Complete frames of the owner's journal, starting at `previousOffset`. Without frames, it only announces the commit
/// offset.
package struct Append: Hashable, Sendable {
    package static let maximumBytes = 4 << 20

    package var journal: JournalID
    package var epoch: UInt64
    package var lease: Duration
    package var previousOffset: UInt64
    package var previousEpoch: UInt64
    package var committedOffset: UInt64
    /// Where the owner's journal ended when this was sent.
    package var ownerEnd: UInt64
    package var bytes: [UInt8]
}

/// Acknowledges that the replica's copy is synced to its disk up to `end`, and matches the owner's copy that far.
package struct Durable: Hashable, Sendable {
    package var journal: JournalID
    package var epoch: UInt64
    package var end: UInt64
}

/// The replica lacks the frame that precedes the sent ones. The sender should retry from `retryOffset`, where a frame of
/// `epochAtRetryOffset` ends in the replica's copy. That is a frame boundary in the sender's copy only if the epochs match.
package struct Mismatch: Hashable, Sendable {
    package var journal: JournalID
    package var epoch: UInt64
    package var end: UInt64
    package var retryOffset: UInt64
    package var epochAtRetryOffset: UInt64
}

/// Rejects a request of `epoch`, because the replica has promised the epoch `promisedEpoch`.
package struct Fenced: Hashable, Sendable {
    package var journal: JournalID
    package var epoch: UInt64
    package var promisedEpoch: UInt64
}

/// The body of a `Probe` or a `Claim`. It lists all journals that a claimant asks this replica about.
package struct ClaimRequest: Hashable, Sendable {
    package struct Item: Hashable, Sendable {
        package var journal: JournalID
        package var epoch: UInt64
        package var lease: Duration
    }

    package var sentAt: Instant
    package var items: [Item]
}

/// A replica's answers to a `Probe` or a `Claim`, in the order of the request's items.
package struct ClaimAnswers: Hashable, Sendable {
    /// The state of the replica's copy of a journal that it grants, or would grant.
    package struct CopyState: Hashable, Sendable {
        package var journal: JournalID
        package var epoch: UInt64
        package var lastEpoch: UInt64
        package var end: UInt64
        package var isUndamaged: Bool
    }

    package enum Item: Hashable, Sendable {
        case wouldGrant(CopyState)
        case granted(CopyState)
        case refused(JournalID, epoch: UInt64, promised: UInt64, expiresIn: Duration)
        case buried(JournalID)
    }

    package var sentAt: Instant
    package var items: [Item]
}

package struct Fetch: Hashable, Sendable {
    package var journal: JournalID
    package var epoch: UInt64
    package var previousOffset: UInt64
    package var previousEpoch: UInt64
}

/// The reply to `Fetch`: complete frames from `offset` on, and the current state of the sender's copy.
package struct Fetched: Hashable, Sendable {
    package var journal: JournalID
    package var epoch: UInt64
    package var offset: UInt64
    package var lastEpoch: UInt64
    package var end: UInt64
    package var isUndamaged: Bool
    package var bytes: [UInt8]
}

/// A final delivery outcome that a node learned after it had lost ownership of the journal.
package struct LateOutcome: Hashable, Sendable {
    package var journal: JournalID
    /// The epoch in which the delivery sent the final dot of DATA.
    package var epoch: UInt64
    package var message: MessageID
    package var recipient: UInt32
    /// The outcome, encoded as the body of an `outcome` frame.
    package var outcome: [UInt8]
    package init(journal: JournalID, epoch: UInt64, message: MessageID, recipient: UInt32, outcome: [UInt8]) {
        self.journal = journal
        self.epoch = epoch
        self.message = message
        self.recipient = recipient
        self.outcome = outcome
    }
}

/// An accepted message: the fingerprint that identifies resubmissions of it, its id, and the time since it was accepted.
package struct ConfirmedAccept: Hashable, Sendable {
    package var fingerprint: MessageFingerprint
    package var id: MessageID
    package var age: Duration
    package init(fingerprint: MessageFingerprint, id: MessageID, age: Duration) {
        self.fingerprint = fingerprint
        self.id = id
        self.age = age
    }
}

/// A query or command that one node forwards to another (`queue.md`, 'Commands').
package struct Ask: Hashable, Sendable {
    /// The largest payload of a request, and of each part of its `Answer`.
    package static let maximumPartSize = 256 << 10

    package var id: ULID
    /// How long the sender waits for the answer.
    package var timeout: Duration
    package var payload: [UInt8]
    package init(id: ULID, timeout: Duration, payload: [UInt8]) {
        self.id = id
        self.timeout = timeout
        self.payload = payload
    }
}

package struct Answer: Hashable, Sendable {
    package var id: ULID
    package var part: UInt32
    package var hasMore: Bool
    package var payload: [UInt8]
    package init(id: ULID, part: UInt32, hasMore: Bool, payload: [UInt8]) {
        self.id = id
        self.part = part
        self.hasMore = hasMore
        self.payload = payload
    }
}
