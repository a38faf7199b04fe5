package import Crashes
internal import Cluster
internal import DataDirectory
package import EventLoop
internal import FeedbackRecording
internal import HistoryRecording
package import Journal
internal import Logging
package import Node
internal import Platform
internal import Primitives
package import SMTP
internal import SMTPServer
internal import Store
internal import Submission
internal import Synchronization

/// Runs a `Node` on its event loop: feeds it events, and executes its effects in order.
///
/// Disk writes and log lines are passed to their threads once per loop turn, and each replica gets a turn's appends in one message.
/// If an effect synchronously causes an event, the event is queued until the pending effects have run.
// Sendable: confined to the loop, which `feed` asserts in debug builds.
package final class NodeHost: @unchecked Sendable {
    struct Dependencies {
        var disk: DiskThread
        var readerThread: WorkThread
        /// Checks clients' passwords, and computes responses to upstreams' login challenges.
        var loginWorker: WorkThread
        var log: LogWriter
        var eventRing: EventRing
        var quarantine: QuarantinedItems
        var historyFollower: HistoryFollower
        var dataPath: String
        var drainTimeout: Duration
        /// Ends the process when continuing would violate a protocol guarantee given to peers. Returns only in tests.
        var terminateProcess: @Sendable (String) -> Void
    }

    package let loop: Loop
    private var node: Node
    let disk: DiskThread
    let readerThread: WorkThread
    let loginWorker: WorkThread
    let log: LogWriter
    let eventRing: EventRing
    package let quarantine: QuarantinedItems
    let terminateProcess: @Sendable (String) -> Void
    // Set once, before `start`.
    weak var deliveries: Deliveries?
    weak var smtpServer: SMTPServer?
    /// Nil on a single node.
    var peers: Peers?
    /// Nil until the configuration enables feedback from upstreams.
    private(set) var feedbackRecorder: FeedbackRecorder?
    let historyFollower: HistoryFollower
    var hourlyLimits: HourlyLimits?
    private(set) lazy var storeHost = StoreHost(self)
    private(set) lazy var eventHost = EventHost(self, erasures: historyFollower.erasures)
    private(set) lazy var expiringStores = ExpiringStores(self)
    let notedResponses = NotedResponseHost()
    let dataPath: String
    let eventSettings = Mutex(EventSettings())
    /// The API keys of applications that send over HTTP.
    let sendingKeys = SendingKeys()
    var credentials: ClusterCredentials?
    lazy var peerRequests = PeerRequests(self)
    lazy var requestClaims = RequestClaimHost(self)
    lazy var readLeases = ReadLeaseHost(self)
    private(set) lazy var stopSources = StopSourceHost(self)
    private lazy var clockWatch = ClockWatch(self)

    private var effects: [NodeEffect] = []
    /// Events that arrived while effects were running.
    private var pendingEvents: [NodeEvent] = []
    private var isHandlingEvents = false
    var diskJobs: [DiskThread.Job] = []
    private var logEntries: [LogWriter.Entry] = []

    private var nextTicket: UInt64 = 1
    private var admissionWaiters: [UInt64: CheckedContinuation<Reply?, Never>] = [:]
    private var submissionWaiters: [UInt64: UnsafeContinuation<SubmissionAnswer, Never>] = [:]
    private var commandCallbacks: [UInt64: (CommandAnswer) -> Void] = [:]
    var recordWriteWaiters: [UInt64: UnsafeContinuation<RecordOutcome, Never>] = [:]
    private var streamFlows: [StreamID: StreamFlowControl] = [:]
    /// Known peers, ordered so that the last entry for a node name is that node's current disk.
    var knownPeers: [KnownPeer] = []
    var drainState: DrainState
    private var tickTimer: DeadlineTimer?
    private var cachedQueueCount: (queue: IncrementalQueueCount, until: Instant)?
    private(set) var isStopped = false

    init(node: consuming Node, loop: Loop, in surroundings: Dependencies) {
        self.node = node
        self.loop = loop
        disk = surroundings.disk
        readerThread = surroundings.readerThread
        loginWorker = surroundings.loginWorker
        log = surroundings.log
        eventRing = surroundings.eventRing
        quarantine = surroundings.quarantine
        historyFollower = surroundings.historyFollower
        dataPath = surroundings.dataPath
        terminateProcess = surroundings.terminateProcess
        drainState = DrainState(timeout: surroundings.drainTimeout)
    }

    /// Claims the journals, and starts accepting mail once the disk and the peers respond. Call it on the loop.
    func start() {
        tickTimer = DeadlineTimer(on: loop) { [weak self] in self?.feed(.tick) }
        clockWatch.start()
        loop.addTurnHook { [weak self] in self?.endLoopTurn() }
        storeHost.start()
        eventHost.start()
        expiringStores.start()
        readLeases.start()
        isHandlingEvents = true
        node.start(at: Clock.now(), into: &effects)
        carryOut()
        handlePendingEvents()
        isHandlingEvents = false
    }

    func startFeedback(_ recorder: FeedbackRecorder, _ pipeline: Pipeline) {
        guard feedbackRecorder == nil else { return }
        feedbackRecorder = recorder
        recorder.start(with: FeedbackHost(self, pipeline))
        loop.spawnLocal { await EnvelopeTagKeys.keepSigningKeyStored(for: recorder, on: self) }
    }

    func stop() {
        isStopped = true
        tickTimer?.cancel()
        drainState.cancelTimer(on: loop)
        peerRequests.stop()
        for continuation in recordWriteWaiters.values { continuation.resume(returning: .unanswered) }
        recordWriteWaiters = [:]
        for waiter in exchange(&admissionWaiters, with: [:]).values { waiter.resume(returning: .shuttingDown) }
        for waiter in exchange(&submissionWaiters, with: [:]).values {
            waiter.resume(returning: .refused(.shuttingDown))
        }
        // Pass the queued entries to the log now, because the process may exit before the end of this loop turn.
        log.log(all: &logEntries)
    }

    // MARK: Events

    package func feed(_ event: NodeEvent) {
        assert(loop.isCurrent, "the node is touched off its loop")
        guard !isStopped else { return }
        guard !isHandlingEvents else { return pendingEvents.append(event) }
        isHandlingEvents = true
        node.handle(event, at: Clock.now(), into: &effects)
        carryOut()
        handlePendingEvents()
        isHandlingEvents = false
    }

    func feed(_ events: [NodeEvent]) {
        for event in events { feed(event) }
    }

    private func handlePendingEvents() {
        if pendingEvents.isEmpty { return }
        var next = 0
        while next < pendingEvents.count {
            node.handle(pendingEvents[next], at: Clock.now(), into: &effects)
            next += 1
            carryOut()
        }
        pendingEvents.removeAll(keepingCapacity: true)
    }

    // MARK: Effects

    private func carryOut() {
        for index in effects.indices {
            // Swap the effect for a small placeholder, because reading it in place would copy it.
            var effect = NodeEffect.drained
            swap(&effect, &effects[index])
            carryOut(effect)
        }
        effects.removeAll(keepingCapacity: true)
    }

    private func carryOut(_ effect: consuming NodeEffect) {
        switch effect {
        case .cluster(let request): carryOut(request)
        case .versionActive(let versions, let peers): activateVersion(versions, with: peers)
        case .suppressions(let request): storeHost.suppressions.carryOut(request)
        case .quarantineChanged(let items): quarantine.replace(with: items)
        case .responseNoted(let journal, let offset, let note):
            notedResponses.add(note, in: journal, at: offset, log: log)
        case .readContent(let ticket, let content, let limit): readContent(ticket, content, limit)
        case .admission(let ticket, let refusal):
            admissionWaiters.removeValue(forKey: ticket.number)?.resume(returning: refusal)
        case .answer(let ticket, let answer):
            submissionWaiters.removeValue(forKey: ticket.number)?.resume(returning: answer)
        case .streamDurable(let stream, let bytes): streamFlows[stream]?.markDurable(bytes)
        case .streamLost(let stream): streamFlows[stream]?.markLost()
        case .findHosts(let upstream, let domain): deliveries?.resolveMailHosts(of: domain, by: upstream)
        case .connect(let connection, let upstream, let target, let source):
            deliveries?.connect(connection, upstream, to: target, from: source)
        case .transact(let connection, let transaction): deliveries?.beginTransaction(connection, transaction)
        case .attemptCommitted(let connection, let transaction):
            deliveries?.markAttemptCommitted(connection, transaction)
        case .interrupt(let connection, let transaction): deliveries?.interrupt(connection, transaction)
        case .close(let connection): deliveries?.close(connection)
        case .commandAnswer(let ticket, let answer):
            commandCallbacks.removeValue(forKey: ticket.number)?(answer)
        case .writeAnswer(let ticket, let refused):
            let outcome = refused.map { RecordOutcome.refused($0) } ?? .done
            recordWriteWaiters.removeValue(forKey: ticket.number)?.resume(returning: outcome)
        case .diskForgotten(let peer): forget(peer)
        case .asked(let peer, let ask): peerRequests.handleRequest(by: peer, ask)
        case .answered(let peer, let answer): peerRequests.handleResponse(by: peer, answer)
        case .log(let logEvent):
            switch logEvent {
            case .result(let result): feedbackRecorder?.indexDelivery(result)
            case .peerUp: loop.post { _ in self.readLeases.tick() }
            case .diskLow: smtpServer?.pipeline.shedsClients = true
            case .diskOK: smtpServer?.pipeline.shedsClients = false
            default: break
            }
            publish(logEvent)
        case .drainRequested(let record): handleDrainRequest(record)
        case .drainSessions: drainSessions()
        case .admitSessions: resumeAcceptingSessions()
        case .drained: finishDrain()
        }
    }

    private func readContent(_ ticket: Ticket, _ content: ContentReference, _ limit: Int) {
        loop.spawnLocal { self.feed(.contentRead(ticket, await self.read(content, limit: limit))) }
    }

    /// Reads the first `limit` bytes of a message; nil if the read fails.
    func read(_ content: ContentReference, limit: Int) async -> [UInt8]? {
        await waitUntilWritten(content)
        let files = disk.files
        return await readerThread.run { files.read(content, limit: limit) }
    }

    /// Reads the stored fields of the accept frame at this offset; nil if the read fails.
    func storedFields(at offset: UInt64, of content: ContentReference) async -> [String]? {
        await waitUntilWritten(frameAt: offset, of: content)
        let files = disk.files
        return await readerThread.run {
            files.acceptRecord(at: offset, of: content.journal).map { StoredField.encodeForExport($0.headerFields) }
        }
    }

    func waitUntilWritten(frameAt offset: UInt64, of content: ContentReference) async {
        var header = content
        header.cachedSegment = nil
        header.byteRanges = [ContentPiece(offset: offset, byteCount: UInt32(FrameHeader.size))]
        await waitUntilWritten(header)
    }

    /// Waits until the content is in the local journal file. Delivery starts once a majority has the message, so the local write
    /// may still be pending, and the file would read as zeros.
    func waitUntilWritten(_ content: ContentReference) async {
        if content.isInMemory || withNode({ $0.hasStored(content) }) { return }
        await withUnsafeContinuation { continuation in
            diskJobs.append(.whenWritten(content.journal) { continuation.resume() })
        }
    }

    /// Gives in-place access to the node. Querying the property directly would copy the whole value each time.
    @inline(__always)
    func withNode<Result>(_ ask: (inout Node) -> Result) -> Result { ask(&node) }

    // MARK: Turns

    private func endLoopTurn() {
        if !isStopped {
            isHandlingEvents = true
            node.endTurn(at: Clock.now(), into: &effects)
            carryOut()
            // Events caused by these effects belong to this turn too.
            while !pendingEvents.isEmpty {
                handlePendingEvents()
                node.endTurn(at: Clock.now(), into: &effects)
                carryOut()
            }
            isHandlingEvents = false
        }
        if let smtpServer, smtpServer.listensWhenNodeIsReady, readinessRefusal() == nil {
            open(smtpServer)
        }
        disk.enqueue(&diskJobs)
        if !logEntries.isEmpty { log.log(all: &logEntries) }
        if !isStopped, let deadline = withNode({ $0.nextDeadline() }) { tickTimer?.scheduleToFire(by: deadline) }
    }

    private func open(_ server: SMTPServer) {
        do throws(ListenError) {
            try server.startListening()
        } catch {
            terminateProcess("smtp.listeners: \(error)")
        }
    }

    // MARK: Log and events

    /// Logs an event, and adds it to the event ring.
    func log(_ event: StaticString, _ level: LogWriter.Level = .info, _ fields: [LogWriter.Field] = []) {
        logEntries.append(.event(event, level, fields, Clock.wall()))
        eventRing.add(event, fields)
    }

    @inline(__always)
    func publish(_ logEvent: LogEvent) {
        logEntries.append(.nodeEvent(logEvent, Clock.wall()))
        eventRing.add(logEvent)
    }

    func takeTicket() -> Ticket {
        nextTicket += 1
        return Ticket(nextTicket)
    }
}

