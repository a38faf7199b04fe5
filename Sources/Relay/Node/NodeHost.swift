internal import Cluster
package import EventLoop
package import Journal
internal import Logging
package import Node
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP
internal import SMTPServer
internal import Submission
internal import Synchronization

/// Runs a `Node` on its loop: feeds it what happens, carries out what it decides, in order.
///
/// Writes are handed to the disk thread once a turn, log lines likewise, and what a turn appended goes to the replicas in one
/// message each. What a carried-out effect causes at once waits until the effects before it are carried out.
// Sendable: confined to the loop; `feed`, through which everything goes, checks it in debug builds.
package final class NodeHost: @unchecked Sendable {
    /// What a node needs around it. All of it is there before `start`.
    struct Surroundings {
        var disk: DiskThread
        var reader: WorkThread
        /// Checks passwords, and answers upstreams that ask for ours.
        var loginWorker: WorkThread
        var log: LogWriter
        var events: EventRing
        var storePath: String
        var eventsPath: String
        /// How long what is under way may take when the node drains.
        var drainTimeout: Duration
        /// The node says that going on would break a promise. Does not return in the product.
        var mustEnd: @Sendable (String) -> Void
    }

    package let loop: Loop
    private var node: Node
    let disk: DiskThread
    let reader: WorkThread
    let loginWorker: WorkThread
    let log: LogWriter
    let events: EventRing
    let mustEnd: @Sendable (String) -> Void
    // Set once, before `start`.
    weak var deliveries: Deliveries?
    weak var server: SMTPServer?
    /// Nil in a cluster of one.
    var peers: Peers?
    /// Nil as long as nothing is ever said after a 250.
    private(set) var feedback: FeedbackDesk?
    /// What became of mail.
    var mail: HistoryFollower?
    var hourly: HourlyLimits?
    /// Nil until cluster version 2 is active.
    var store: StoreHost?
    var eventHost: EventHost?
    let storePath: String
    let eventsPath: String
    let eventSettings = Mutex(EventSettings())
    /// Of applications that send over HTTP.
    let keys = SendingKeys()
    var credentials: ClusterCredentials?
    lazy var questions = PeerQuestions(self)

    private var effects: [NodeEffect] = []
    /// Events that came while effects were being carried out.
    private var queue: [NodeEvent] = []
    private var isRunning = false
    var diskJobs: [DiskThread.Job] = []
    private var logEntries: [LogWriter.Entry] = []

    private var nextTicket: UInt64 = 1
    private var submissions: [UInt64: UnsafeContinuation<SubmissionAnswer, Never>] = [:]
    private var commands: [UInt64: UnsafeContinuation<CommandAnswer, Never>] = [:]
    var recordings: [UInt64: UnsafeContinuation<RecordOutcome, Never>] = [:]
    private var streams: [StreamID: StreamFlow] = [:]
    /// In the order of their last greetings as far as that matters: of one node's disks the last is the one it has now.
    var acquainted: [Acquaintance] = []
    /// How many `Outcast`s others were told of.
    var toldOutcasts = 0
    var draining: Draining
    private var ticks: DeadlineTimer?
    private var counted: (queue: QueueStatus, until: Instant)?
    private(set) var isStopped = false

    init(node: consuming Node, loop: Loop, in surroundings: Surroundings) {
        self.node = node
        self.loop = loop
        disk = surroundings.disk
        reader = surroundings.reader
        loginWorker = surroundings.loginWorker
        log = surroundings.log
        events = surroundings.events
        storePath = surroundings.storePath
        eventsPath = surroundings.eventsPath
        mustEnd = surroundings.mustEnd
        draining = Draining(timeout: surroundings.drainTimeout)
    }

    /// On the loop: claims the journals and opens for mail, as far as disk and peers answer.
    func start() {
        loop.addTurnHook { [weak self] in self?.endTurn() }
        ticks = DeadlineTimer(on: loop) { [weak self] in self?.feed(.tick) }
        openStoreIfActive(isNew: false)
        isRunning = true
        node.start(at: Clock.now(), into: &effects)
        carryOut()
        handleQueue()
        isRunning = false
    }

    /// From now on something is said of mail after its 250.
    func begin(_ desk: FeedbackDesk, _ pipeline: Pipeline) {
        guard feedback == nil else { return }
        feedback = desk
        desk.start(with: self, pipeline)
    }

    /// Nothing that happens reaches the node any more.
    func stop() {
        isStopped = true
        ticks?.cancel()
        draining.cancelTimer(on: loop)
        questions.stop()
        for continuation in recordings.values { continuation.resume(returning: .unanswered) }
        recordings = [:]
        // The process may end before this turn does.
        log.log(all: &logEntries)
    }

    // MARK: Events

    package func feed(_ event: NodeEvent) {
        assert(loop.isCurrent, "the node is touched off its loop")
        guard !isStopped else { return }
        guard !isRunning else { return queue.append(event) }
        isRunning = true
        node.handle(event, at: Clock.now(), into: &effects)
        carryOut()
        handleQueue()
        isRunning = false
    }

    func feed(_ events: [NodeEvent]) {
        for event in events { feed(event) }
    }

    private func handleQueue() {
        if queue.isEmpty { return }
        var next = 0
        while next < queue.count {
            node.handle(queue[next], at: Clock.now(), into: &effects)
            next += 1
            carryOut()
        }
        queue.removeAll(keepingCapacity: true)
    }

    // MARK: Effects

    private func carryOut() {
        for index in effects.indices {
            // Taken out, and something small left in its place: what is read where it stands is copied.
            var effect = NodeEffect.drained
            swap(&effect, &effects[index])
            carryOut(effect)
        }
        effects.removeAll(keepingCapacity: true)
    }

    private func carryOut(_ effect: consuming NodeEffect) {
        switch effect {
        case .cluster(let request): carryOut(request)
        case .versionActive(let versions, let peers): versionActive(versions, with: peers)
        case .suppressions(let request): store?.suppressions.carryOut(request)
        case .readContent(let ticket, let content, let limit): readContent(ticket, content, limit)
        case .answer(let ticket, let answer):
            submissions.removeValue(forKey: ticket.number)?.resume(returning: answer)
        case .streamDurable(let stream, let bytes): streams[stream]?.durable(bytes)
        case .streamLost(let stream): streams[stream]?.lose()
        case .connect(let connection, let upstream, let domain, let source):
            deliveries?.connect(connection, upstream, for: domain, from: source)
        case .transact(let connection, let transaction): deliveries?.transact(connection, transaction)
        case .attemptCommitted(let connection, let transaction):
            deliveries?.attemptCommitted(connection, transaction)
        case .interrupt(let connection, let transaction): deliveries?.interrupt(connection, transaction)
        case .close(let connection): deliveries?.close(connection)
        case .commandAnswer(let ticket, let answer):
            commands.removeValue(forKey: ticket.number)?.resume(returning: answer)
        case .recorded(let ticket, let refused):
            let outcome = refused.map { RecordOutcome.refused($0) } ?? .done
            recordings.removeValue(forKey: ticket.number)?.resume(returning: outcome)
        case .forgotten(let peer): forget(peer)
        case .asked(let peer, let ask): questions.asked(by: peer, ask)
        case .answered(let peer, let answer): questions.answered(by: peer, answer)
        case .note(let note):
            if case .result(let result) = note { feedback?.sent(result) }
            publish(note)
        case .drainSessions: drainSessions()
        case .admitSessions: admitSessions()
        case .drained: drained()
        }
    }

    private func readContent(_ ticket: Ticket, _ content: ContentReference, _ limit: Int) {
        loop.spawnLocal { self.feed(.contentRead(ticket, await self.read(content, limit: limit))) }
    }

    /// Up to `limit` bytes of a message, from its beginning; nil when they can't be read.
    func read(_ content: ContentReference, limit: Int) async -> [UInt8]? {
        await written(content)
        let files = disk.files
        return await reader.run { files.read(content, limit: limit) }
    }

    /// Returns once the journal's file has all of it. A message is committed, and goes out, as soon as a majority of disks has
    /// it: this node's may be the one that is still busy, and its file reads as zeros there.
    func written(_ content: ContentReference) async {
        if content.isInMemory || borrow({ $0.hasStored(content) }) { return }
        await withUnsafeContinuation { continuation in
            diskJobs.append(.whenWritten(content.journal) { continuation.resume() })
        }
    }

    /// Questions go this way: asked of the property itself, each would copy the whole value first.
    @inline(__always)
    func borrow<Result>(_ ask: (inout Node) -> Result) -> Result { ask(&node) }

    // MARK: Turns

    private func endTurn() {
        if !isStopped {
            isRunning = true
            node.endTurn(at: Clock.now(), into: &effects)
            carryOut()
            // What follows from that at once belongs to this turn too.
            while !queue.isEmpty {
                handleQueue()
                node.endTurn(at: Clock.now(), into: &effects)
                carryOut()
            }
            isRunning = false
        }
        if let server, server.isToOpen, credentials?.isCatchingUp != true, admission() == nil { open(server) }
        disk.enqueue(&diskJobs)
        if !logEntries.isEmpty { log.log(all: &logEntries) }
        if !isStopped, let deadline = borrow({ $0.nextDeadline() }) { ticks?.fire(by: deadline) }
    }

    private func open(_ server: SMTPServer) {
        do throws(ListenError) {
            try server.open()
        } catch {
            mustEnd("smtp.listeners: \(error)")
        }
    }

    // MARK: Log and events

    /// A line of the log.
    func note(_ entry: LogWriter.Entry) { logEntries.append(entry) }

    /// A line of the log, and an event for whoever follows them.
    func log(_ event: StaticString, _ level: LogWriter.Level = .info, _ fields: [LogWriter.Field] = []) {
        logEntries.append(.event(event, level, fields, Clock.wall()))
        events.add(event, fields)
    }

    @inline(__always)
    func publish(_ note: Note) {
        logEntries.append(.note(note, Clock.wall()))
        events.add(note)
    }

    func takeTicket() -> Ticket {
        nextTicket += 1
        return Ticket(nextTicket)
    }
}

