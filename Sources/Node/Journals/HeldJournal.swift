internal import Cluster
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// What is waiting for a frame to be committed, and what then follows.
enum Pending: Sendable {
    case opened
    case tookOver
    case accepted(MessageKey, since: Instant, Note.Accepted)
    /// Pieces of a stream are on the disk.
    case piece(StreamID, bytes: UInt64)
    case attempt(ConnectionID, transaction: UInt64)
    case outcome(MessageKey, OutcomeRecord, DeliveryFacts, notice: MessageKey?, Asker?)
    indirect case command(MessageKey, Command.Verb, CommandRecord, Asker?)
    case cursor(Ticket)
    case nothing
}

/// Who waits for a command, and what is answered once its frame is committed.
struct Asker: Sendable {
    let ticket: Ticket
    let answer: CommandAnswer
}

/// What the log says of a delivery and its frame does not.
struct DeliveryFacts: Sendable {
    var queued = Duration.zero
    var transaction = Duration.zero
    /// Of all its recipients; nil: it has to be looked up.
    var provider: ProviderID?
}

/// The queue's side of a journal: its messages and, on the owner, the frames of this turn and what follows their commit.
///
/// The owner's phase and how far each disk has the journal are asked of `ClusterNode`.
struct HeldJournal: Sendable {
    enum Role: Sendable {
        case replica
        /// From the effect `won` to the effect `lost`.
        case owner
        /// Of a node alone: its messages are accepted again elsewhere; it takes no frame. Once `moved` is committed it is out
        /// of use.
        case setAside(moved: MovedTo?)
    }

    struct MovedTo: Sendable {
        let journal: JournalID
        let end: UInt64
    }

    /// The index is being made anew from the file.
    struct Scan: Sendable {
        let number: UInt64
        let end: UInt64
        /// How far the frames that came back reach.
        var reached: UInt64 = 0
        /// What arrived since it began.
        var later: [ScannedFrame] = []
    }

    let id: JournalID
    /// Who opened it, by its number among the accepting nodes (`RecentAccepts`).
    var accepter = 0
    /// Up to where its accepts are noted there.
    var notedUpTo: UInt64 = 0
    /// Its copy here has the `retire` frame, before which every accept was committed.
    var hasRetire = false
    var role = Role.replica
    /// The epoch of the frames that this node appends, and where the next one goes: behind `unwritten`.
    var epoch: UInt64 = 0
    var end: UInt64 = 0
    /// Up to where this node, as the owner, has acted on commits (Raft's `lastApplied`). It outlasts the ownership.
    var applied: UInt64 = 0
    /// The last frames, which the cluster's core does not have yet: it gets those of a turn in one piece.
    var unwritten: [UInt8] = []
    /// Messages whose accepts are among them.
    var accepts: [MessageKey] = []
    /// One of them is of a kind that the core reads, too.
    var hasClusterFrames = false
    /// Where the frames end that are not committed, and what follows each.
    var ends = Deque<UInt64>()
    var pending = Deque<Pending>()
    /// Messages in it that are not finished.
    var unfinished = 0
    var usage = JournalUsage()
    var events = EventCollection()
    var producer = Producer()
    var openStreams = 0
    /// It takes no more mail from clients.
    var isSealed = false
    /// Its messages in the order of their accepts. Some are finished.
    var messages: [MessageKey] = []
    var scan: Scan?
    /// This node took it over and has scheduled its messages.
    var isTakenOver = false
    /// When this node came to own it, and how the owner before it went.
    var wonAt = Instant(nanoseconds: 0)
    var predecessor = Predecessor.gone
    /// By name: who began the last epoch that wrote frames here.
    var lastWriter = ""
    /// Accepts that this node refused when it lost the journal: they stand in its copy, and their clients have sent them again.
    var refused: Set<MessageID> = []
    /// From whom it was taken over, until the first delivery is reported.
    var reclaimedFrom: String?

    init(_ id: JournalID) { self.id = id }

    var isOwned: Bool { if case .owner = role { true } else { false } }

    /// Takes the place of a frame that was just put behind the others.
    mutating func append(_ count: Int) {
        precondition(isOwned, "only an owner appends")
        end += UInt64(count)
        ends.append(end)
    }

    /// They go to the core, or to nobody any more.
    mutating func takeUnwritten() -> Unwritten {
        defer {
            // A sealed journal takes only short frames, and there may be many such journals.
            unwritten.removeAll(keepingCapacity: unwritten.capacity <= (isSealed ? 16 << 10 : 1 << 20))
            accepts = []
            hasClusterFrames = false
        }
        // A copy of the exact size, as it may stay in memory for long; the buffer then need not grow again.
        return Unwritten(
            bytes: unwritten.withUnsafeBytes { Array(copying: $0[...]) }, start: end - UInt64(unwritten.count),
            accepts: accepts, hasClusterFrames: hasClusterFrames
        )
    }

    struct Unwritten {
        let bytes: [UInt8]
        /// In the journal.
        let start: UInt64
        let accepts: [MessageKey]
        let hasClusterFrames: Bool
    }
}