// MARK: - Requests from sessions, deliveries and operators, on the loop

extension NodeHost {
    package func admit(_ need: Admission.Need) async -> Reply? {
        let admission = admission(for: need)
        guard case .wait = admission, !isStopped else { return admission.obstacle }
        let ticket = takeTicket()
        return await withCheckedContinuation { continuation in
            admissionWaiters[ticket.number] = continuation
            feed(.admissionRequested(ticket, need))
        }
    }

    package func submit(_ submission: Submission, from client: Connection?) async -> SubmissionAnswer {
        var submission = submission
        let keys = withNode { $0.keysToCheck(atAcceptanceOf: submission) }
        if !keys.isEmpty { submission = submission.replacing(suppressions: await lookUpSuppressions(keys)) }
        guard !isStopped else { return .refused(.shuttingDown) }
        let ticket = takeTicket()
        let id = submission.id
        // If deduplicated by content, a repeat counts as a retry only if the client missed the reply, so watch for a disconnect.
        let isWatched = client != nil && submission.fingerprint?.kind == .content
        let answer = await withUnsafeContinuation { continuation in
            submissionWaiters[ticket.number] = continuation
            feed(.submitted(ticket, submission))
            if isWatched { client?.whenPeerEnds = { [self] in feed(.submitterGone(id)) } }
        }
        if isWatched { client?.whenPeerEnds = nil }
        if case .streamed(let stream) = submission.content { streamFlows[stream] = nil }
        return answer
    }

