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

/// A journal that this node holds: as its owner, with what follows its frames in order, or as one of its replicas, which
/// only keeps the index of what is unfinished.
struct HeldJournal: Sendable {
    /// What this node is to it. Whose promise binds whom stands in the cluster's core.
    enum Role: Sendable {
        case replica
        /// `open` or `takeover` is appended and not committed.
        case takingOver
        case active
        /// `retire` is appended: nothing may follow.
        case retiring
        /// Of a node alone: its messages are accepted again elsewhere; it takes no frame. Once `moved` is committed it is out
        /// of use.
        case setAside(moved: MovedTo?)
    }

    /// It was found at start-up with messages in it, and is not this node's yet.
    var awaitsTakeover: Bool {
        guard !messages.isEmpty else { return false }
        switch role {
        case .replica, .takingOver: return true
        case .active, .retiring, .setAside: return false
        }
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
    /// This node's own epoch of it, while it is the owner.
    var epoch: UInt64 = 0
    /// Where the next frame goes, while it is the owner.
    var end: UInt64 = 0
    var committed: UInt64 = 0
    /// How far this node's own disk has it, while it is the owner: others may have committed more.
    var stored: UInt64 = 0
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
    var openStreams = 0
    /// No accept goes here any more.
    var isSealed = false
    /// Its messages in the order of their accepts. Some are finished.
    var messages: [MessageKey] = []
    var scan: Scan?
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

    var isOwned: Bool {
        switch role {
        case .takingOver, .active, .retiring: true
        case .replica, .setAside: false
        }
    }

    /// Every accept that is in it was committed.
    var isWhollyCommitted: Bool {
        if case .retiring = role { true } else { hasRetire }
    }

    var isActive: Bool {
        if case .active = role { true } else { false }
    }

    /// Takes the place of a frame that was just put behind the others.
    mutating func append(_ count: Int) {
        switch role {
        case .takingOver, .active: break
        case .replica, .retiring, .setAside: preconditionFailure("only an owner appends, and nothing after `retire`")
        }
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
