import Crashes
import Cluster
import Journal
import Node
import Primitives

/// One simulated machine: its clocks, disk and connections, and the node's process while one runs.
final class Machine {
    /// A connection to another machine. Both ends store the same `connectionNumber` number.
    struct Peer {
        var connectionNumber: UInt64
        var replica: ReplicaID
        /// The active cluster version in the peer's latest `Hello`.
        var version: UInt32
        /// The arrival time of the last message sent, which keeps messages in order unless reordering is enabled.
        var lastArrival = Instant(nanoseconds: 0)
    }

    let index: Int
    let name: String
    /// Local time = `clockStart` + true time · `clockRate`.
    let clockStart: Int64
    let clockRate: Double
    /// The wall clock's offset from true time.
    var wallOffset: Duration
    /// Whether the wall clock has stepped, by any amount, while the current process ran.
    var hasClockStepped = false
    /// When the wall clock last stepped by more than a minute.
    var lastClockStep: Instant?

    var disk: SimulatedDisk
    /// A disk that was removed from the machine with its contents intact, and may be put back.
    var formerDisk: SimulatedDisk?

    /// `unrecordedCrashes` holds the crashes that no majority has recorded yet; `crashCount` counts all crashes.
    var unrecordedCrashes: [Crash] = []
    var crashCount = 0

    var node: Node?
    var configuration: NodeConfiguration
    /// The number of the current process. Actions that were scheduled for an earlier one are dropped.
    var processNumber = 0
    var incarnation: UInt64 = 0
    /// The tickets of the upstream reports (`UpstreamFeedbackReport`) that the node is processing.
    var reportTickets: Set<Ticket> = []
    /// The cluster versions that the installed build can read. A change takes effect at the next start.
    var installedBuildVersions = Simulation.currentBuildVersions
    /// The cluster versions that the running build can read.
    var readableVersions: ClosedRange<UInt32> { configuration.versions.readableVersions }
    /// The range of cluster versions in the process's `Hello`.
    var advertisedVersions = Simulation.currentBuildVersions
    var isDraining = false
    /// An operator has asked for a drain, which begins when the clients have left.
    var isWaitingForClients = false
    /// A machine without power does not even refuse connections.
    var hasPower = true
    /// Whether the process is stopped as by SIGSTOP. Its actions then collect in `deferredActions`.
    private(set) var isPaused = false
    private var deferredActions: [() -> Void] = []

    var peers: [Int: Peer] = [:]
    var inbox: [NodeEvent] = []
    /// When a content read last completed. The node decided to write any frame of that moment before the read began, and so
    /// possibly before a clock step (`checkExpiry`).
    var lastContentRead: Instant?
    var isDiskRoundScheduled = false
    var nextTick: Instant?
    /// The start of the period in which `ticksInWindow` counts ticks, to detect a busy loop.
    var tickWindowStart = Instant(nanoseconds: 0)
    var ticksInWindow = 0
    var eventsSinceJobCheck = 0
    /// The maximum duration of a normal sync.
    var maximumSyncTime = Duration.milliseconds(10)
    /// An extra delay for every sync.
    var syncDelay = Duration.zero
    /// No sync ends before this time.
    var stalledUntil: Instant?
    /// When the store finishes its last request.
    var storeBusyUntil = Instant(nanoseconds: 0)
    /// The messages whose clients wait for admission.
    var pendingAdmissions: [Ticket: ClientMessage] = [:]
    var pendingSubmissions: [Ticket: Client.PendingSubmission] = [:]
    var pendingCommands: [Ticket: Command] = [:]
    var recordTickets: [Ticket: String] = [:]
    var producerTickets: Set<Ticket> = []
    var noteTickets: [Ticket: MessageID] = [:]
    /// The `response` notes that the node has reported to this process.
    var notedResponses: Set<MessageID> = []
    var durableBytesByStream: [StreamID: UInt64] = [:]
    var lateOutcomes: [LateOutcomeKey: LateOutcome] = [:]
    /// The epoch in which this process last began a transaction for each message.
    var lastTransactionEpochs: [MessageID: UInt64] = [:]
    var receivedReleases: Set<JournalEpoch> = []

    init(index: Int, disk: SimulatedDisk, clockStart: Int64, clockRate: Double, configuration: NodeConfiguration) {
        self.index = index
        name = configuration.replica.node
        self.disk = disk
        self.clockStart = clockStart
        self.clockRate = clockRate
        self.configuration = configuration
        wallOffset = .milliseconds(1_790_000_000_000)
    }

    var replica: ReplicaID { ReplicaID(node: name, disk: disk.id) }
    /// Identifies the current process as a journal's owner.
    var ownerIdentity: JournalOracle.Owner { JournalOracle.Owner(node: name, process: processNumber) }
    var isUp: Bool { node != nil }
    /// Whether the process runs and is not paused.
    var isRunningUnpaused: Bool { node != nil && !isPaused }

    /// Queries the node in place, if one runs. Use it in every step instead of `node?.…`, which would copy the whole
    /// node.
    @inline(__always)
    func withNode<Answer>(_ ask: (inout Node) -> Answer) -> Answer? { node?.accessInPlace(ask) }

    /// The readings of the machine's clocks at this true time.
    func now(_ time: Instant) -> Now {
        let local = clockRate == 1 ? time.nanoseconds : Int64(Double(time.nanoseconds) * clockRate)
        return Now(
            instant: Instant(nanoseconds: clockStart + local),
            wall: WallTime(milliseconds: time.nanoseconds / 1_000_000) + wallOffset)
    }

    /// The first true time at which the local clock is not before `instant`.
    func trueTime(_ instant: Instant) -> Instant {
        guard instant < .distantFuture else { return .distantFuture }
        let elapsed = instant.nanoseconds - clockStart
        if clockRate == 1 { return Instant(nanoseconds: elapsed) }
        return Instant(nanoseconds: Int64((Double(elapsed) / clockRate).rounded(.up)) + 1)
    }

    /// Runs `body` now, or when the paused process resumes.
    func runWhenUnpaused(_ body: @escaping () -> Void) {
        if isPaused { deferredActions.append(body) } else { body() }
    }

    func pause() { isPaused = true }

    /// Resumes the process, and runs the actions that waited, in order.
    func resume() {
        isPaused = false
        let bodies = deferredActions
        deferredActions = []
        for body in bodies {
            if isPaused { deferredActions.append(body) } else { body() }
        }
    }

    /// Discards the process and everything in its memory.
    func discardProcessState() {
        node = nil
        isPaused = false
        deferredActions.removeAll()
        inbox.removeAll()
        pendingAdmissions.removeAll()
        pendingSubmissions.removeAll()
        pendingCommands.removeAll()
        recordTickets.removeAll()
        producerTickets.removeAll()
        noteTickets.removeAll()
        notedResponses.removeAll()
        durableBytesByStream.removeAll()
        lateOutcomes.removeAll()
        lastTransactionEpochs.removeAll()
        receivedReleases.removeAll()
        isDiskRoundScheduled = false
        isDraining = false
        nextTick = nil
        hasClockStepped = false
        lastClockStep = nil
    }
}

struct LateOutcomeKey: Hashable {
    var journal: JournalID
    var message: MessageID
    var recipient: UInt32
}

extension Node {
    /// `mutating` makes Swift access the node in place instead of copying it.
    @inline(__always)
    fileprivate mutating func accessInPlace<Answer>(_ ask: (inout Node) -> Answer) -> Answer { ask(&self) }
}
