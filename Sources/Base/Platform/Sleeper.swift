/// Lets one task sleep until a timeout or a call to `wake`. It waits on its own thread, because `Task.sleep` uses libdispatch,
/// which frequent background work must avoid (see `TaskPool`).
package final class Sleeper: Sendable {
    private let thread: WorkThread
    private let wakeSignals = Mailbox<Void>(limit: 1)

    package init(_ name: String) { thread = WorkThread(name) }

    deinit { thread.stopWithoutWaiting() }

    /// Ends the current sleep or, if there is none, the next one.
    package func wake() { wakeSignals.put(()) }

    /// Sleeps, and returns whether the sleep was ended early by `wake` or by cancellation of the task.
    @discardableResult
    package func sleep(seconds: Double) async -> Bool {
        await withTaskCancellationHandler {
            await thread.run { [wakeSignals] in
                var received: [Void] = []
                _ = wakeSignals.receive(into: &received, within: max(0, seconds))
                return !received.isEmpty
            }
        } onCancel: {
            wake()
        }
    }
}