// MARK: - Requests from sessions, deliveries and operators, on the loop

extension NodeHost {
    package func submit(_ submission: Submission, from client: Connection?) async -> SubmissionAnswer {
        var submission = submission
        let keys = borrow { $0.keysToCheck(atAcceptanceOf: submission) }
        if !keys.isEmpty { submission = submission.replacing(suppressions: await lookUpSuppressions(keys)) }
        guard !isStopped else { return .refused(.shuttingDown) }
        let ticket = takeTicket()
        let id = submission.id
        // Only a fingerprint of the content depends on whether the client received the reply.
        let isWatched = client != nil && submission.fingerprint?.kind == .content
        let answer = await withUnsafeContinuation { continuation in
            submissions[ticket.number] = continuation
            feed(.submitted(ticket, submission))
            if isWatched { client?.whenPeerEnds = { [self] in feed(.submitterGone(id)) } }
        }
        if isWatched { client?.whenPeerEnds = nil }
        if case .streamed(let stream) = submission.content { streams[stream] = nil }
        return answer
    }

    package func beginStream() -> StreamID? {
        guard let stream = node.beginStream(at: Clock.now()) else { return nil }
        streams[stream] = StreamFlow(id: stream, host: self)
        return stream
    }

    package func append(_ piece: [UInt8], to stream: StreamID) async -> Bool {
        await streams[stream]?.send(piece) ?? false
    }

