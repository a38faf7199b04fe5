internal import Cluster
internal import Journal
internal import Primitives
internal import Routing

/// The action to take when a frame is committed.
enum CommitAction: Sendable {
    case opened
    case tookOver
    case accepted(MessageKey, since: Instant, LogEvent.Accepted)
    /// A piece of a stream has become durable.
    case streamPieceDurable(StreamID, bytes: UInt64)
    case attempt(ConnectionID, transaction: UInt64)
    case outcome(MessageKey, OutcomeRecord, DeliveryLogDetails, notice: MessageKey?, PendingCommandAnswer?)
    indirect case command(MessageKey, Command.Verb, CommandRecord, PendingCommandAnswer?)
    indirect case keptMessageCount(MessageKey, Record, PendingCommandAnswer?)
    case cursor(Ticket)
    case note(Ticket)
    case nothing
}

/// A command's ticket, and the answer to give once the command's frame is committed.
struct PendingCommandAnswer: Sendable {
    let ticket: Ticket
    let answer: CommandAnswer
}

/// The details of a delivery that are logged, but not stored in its outcome frame.
struct DeliveryLogDetails: Sendable {
    var queueDuration = Duration.zero
    var transactionDuration = Duration.zero
    /// The mailbox provider of all recipients; nil if it has to be looked up.
    var provider: ProviderID?
    /// True for a late outcome, which the former owner has logged.
    var isLogged = false
}

/// The queue's state for one journal: its messages and, on the owner, this turn's frames and the actions that await
/// commits.
///
/// `ClusterNode` (the "core") keeps the owner's phase and the replicas' progress.
struct HeldJournal: Sendable {
    enum Role: Sendable {
        case replica
        /// This node owns the journal, from the cluster effect `ownershipWon` until `ownershipLost`.
        case owner
        /// A single node's damaged journal. It takes no frames, and its messages are accepted again into another journal. The
        /// damaged journal is removed once that other journal is committed up to `moved`.
        case setAside(moved: SalvageTarget?)
    }

    struct SalvageTarget: Sendable {
        let journal: JournalID
        let end: UInt64
    }

    /// The progress of rebuilding the journal's index from its file.
    struct Scan: Sendable {
        let number: UInt64
        let end: UInt64
        /// The offset up to which frames have been read.
        var scannedOffset: UInt64 = 0
        /// The frames that were replicated during the scan. They are applied after it.
        var framesReplicatedDuringScan: [ScannedFrame] = []
    }

    /// The attempts that the predecessor left open when it released the journal. It may still report their outcomes.
    struct LateOutcomeWait: Sendable {
        let end: Instant
        let recipients: [MessageKey: [Int]]
    }

    let id: JournalID
    /// The index in `RecentAccepts` of the node that opened the journal.
    private(set) var acceptingNodeIndex = 0
    /// The offset up to which the journal's accepts are recorded in `RecentAccepts`.
    private(set) var recordedAcceptsEnd: UInt64 = 0
    /// When this node last released the journal to another owner.
    private(set) var releasedAt: Instant?
    /// Whether this copy has the `retire` frame, which proves that all its accepts were committed.
    private(set) var hasRetireFrame = false
    private(set) var role = Role.replica
    /// The epoch of the frames that this node appends, and the offset of the next one (after `unwritten`).
    private(set) var epoch: UInt64 = 0
    private(set) var end: UInt64 = 0
    /// The offset up to which this node has acted on commits as the owner (Raft's `lastApplied`). It is kept when
    /// ownership ends.
    var appliedOffset: UInt64 = 0
    /// The frames appended in this turn, which are passed to the core in one batch.
    var unwritten: [UInt8] = []
    /// The messages whose accept frames are in `unwritten`.
    var unwrittenAccepts: [MessageKey] = []
    /// Whether `unwritten` contains a frame that the core must interpret too.
    var hasClusterFrames = false
    /// The end offsets of the uncommitted frames, and the action that awaits each.
    var uncommittedFrameEnds = Deque<UInt64>()
    var pendingCommitActions = Deque<CommitAction>()
    var unfinishedMessageCount = 0
    /// The number of finished messages that are kept until their upstream confirms delivery (`KeptMail`).
    var keptMessageCount = 0
    var clientReplyOffsets = ClientReplyOffsets()
    var usage = JournalUsage()
    var events = EventCollection()
    var producer = JournalProducerState()
    private(set) var openStreams = 0
    /// Whether the journal is closed to new mail from clients.
    private(set) var isSealed = false
    /// The journal's messages in order of acceptance. Keys of finished ones are removed lazily.
    var messages: [MessageKey] = []
    var scan: Scan?
    /// Whether this node has completed the takeover and scheduled the journal's messages.
    private(set) var isTakenOver = false
    /// When this node became the owner, and how the previous ownership ended.
    private(set) var ownedSince = Instant(nanoseconds: 0)
    private(set) var predecessor = PreviousOwnerExit.gone
    /// Whether the predecessor was still running at the takeover, even if it has stopped since.
    private(set) var wasHandedOver = false
    private(set) var lateOutcomeWait: LateOutcomeWait?
    /// The name of the node that wrote the journal's last epoch.
    private(set) var lastWriter = ""
    /// The messages whose submissions this node rejected when it lost the journal. They remain in this node's copy, but clients may
    /// have resubmitted them.
    private(set) var refusedSubmissions: Set<MessageID> = []
    /// The previous owner's name, kept until the first delivery after the takeover is logged.
    private(set) var reclaimedFrom: String?