    package func beginStream() -> StreamID? {
        guard let stream = node.beginStream(at: Clock.now()) else { return nil }
        streamFlows[stream] = StreamFlowControl(id: stream, host: self)
        return stream
    }

    package func append(_ piece: [UInt8], to stream: StreamID) async -> Bool {
        await streamFlows[stream]?.send(piece) ?? false
    }

    package func abortStream(_ stream: StreamID) {
        guard streamFlows.removeValue(forKey: stream) != nil else { return }
        feed(.streamAborted(stream))
    }

    func permitsFinalDot(_ transaction: UInt64, at instant: Instant = Clock.instant()) -> Bool {
        withNode { $0.permitsFinalDot(transaction: transaction, at: Now(instant: instant, wall: Clock.wall())) }
    }

    func command(_ command: Command) async -> CommandAnswer { await runCommands(to: [{ .command($0, command) }])[0] }

    /// Feeds all commands to the node in one loop turn, so that their frames share one disk sync.
    func runCommands(to events: [(Ticket) -> NodeEvent]) async -> [CommandAnswer] {
        var answers = events.map { _ in CommandAnswer.tryAgain }
        guard !isStopped, !events.isEmpty else { return answers }
        var left = events.count
        return await withUnsafeContinuation { continuation in
            for (index, event) in events.enumerated() {
                let ticket = takeTicket()
                commandCallbacks[ticket.number] = { answer in
                    answers[index] = answer
                    left -= 1
                    if left == 0 { continuation.resume(returning: answers) }
                }
                feed(event(ticket))
            }
        }
    }

