internal import Crashes
internal import CLinux
internal import Glibc
package import Primitives
internal import Synchronization

/// An epoll event loop on one thread, which is also the executor of its actor's tasks.
///
/// Everything that belongs to a loop (connections, listeners, sessions, the node) is confined to it, and so uses plain classes and
/// `async` code without locks. The `nonisolated` members must be called on the loop's thread unless they are marked 'from any
/// thread'. The thread is checked at run time instead of by the compiler, so both isolated code and plain `async` functions can
/// call these members.
///
/// In each *turn* the loop waits for events, takes work from other threads, fires timers, runs the ready jobs and runs
/// the hooks. Each phase is bounded, so that none can starve the others.
package actor Loop {
    /// The limits on events and jobs in one turn. The rest waits for the next turn.
    static let eventsPerTurn = 512
    static let jobsPerTurn = 4096

    package nonisolated let name: String
    nonisolated let executor: LoopExecutor
    // Safe: it is accessed only through `core`, which checks that the caller is on the loop's thread.
    private nonisolated(unsafe) let uncheckedCore: LoopCore
    private nonisolated let stopping = Atomic<Bool>(false)

    package init(name: String) throws(SystemError) {
        self.name = name
        executor = try LoopExecutor()
        uncheckedCore = LoopCore(epoll: executor.epoll.raw)
    }

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    /// The state that only the loop's thread may access.
    nonisolated var core: LoopCore {
        executor.checkIsolated()
        return uncheckedCore
    }

    // MARK: Starting and stopping

    /// Spawns the loop's thread.
    package nonisolated func start() throws(SystemError) { try detachThread { self.run() } }

    /// Runs the loop on the calling thread until `stop()`.
    package nonisolated func run() {
        precondition(!executor.isCurrent, "the loop runs already")
        pthread_setname_np(pthread_self(), String(name.prefix(15)))
        Activity.installSignalStack()
        executor.markAsLoopThread(true)
        while !stopping.load(ordering: .relaxed) { runTurn() }
        executor.markAsLoopThread(false)
    }

    /// From any thread: makes `run()` return after the current turn. Suspended tasks are never resumed.
    package nonisolated func stop() {
        post { $0.stopping.store(true, ordering: .relaxed) }
    }

    /// From any thread: whether the caller is on the loop's thread.
    package nonisolated var isCurrent: Bool { executor.isCurrent }

    // MARK: From any thread

    /// Starts a task that is isolated to the loop and prefers its executor, so that it never switches threads.
    @discardableResult
    package nonisolated func spawn(_ body: @escaping @Sendable (isolated Loop) async -> Void) -> Task<Void, Never> {
        Task(executorPreference: executor) { await body(self) }
    }

    /// Runs `work` on the loop. Calls from one thread run in order, and a batch of them wakes the loop only once.
    package nonisolated func post(_ work: @escaping @Sendable (isolated Loop) -> Void) {
        executor.post(work)
    }

    /// Runs `work` on the loop and returns its result to a caller on any thread.
    package nonisolated func perform<Result: Sendable>(_ work: @escaping @Sendable () async -> Result) async -> Result {
        await withUnsafeContinuation { continuation in
            spawn { _ in continuation.resume(returning: await work()) }
        }
    }

    // MARK: On the loop

    /// Like `spawn`, but called on the loop itself, so the body may capture values that are confined to it.
    ///
    /// Do not give the body a capture list. With one, Swift 6.3 runs it outside its caller's actor, and each suspension
    /// then costs two jobs instead of one. `ops/lint` checks for this.
    @discardableResult
    package nonisolated func spawnLocal(_ body: @escaping () async -> Void) -> Task<Void, Never> {
        executor.checkIsolated()
        let local = LoopConfined(body)
        // Detached, because it may outlive the caller and must not inherit its `ActivityScope`.
        return Task.detached(executorPreference: executor) { await self.run(local) }
    }

    private func run(_ body: LoopConfined<() async -> Void>) async { await body.value() }

    /// Like `other.post`, but batches the work until the end of this turn. A batch costs one lock and at most one wake-up.
    nonisolated func postBatched(to other: Loop, _ work: @escaping @Sendable (isolated Loop) -> Void) {
        core.send(work, to: other)
    }

    /// Runs `work` at the end of every turn, after its events and jobs, for example to pass on a batch or flush output.
    package nonisolated func addTurnHook(_ work: @escaping () -> Void) { core.turnHooks.append(work) }

    /// Runs `work` at `instant` or soon after. This suits small numbers of timers; connections use the deadline wheel
    /// instead.
    @discardableResult
    package nonisolated func scheduleTimer(at instant: Instant, _ work: @escaping () -> Void) -> TimerToken {
        core.timers.add(at: instant, work)
    }

    /// Cancels a timer. This has no effect if it has already fired or been cancelled.
    package nonisolated func cancel(_ token: TimerToken) {
        core.timers.cancel(token)
    }

    /// Suspends the task until `instant`. Throws as soon as the task is cancelled.
    package nonisolated func sleep(until instant: Instant) async throws(CancellationError) {
        executor.checkIsolated()
        let pause = OneShot<Void>()
        var token: TimerToken?
        await withTaskCancellationHandler {
            await withUnsafeContinuation { continuation in
                guard pause.registerWaiter(continuation) else { return continuation.resume() }
                token = scheduleTimer(at: instant) { pause.finish(()) }
            }
        } onCancel: {
            pause.finish(())
        }
        if let token { cancel(token) }
        if Task.isCancelled { throw CancellationError() }
    }

    /// A variant for work that is isolated to the loop.
    @discardableResult
    package nonisolated func scheduleTimer(at instant: Instant, _ work: @escaping (isolated Loop) -> Void) -> TimerToken
    {
        scheduleTimer(at: instant, assumingIsolation(work))
    }

    private nonisolated func assumingIsolation(_ work: @escaping (isolated Loop) -> Void) -> () -> Void {
        let local = LoopConfined(work)
        return { [unowned self] in assumeIsolated { local.value($0) } }
    }

    private nonisolated func runTurn() {
        let core = core
        let timeout =
            executor.hasReadyJobs || core.hasPostponedWork || !executor.prepareToSleep()
            ? 0 : core.pollTimeoutMilliseconds()
        core.poll(timeout: timeout)
        assumeIsolated { loop in
            let core = loop.core
            for work in loop.executor.drainInbox() { work(loop) }
            let now = Clock.instant()
            core.fireDeadlines(at: now)
            while let work = core.timers.popDue(at: now) { work() }
        }
        core.resumePostponed()
        executor.runReadyJobs(limit: Loop.jobsPerTurn)
        assumeIsolated { loop in
            let core = loop.core
            for hook in core.turnHooks { hook() }
        }
        core.flushPendingOutput()
        core.flushOutboxes()
    }
}

/// Wraps a value that is confined to a loop, so that it can pass through an API that requires `Sendable`.
// Sendable: the value never leaves the thread. It is wrapped on the loop, and unwrapped by code isolated to the same
// loop.
struct LoopConfined<Value>: @unchecked Sendable {
    let value: Value
    init(_ value: Value) { self.value = value }
}
