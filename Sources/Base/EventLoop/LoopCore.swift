internal import CLinux
internal import Glibc
internal import Primitives

/// The state of a loop that only its own thread accesses: event sources, deadlines and timers.
final class LoopCore {
    private let epoll: Int32
    private let events = UnsafeMutablePointer<epoll_event>.allocate(capacity: Loop.eventsPerTurn)
    private var eventSources = EventSourceTable()
    let bufferPool = BufferPool()
    var timers = TimerHeap()
    private var wheel = DeadlineWheel(now: Clock.instant())
    private var dueDeadlineTokens: [UInt64] = []
    var turnHooks: [() -> Void] = []
    /// Tasks that used up their budget for this turn, and resume in the next.
    private var postponedTasks: [UnsafeContinuation<Void, Never>] = []
    /// Connections that read through `whenReadable` and used up their budget for this turn.
    private var postponedReadTokens: [UInt64] = []
    var handshakeBudget = HandshakeBudget()
    /// The tokens of the connections whose queued output must be flushed at the end of the turn.
    private var pendingFlushTokens: [UInt64] = []
    /// This turn's work for other loops.
    private var outboxes: [(loop: Loop, work: [LoopExecutor.Work])] = []
    private(set) var turnNumber: UInt64 = 0

    init(epoll: Int32) { self.epoll = epoll }

    deinit { events.deallocate() }

    // MARK: Events

    /// Delivers a descriptor's events to `source` until `unregister` is called with the returned token.
    func register(_ source: EventSourceTable.Source, descriptor: Int32, events: UInt32) throws(SystemError) -> UInt64 {
        let token = eventSources.add(source)
        var event = epoll_event(events: events, data: epoll_data_t(u64: token))
        guard epoll_ctl(epoll, EPOLL_CTL_ADD, descriptor, &event) == 0 else {
            let error = SystemError("epoll_ctl")
            eventSources.remove(token)
            throw error
        }
        return token
    }

    /// Stops a descriptor's events. Call this before the descriptor is closed.
    func unregister(_ token: UInt64, descriptor: Int32) {
        releaseSlot(token)
        stopEvents(of: descriptor)
    }

    func releaseSlot(_ token: UInt64) { eventSources.remove(token) }

    func stopEvents(of descriptor: Int32) { epoll_ctl(epoll, EPOLL_CTL_DEL, descriptor, nil) }

    func connection(_ token: UInt64) -> Connection? { eventSources.connection(token) }
    func listener(_ token: UInt64) -> Listener? { eventSources.listener(token) }

    /// Waits for events, and dispatches them to their sources.
    func poll(timeout: Int32) {
        let count = epoll_wait(epoll, events, Int32(Loop.eventsPerTurn), timeout)
        turnNumber &+= 1
        guard count > 0 else { return }
        for index in 0..<Int(count) {
            let event = events[index]
            guard event.data.u64 != EventSourceTable.wakeUpToken, let source = eventSources[event.data.u64] else {
                continue
            }
            switch source {
            case .connection(let connection): connection.takeUnretainedValue().handleEvents(event.events)
            case .listener(let listener): listener.takeUnretainedValue().handleEvents()
            case .watched(let watched): watched.handleEvents()
            case .free: break
            }
        }
    }

    /// The epoll timeout: the milliseconds until the next timer or deadline, rounded up and at most an hour; -1 if
    /// there is none.
    func pollTimeoutMilliseconds() -> Int32 {
        let next = min(timers.nextInstant(), wheel.nextInstant)
        guard next != .distantFuture else { return -1 }
        let nanoseconds = next.nanoseconds - Clock.instant().nanoseconds
        return nanoseconds <= 0 ? 0 : Int32(min((nanoseconds + 999_999) / 1_000_000, 3_600_000))
    }

    // MARK: Deadlines

    /// Schedules a check of a connection's deadlines for `instant`, and returns the time at which it will actually run.
    func scheduleDeadlineCheck(_ token: UInt64, at instant: Instant) -> Instant { wheel.add(token, at: instant) }

    func fireDeadlines(at now: Instant) {
        wheel.takeDue(at: now, into: &dueDeadlineTokens)
        for token in dueDeadlineTokens { eventSources.connection(token)?.checkDeadlines(at: now) }
        dueDeadlineTokens.removeAll(keepingCapacity: dueDeadlineTokens.count < 1024)
    }

    // MARK: Turns

    var hasPostponedWork: Bool { !postponedTasks.isEmpty || !postponedReadTokens.isEmpty || handshakeBudget.hasWaiting }

    func postpone(_ task: UnsafeContinuation<Void, Never>) { postponedTasks.append(task) }

    func readInNextTurn(_ token: UInt64) { postponedReadTokens.append(token) }

    func resumePostponed() {
        handshakeBudget.beginTurn()
        if !postponedReadTokens.isEmpty {
            let tokens = postponedReadTokens
            postponedReadTokens = []
            for token in tokens { eventSources.connection(token)?.notifyReader() }
        }
        guard !postponedTasks.isEmpty else { return }
        for task in postponedTasks { task.resume() }
        postponedTasks.removeAll(keepingCapacity: true)
    }

    func scheduleFlush(_ token: UInt64) { pendingFlushTokens.append(token) }

    /// Sends each connection's unflushed output at the end of the turn, in one system call per connection.
    func flushPendingOutput() {
        guard !pendingFlushTokens.isEmpty else { return }
        for token in pendingFlushTokens { eventSources.connection(token)?.flushAtEndOfTurn() }
        pendingFlushTokens.removeAll(keepingCapacity: true)
    }

    func send(_ work: @escaping LoopExecutor.Work, to loop: Loop) {
        if let index = outboxes.firstIndex(where: { $0.loop === loop }) {
            outboxes[index].work.append(work)
        } else {
            outboxes.append((loop, [work]))
        }
    }

    func flushOutboxes() {
        guard !outboxes.isEmpty else { return }
        for (loop, work) in outboxes { loop.executor.post(all: work) }
        outboxes.removeAll(keepingCapacity: true)
    }
}