    package func abortStream(_ stream: StreamID) {
        guard streams.removeValue(forKey: stream) != nil else { return }
        feed(.streamAborted(stream))
    }

    func permitsFinalDot(_ transaction: UInt64, at instant: Instant = Clock.instant()) -> Bool {
        borrow { $0.permitsFinalDot(transaction: transaction, at: Now(instant: instant, wall: Clock.wall())) }
    }

    func command(_ command: Command) async -> CommandAnswer {
        guard !isStopped else { return .tryAgain }
        let ticket = takeTicket()
        return await withUnsafeContinuation { continuation in
            commands[ticket.number] = continuation
            feed(.command(ticket, command))
        }
    }

    /// A long queue is not counted anew for each who asks: that would take the loop's time from the mail. Beyond 10,000
    /// messages the numbers are up to a second old for each 100,000.
    func status() async -> NodeStatus {
        if let counted, counted.until > Clock.instant() {
            return borrow { $0.status(at: Clock.now(), queue: counted.queue) }
        }
        var count = QueueCount()
        while !borrow({ $0.count(&count, most: NodeHost.countedPerTurn, at: Clock.now()) }) {
            // Cancelled: whoever asked does not wait for the rest, and nobody else gets this partial count.
            do { try await loop.sleep(until: Clock.instant()) } catch {
                return borrow { $0.status(at: Clock.now(), queue: count.status) }
            }
        }
        let (queue, now) = (count.status, Clock.now())
        if queue.messages > 10_000 { counted = (queue, until: now.instant + .microseconds(10) * queue.messages) }
        return borrow { $0.status(at: now, queue: queue) }
    }

    /// A long queue is looked through in pieces, so that mail and pulses go on meanwhile.
    func list(_ filter: QueueFilter, limit: Int) async -> (messages: [MessageStatus], matched: Int) {
        var walk = QueueWalk(filter, limit: limit)
        while !borrow({ $0.look(&walk, most: NodeHost.placesPerTurn, at: Clock.now()) }) {
            do { try await loop.sleep(until: Clock.instant()) } catch { break }
        }
        return borrow { $0.found(walk, at: Clock.now()) }
    }

    private static let placesPerTurn = 5000
    private static let countedPerTurn = 20_000

}
