internal import CLinux
internal import Glibc
internal import Synchronization

/// Runs a loop's tasks. It is both the serial executor of the loop's actor and the tasks' preferred executor, so a task
/// never leaves the thread. A serial executor alone would send every resumption through the global thread pool.
// Sendable: `inbox` is under a lock, `readyJobs` and `nextJobIndex` are touched only on the loop's own thread, and the
// descriptors never change.
final class LoopExecutor: TaskExecutor, SerialExecutor, @unchecked Sendable {
    typealias Work = @Sendable (isolated Loop) -> Void

    private struct Inbox {
        var jobs: [UnownedJob] = []
        var work: [Work] = []
        /// True while the thread is in `epoll_wait` or about to enter it. The next sender must then wake it.
        var asleep = false
    }

    private let inbox = Mutex(Inbox())
    private let hasInboxItems = Atomic<Bool>(false)
    let epoll: Descriptor
    private let wakeUpEventFD: Descriptor

    private var readyJobs: [UnownedJob] = []
    private var nextJobIndex = 0

    init() throws(SystemError) {
        let epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
        guard epoll >= 0 else { throw SystemError("epoll_create1") }
        self.epoll = Descriptor(owning: epoll)
        let wakeUp = eventfd(0, Int32(EFD_CLOEXEC | EFD_NONBLOCK))
        guard wakeUp >= 0 else { throw SystemError("eventfd") }
        self.wakeUpEventFD = Descriptor(owning: wakeUp)
        // The eventfd is edge-triggered and each write is an edge, so its counter never needs to be read.
        var event = epoll_event(
            events: EPOLLIN.rawValue | EPOLLET.rawValue, data: epoll_data_t(u64: EventSourceTable.wakeUpToken))
        guard epoll_ctl(epoll, EPOLL_CTL_ADD, wakeUp, &event) == 0 else { throw SystemError("epoll_ctl") }
    }

    // MARK: Executor protocols

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        if isCurrent {
            readyJobs.append(job)
        } else {
            updateInboxAndWake { $0.jobs.append(job) }
        }
    }

    func asUnownedSerialExecutor() -> UnownedSerialExecutor { UnownedSerialExecutor(ordinary: self) }

    func checkIsolated() {
        precondition(isCurrent, "what belongs to a loop was touched on another thread")
    }

    func isIsolatingCurrentContext() -> Bool? { isCurrent }

    /// Whether the calling thread is the loop's.
    var isCurrent: Bool { baton_current_loop() == identity }

    private var identity: UnsafeRawPointer { UnsafeRawPointer(Unmanaged.passUnretained(self).toOpaque()) }

    /// Marks the calling thread as the loop's thread, or clears that mark.
    func markAsLoopThread(_ adopt: Bool) { baton_set_current_loop(adopt ? identity : nil) }

    // MARK: From other threads

    func post(_ work: @escaping Work) {
        updateInboxAndWake { $0.work.append(work) }
    }

    func post(all work: [Work]) {
        updateInboxAndWake { if $0.work.isEmpty { $0.work = work } else { $0.work += work } }
    }

    private func updateInboxAndWake(_ change: (inout Inbox) -> Void) {
        let wake = inbox.withLock { inbox in
            change(&inbox)
            hasInboxItems.store(true, ordering: .releasing)
            defer { inbox.asleep = false }
            return inbox.asleep
        }
        if wake { eventfd_write(wakeUpEventFD.raw, 1) }
    }

    /// Marks the thread as asleep, or returns false if work has arrived and it must not sleep.
    func prepareToSleep() -> Bool {
        inbox.withLock { inbox in
            inbox.asleep = inbox.jobs.isEmpty && inbox.work.isEmpty
            return inbox.asleep
        }
    }

    /// Moves the jobs from other threads to the ready queue, and returns the posted closures.
    func drainInbox() -> [Work] {
        guard hasInboxItems.load(ordering: .acquiring) else { return [] }
        return inbox.withLock { inbox in
            hasInboxItems.store(false, ordering: .relaxed)
            readyJobs.append(contentsOf: inbox.jobs)
            inbox.jobs.removeAll(keepingCapacity: true)
            defer { inbox.work = [] }
            return inbox.work
        }
    }

    // MARK: On the loop's thread

    var hasReadyJobs: Bool { nextJobIndex < readyJobs.count }

    /// Runs up to `limit` ready jobs, including those that become ready meanwhile.
    func runReadyJobs(limit: Int) {
        let serial = asUnownedSerialExecutor()
        let task = UnownedTaskExecutor(ordinary: self)
        var left = limit
        while nextJobIndex < readyJobs.count, left > 0 {
            let job = readyJobs[nextJobIndex]
            nextJobIndex += 1
            left -= 1
            job.runSynchronously(isolatedTo: serial, taskExecutor: task)
        }
        if nextJobIndex == readyJobs.count {
            readyJobs.removeAll(keepingCapacity: true)
        } else {
            readyJobs.removeSubrange(..<nextJobIndex)
        }
        nextJobIndex = 0
    }
}
