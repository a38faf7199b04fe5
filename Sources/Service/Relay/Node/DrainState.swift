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
    fileprivate static let grace = Duration.seconds(3)

    var timeout: Duration
    fileprivate(set) var phase = Phase.serving
    fileprivate(set) var listeners: [HTTPClients] = []
    /// The process is about to exit, so the drain can be neither extended nor cancelled.
    fileprivate var isStopping = false
    fileprivate var timer: TimerToken?
    fileprivate var waiters: [UnsafeContinuation<Void, Never>] = []

    init(timeout: Duration) { self.timeout = timeout }

    mutating func cancelTimer(on loop: Loop) {
        if let timer = timer.take() { loop.cancel(timer) }
    }
}

/// The fields of a drain's cluster record that the draining node reads.
private struct DrainRecord: Decodable {
    var timeout: String?
}

extension NodeHost {
    func watch(_ listeners: [HTTPClients]) {
        draining.listeners = listeners
        for listener in listeners { listener.isDraining = server?.isDraining == true }
    }

    /// Starts a drain or updates its timeout, after `baton drain` has written its cluster record.
    func handleDrainRequest(_ record: [UInt8]) {
        guard !draining.isStopping else { return }
        // A record without a valid timeout still asks for a drain.
        let text = (try? JSONDecoder().decode(DrainRecord.self, from: Data(record)))?.timeout
        let timeout = text.flatMap { Duration(text: $0) } ?? draining.timeout
        switch draining.phase {
        case .serving: enter(.waitingForClients(DrainSchedule(at: Clock.instant(), timeout: timeout)))
        case .waitingForClients(var schedule):
            schedule.end = Clock.instant() + timeout
            enter(.waitingForClients(schedule))
        case .handingOver, .overdue, .drained: break
        }
    }

    /// Drains the node before the process exits. Mail that is still in flight after the timeout is on disk, and resumes at the next
    /// start or on another node.
    func drainToStop() async {
        guard !isStopped else { return }
        let now = Clock.instant()
        if !draining.isStopping { log("stopping") }
        draining.isStopping = true
        await withUnsafeContinuation { continuation in
            draining.waiters.append(continuation)
            switch draining.phase {
            case .serving: enter(.waitingForClients(DrainSchedule(at: now, timeout: draining.timeout)))
            case .waitingForClients(let schedule):
                enter(.waitingForClients(schedule.shortened(to: draining.timeout, at: now)))
            case .handingOver(let end): enter(.handingOver(until: min(end, now + draining.timeout)))
            case .overdue, .drained: enter(draining.phase)
            }
        }
    }

    // MARK: Effects

    /// Called when the `Node` has begun its handover and accepts no new mail.
    func drainSessions() {
        switch draining.phase {
        case .waitingForClients(let schedule): enter(.handingOver(until: schedule.end))
        case .handingOver: break
        case .serving, .overdue, .drained: enter(.handingOver(until: Clock.instant() + draining.timeout))
        }
    }

    func admitSessions() {
        if draining.isStopping {
            if case .waitingForClients = draining.phase { return }
            return feed(.drain)
        }
        enter(.serving)
        log("resume")
        do throws(ListenError) {
            try server?.resume()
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
        if case .serving = draining.phase, !isServing { log("drain") }
        draining.phase = phase
        for listener in draining.listeners { listener.isDraining = !isServing }
        if case .handingOver = phase {
            server?.drain()
            for listener in draining.listeners { listener.closeKeptAlive() }
        }
        advanceDrain()
    }

    private func advanceDrain() {
        let now = Clock.instant()
        draining.cancelTimer(on: loop)
        draining.timer = loop.timer(at: now + DrainState.pollInterval) { [weak self] in self?.advanceDrain() }
        switch draining.phase {
        case .serving: draining.cancelTimer(on: loop)
        case .waitingForClients(let schedule): waitForClients(schedule, at: now)
        case .handingOver(let end) where now >= end:
            server?.interruptSessions()
            draining.phase = .overdue(since: now)
            feed(.drainTimedOut)
        case .handingOver: if server?.connectionCount ?? 0 == 0 { feed(.sessionsEnded) }
        case .overdue(let since) where now - since < DrainState.grace: break
        case .overdue, .drained:
            draining.cancelTimer(on: loop)
            for waiter in exchange(&draining.waiters, with: []) { waiter.resume() }
        }
    }

    private func waitForClients(_ schedule: DrainSchedule, at now: Instant) {
        guard let server else { return feed(.drain) }
        var schedule = schedule
        let listeners = draining.listeners
        let stage = schedule.stage(
            at: now, isInRotation: listeners.contains { $0.isInRotation(at: now) },
            lastUse: (listeners.map(\.lastRequest) + [server.lastMessageAt]).compactMap { $0 }.max())
        draining.phase = .waitingForClients(schedule)
        if stage == .closed {
            if let left = drainProgress?.connections, left > 0 {
                log("drain-closing", .warning, [.init("connections", "\(left)")])
            }
            return feed(.drain)
        }
        server.drain(to: stage)
        guard let noticed = schedule.balancerNoticedAt else { return }
        // Refusing connections makes clients try another node. A single node keeps listening, because its clients have no other.
        if peers != nil { server.stopListening() }
        for listener in listeners { listener.closeIdle(at: now) }
        let isBusy =
            server.hasSession(openedBy: noticed) || listeners.contains { $0.all.contains { $0.openedAt <= noticed } }
        if !isBusy { feed(.drain) }
    }
}
