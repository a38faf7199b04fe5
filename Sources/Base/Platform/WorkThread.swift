internal import Crashes
/// A thread that runs blocking jobs one at a time, in order.
package final class WorkThread: Sendable {
    private let inbox = Mailbox<@Sendable () -> Void>()
    private let thread: SystemThread

    package init(_ name: String) {
        let inbox = inbox
        thread = SystemThread(name) {
            var batch: [@Sendable () -> Void] = []
            while inbox.receive(into: &batch) {
                for work in batch { work() }
            }
        }
    }

    package func enqueue(_ work: @escaping @Sendable () -> Void) { inbox.put(work) }

    /// Runs `work` on the thread, and suspends the calling task until it returns.
    package func run<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result {
        let activity = Activity.current
        return await withUnsafeContinuation { continuation in
            inbox.put { continuation.resume(returning: activity.run(work)) }
        }
    }

    /// Finishes the queued jobs, and waits for the thread to end.
    package func stop() {
        inbox.close()
        thread.join()
    }

    /// Like `stop`, but does not wait for the thread, which may be blocked.
    package func stopWithoutWaiting() {
        inbox.close()
        thread.join(within: .zero)
    }
}
