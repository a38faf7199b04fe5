internal import Glibc
internal import Primitives
internal import Synchronization

/// The threads for tasks that do not belong on the event loop, such as HTTP requests.
///
/// Swift's global executor is avoided because it aborts the process when file descriptors run out: while tasks wait for a thread,
/// libdispatch opens files in /proc, and crashes if that fails (`_dispatch_workq_count_runnable_workers`).
package final class TaskPool: TaskExecutor {
    package static let shared = TaskPool(threads: max(4, processorCount))

    private let jobs = Mutex(Deque<UnownedJob>())
    /// Counts the jobs. A POSIX semaphore is thread-safe, and this one is never freed.
    private nonisolated(unsafe) let jobSemaphore = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)

    private init(threads: Int) {
        sem_init(jobSemaphore, 0, 0)
        for _ in 0..<threads { _ = SystemThread("baton-tasks") { self.runWorkerThread() } }
    }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        jobs.withLock { $0.append(job) }
        sem_post(jobSemaphore)
    }

    /// Starts `work` and returns when it finishes or after `limit`. A timeout does not cancel the work.
    package static func wait(atMost limit: Duration, for work: @escaping @Sendable () async -> Void) async {
        let (stream, end) = AsyncStream<Never>.makeStream()
        Task(executorPreference: shared) {
            await work()
            end.finish()
        }
        let timer = Task(executorPreference: shared) {
            try await Task.sleep(for: limit)
            end.finish()
        }
        for await _ in stream {}
        timer.cancel()
    }

    private func runWorkerThread() {
        while true {
            // A signal can interrupt the wait.
            guard sem_wait(jobSemaphore) == 0 else { continue }
            jobs.withLock { $0.popFirst() }?.runSynchronously(on: asUnownedTaskExecutor())
        }
    }
}

package let processorCount = max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN)))