    init(_ id: JournalID) { self.id = id }

    /// The number of messages in the index, which a checkpoint must list.
    var retainedMessageCount: Int { unfinishedMessageCount + keptMessageCount }

    var isOwned: Bool { if case .owner = role { true } else { false } }

    /// Accounts for a frame of `count` bytes that was just added to `unwritten`.
    mutating func countAppendedFrame(_ count: Int) {
        precondition(isOwned, "only an owner appends")
        end += UInt64(count)
        uncommittedFrameEnds.append(end)
    }

    mutating func takeUnwritten() -> Unwritten {
        defer {
            // Keep only a small buffer for a sealed journal: it gets only short frames, and there may be many such journals.
            unwritten.removeAll(keepingCapacity: unwritten.capacity <= (isSealed ? 16 << 10 : 1 << 20))
            unwrittenAccepts = []
            hasClusterFrames = false
        }
        // Return an exact-size copy of the bytes, because they may stay in memory for a long time. The buffer keeps its capacity.
        return Unwritten(
            bytes: unwritten.withUnsafeBytes { Array(copying: $0[...]) }, start: end - UInt64(unwritten.count),
            accepts: unwrittenAccepts, hasClusterFrames: hasClusterFrames
        )
    }

    struct Unwritten {
        let bytes: [UInt8]
        /// The journal offset of the first byte.
        let start: UInt64
        let accepts: [MessageKey]
        let hasClusterFrames: Bool
    }

    // MARK: What frames show

    mutating func setAcceptingNodeIndex(_ index: Int) { acceptingNodeIndex = index }
    mutating func recordAccepts(upTo end: UInt64) { recordedAcceptsEnd = end }
    mutating func recordWriter(_ node: String) { lastWriter = node }
    mutating func seal() { isSealed = true }
    mutating func retire() { hasRetireFrame = true }
    mutating func beginStream() { openStreams += 1 }

    mutating func endStream() {
        assert(openStreams > 0)
        openStreams -= 1
    }

    // MARK: Ownership

    mutating func own(epoch: UInt64, end: UInt64, after predecessor: PreviousOwnerExit, at now: Instant) {
        role = .owner
        self.epoch = epoch
        self.end = end
        appliedOffset = 0
        // Reset an earlier epoch's collection barrier: it does not cover the messages that finished under other owners since.
        events.resetBarrier()
        ownedSince = now
        self.predecessor = predecessor
        wasHandedOver = predecessor != .gone
        lateOutcomeWait = nil
    }

    mutating func completeTakeover() {
        isTakenOver = true
        refusedSubmissions = []
        usage.discardUnreferencedBodies()
    }

    mutating func begin(_ wait: LateOutcomeWait) { lateOutcomeWait = wait }

    /// Returns the wait that this ends.
    mutating func forgetPredecessor() -> LateOutcomeWait? {
        predecessor = .gone
        return lateOutcomeWait.take()
    }

    mutating func awaitFirstDelivery(takenFrom node: String) { reclaimedFrom = node }
    mutating func recordFirstDelivery() { reclaimedFrom = nil }

    /// Discards the frames that never reached the core. They exist on no disk.
    mutating func discardUnwritten() {
        end = takeUnwritten().start
        unwritten = []
    }

    /// Removes the action of the oldest frame whose commit this node will not see.
    mutating func popAbandonedCommitAction() -> (action: CommitAction, frameEnd: UInt64)? {
        guard let end = uncommittedFrameEnds.popFirst(), let action = pendingCommitActions.popFirst() else {
            return nil
        }
        return (action, end)
    }

    mutating func recordRefusal(of message: MessageID) { refusedSubmissions.insert(message) }

    mutating func recordRelease(at now: Instant) { releasedAt = now }

    mutating func disown() {
        role = .replica
        openStreams = 0
        reclaimedFrom = nil
    }

    // MARK: Rebuilding the index

    mutating func forgetMessages() { messages = [] }

    mutating func forgetFrames() {
        isSealed = false
        hasRetireFrame = false
        isTakenOver = false
        usage.resetForRescan()
        events.forgetNotes()
        clientReplyOffsets.resetJournaledOffset()
    }

    mutating func advanceScan(to offset: UInt64) { scan?.scannedOffset = offset }
    mutating func applyAfterScan(_ frame: ScannedFrame) { scan?.framesReplicatedDuringScan.append(frame) }
    mutating func endScan() { scan = nil }

    // MARK: Salvage

    mutating func setAside() {
        isSealed = true
        role = .setAside(moved: nil)
    }

    /// One message has left this damaged journal.
    mutating func recordSalvagedMessage(to target: SalvageTarget) {
        unfinishedMessageCount -= 1
        role = .setAside(moved: target)
    }
}
