internal import EventLoop
internal import FoundationEssentials
internal import HTTP
internal import Node
internal import Primitives
internal import SMTPServer

/// The host's state of a drain (`protocol.md`, 'Drain and stop'). While the host waits for balancers and clients, the `Node` keeps
/// serving, so new mail is delivered as usual. After that wait, the `Node` is told to hand over its journals.
struct DrainState {
    enum Phase {
        case serving
        case waitingForClients(DrainSchedule)
        case handingOver(until: Instant)
        /// The timeout has passed, and the journals are released without waiting for mail in flight.
        case overdue(since: Instant)
        case drained
    }

    fileprivate static let pollInterval = Duration.milliseconds(25)
    /// How long a stopping node waits beyond its timeout for the last commits.
    fileprivate static let finalCommitGracePeriod = Duration.seconds(3)

    var timeout: Duration
    fileprivate(set) var phase = Phase.serving
    fileprivate(set) var httpListeners: [HTTPClientTracker] = []
    /// The process is about to exit, so the drain can be neither extended nor cancelled.
    fileprivate var isStopping = false
    fileprivate var timer: TimerToken?
    fileprivate var waiters: [UnsafeContinuation<Void, Never>] = []

    init(timeout: Duration) { self.timeout = timeout }

    /// Whether a client of the sending API still waits. The other listeners accept no mail, and serve `baton drain` itself.
    fileprivate var owesAPIResponse: Bool {
        httpListeners.contains { $0.listenerName == "api.listen" && $0.owesResponse }
    }

    mutating func cancelTimer(on loop: Loop) {
        if let timer = timer.take() { loop.cancel(timer) }
    }
}

/// The fields of a drain's cluster record that the draining node reads.
private struct DrainRecord: Decodable {
    var timeout: String?
}

extension NodeHost {
    func includeInDrain(_ listeners: [HTTPClientTracker]) {
        drainState.httpListeners = listeners
        for listener in listeners { listener.isDraining = smtpServer?.isDraining == true }
    }

    /// Starts a drain or updates its timeout, after `baton drain` has written its cluster record.
    func handleDrainRequest(_ record: [UInt8]) {
        guard !drainState.isStopping else { return }
        // A record without a valid timeout still asks for a drain.
        let text = (try? JSONDecoder().decode(DrainRecord.self, from: Data(record)))?.timeout
        let timeout = text.flatMap { Duration(text: $0) } ?? drainState.timeout
        switch drainState.phase {
        case .serving: enter(.waitingForClients(DrainSchedule(at: Clock.instant(), timeout: timeout)))
        case .waitingForClients(var schedule):
            schedule.deadline = Clock.instant() + timeout
            enter(.waitingForClients(schedule))
        case .handingOver, .overdue, .drained: break
        }
    }

    /// Drains the node before the process exits. Mail that is still in flight after the timeout is on disk, and resumes at the next
    /// start or on another node.
    func drainToStop() async {
        guard !isStopped else { return }
        let now = Clock.instant()
        if !drainState.isStopping { log("stopping") }
        drainState.isStopping = true
        await withUnsafeContinuation { continuation in
            drainState.waiters.append(continuation)
            switch drainState.phase {
            case .serving: enter(.waitingForClients(DrainSchedule(at: now, timeout: drainState.timeout)))
            case .waitingForClients(let schedule):
                enter(.waitingForClients(schedule.shortened(to: drainState.timeout, at: now)))
            case .handingOver(let end): enter(.handingOver(until: min(end, now + drainState.timeout)))
            case .overdue, .drained: enter(drainState.phase)
            }
        }
    }

    // MARK: Effects

    /// Called when the `Node` has begun its handover and accepts no new mail.
    func drainSessions() {
        switch drainState.phase {
        case .waitingForClients(let schedule): enter(.handingOver(until: schedule.deadline))
        case .handingOver: break
        case .serving, .overdue, .drained: enter(.handingOver(until: Clock.instant() + drainState.timeout))
        }
    }

    func resumeAcceptingSessions() {
        if drainState.isStopping {
            if case .waitingForClients = drainState.phase { return }
            return feed(.drain)
        }
        enter(.serving)
        log("resume")
        do throws(ListenError) {
            try smtpServer?.resume()
        } catch {
            log("listen-failed", .error, [.init("reason", "\(error)")])
        }
    }

    func finishDrain() {
        log("drained")
        enter(.drained)
    }

    // MARK: Phases

    private func enter(_ phase: DrainState.Phase) {
        let isServing = if case .serving = phase { true } else { false }
        if case .serving = drainState.phase, !isServing { log("drain") }
        drainState.phase = phase
        for listener in drainState.httpListeners { listener.isDraining = !isServing }
        if case .handingOver = phase {
            smtpServer?.drain()
            for listener in drainState.httpListeners { listener.closeKeptAlive() }
        }
        advanceDrain()
    }

    private func advanceDrain() {
        let now = Clock.instant()
        drainState.cancelTimer(on: loop)
        drainState.timer = loop.scheduleTimer(at: now + DrainState.pollInterval) { [weak self] in self?.advanceDrain() }
        switch drainState.phase {
        case .serving: drainState.cancelTimer(on: loop)
        case .waitingForClients(let schedule): waitForClients(schedule, at: now)
        case .handingOver(let end) where now >= end:
            smtpServer?.interruptSessions()
            drainState.phase = .overdue(since: now)
            feed(.drainTimedOut)
        case .handingOver:
            if smtpServer?.connectionCount ?? 0 == 0, !drainState.owesAPIResponse { feed(.sessionsEnded) }
        case .overdue(let since) where now - since < DrainState.finalCommitGracePeriod: break
        case .overdue, .drained:
            drainState.cancelTimer(on: loop)
            for waiter in exchange(&drainState.waiters, with: []) { waiter.resume() }
        }
    }

    private func waitForClients(_ schedule: DrainSchedule, at now: Instant) {
        guard let smtpServer else { return feed(.drain) }
        var schedule = schedule
        let listeners = drainState.httpListeners
        let stage = schedule.advanceStage(
            at: now, isInRotation: listeners.contains { $0.isInRotation(at: now) },
            lastUse: (listeners.map(\.lastResponseAt) + [smtpServer.lastMessageAt]).compactMap { $0 }.max())
        drainState.phase = .waitingForClients(schedule)
        if stage == .closed {
            if let left = drainProgress?.connections, left > 0 {
                log("drain-closing", .warning, [.init("connections", "\(left)")])
            }
            return feed(.drain)
        }
        smtpServer.drain(to: stage)
        guard let noticed = schedule.balancerNoticedAt else { return }
        // Refusing connections makes clients try another node. A single node keeps listening, because its clients have no other.
        if peers != nil { smtpServer.stopListening() }
        for listener in listeners { listener.closeIdle(at: now) }
        let isBusy =
            smtpServer.hasSession(openedBy: noticed)
            || listeners.contains { $0.all.contains { $0.openedAt <= noticed } }
        if !isBusy { feed(.drain) }
    }
}
