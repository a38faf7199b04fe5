/// Lets one task sleep until a time is up or it is woken. It waits on a thread of its own, because `Task.sleep` goes through
/// libdispatch, which frequent background work has to avoid (see `TaskPool`).
package final class Sleeper: Sendable {
    private let thread: WorkThread
    private let calls = Mailbox<Void>(limit: 1)

    package init(_ name: String) { thread = WorkThread(name) }

    deinit { thread.abandon() }

    /// Ends the current sleep or, if there is none, the next one.
    package func wake() { calls.put(()) }

    /// Sleeps, and returns whether the sleep was ended early by `wake` or by cancellation of the task.
    @discardableResult
    package func sleep(seconds: Double) async -> Bool {
        await withTaskCancellationHandler {
            await thread.run { [calls] in
                var received: [Void] = []
                _ = calls.receive(into: &received, within: max(0, seconds))
                return !received.isEmpty
            }
        } onCancel: {
            wake()
        }
    }
}
