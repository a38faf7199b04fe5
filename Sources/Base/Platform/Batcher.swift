internal import Synchronization

/// Group commit: callers that arrive while a batch is running share the next batch and its result. If idle, a batch starts at once.
package final class Batcher<Item: Sendable, Outcome: Sendable>: Sendable {
    private typealias Call = (items: [Item], caller: CheckedContinuation<Outcome, Never>)

    /// The calls that wait for the next batch; nil while no batch is running.
    private let waitingCalls = Mutex<[Call]?>(nil)

    package init() {}

    /// - Parameter work: Processes a batch. It must be the same for all callers, because one caller's closure runs for all.
    package func run(_ items: [Item], _ work: @escaping @Sendable ([Item]) async -> Outcome) async -> Outcome {
        await withCheckedContinuation { caller in
            let isFirst = waitingCalls.withLock { calls in
                if calls?.append((items, caller)) != nil { return false }
                calls = [(items, caller)]
                return true
            }
            guard isFirst else { return }
            // Detached, so that a crash is not blamed on the first caller's activity.
            Task.detached(executorPreference: TaskPool.shared) { [self] in
                while let calls = takeWaiting() {
                    let outcome = await work(calls.flatMap { $0.items })
                    for call in calls { call.caller.resume(returning: outcome) }
                }
            }
        }
    }

    private func takeWaiting() -> [Call]? {
        waitingCalls.withLock { waiting in
            guard let calls = waiting.take(), !calls.isEmpty else { return nil }
            waiting = []
            return calls
        }
    }
}