    /// Above 10,000 messages, the queue counts are cached (1 s per 100,000 messages), so that status requests do not slow mail.
    func status() async -> NodeStatus {
        if let cachedQueueCount, cachedQueueCount.until > Clock.instant() {
            return withNode { $0.status(at: Clock.now(), counted: cachedQueueCount.queue) }
        }
        var count = IncrementalQueueCount()
        while !withNode({ $0.advanceQueueCount(&count, most: NodeHost.messagesCountedPerTurn, at: Clock.now()) }) {
            // On cancellation, return the partial count without caching it.
            do { try await loop.sleep(until: Clock.instant()) } catch {
                return withNode { $0.status(at: Clock.now(), counted: count) }
            }
        }
        let (queue, now) = (count.status, Clock.now())
        if queue.messages > 10_000 {
            cachedQueueCount = (count, until: now.instant + .microseconds(10) * queue.messages)
        }
        return withNode { $0.status(at: now, counted: count) }
    }

    /// Scans the queue over several turns, so that mail and heartbeats are not delayed.
    func list(_ filter: QueueFilter, limit: Int) async -> (messages: [MessageStatus], matched: Int) {
        var walk = QueueSearch(filter, limit: limit)
        while !withNode({ $0.advance(&walk, most: NodeHost.messagesListedPerTurn, at: Clock.now()) }) {
            do { try await loop.sleep(until: Clock.instant()) } catch { break }
        }
        return withNode { $0.searchResult(walk) }
    }

    private static let messagesListedPerTurn = 5000
    private static let messagesCountedPerTurn = 20_000
}
