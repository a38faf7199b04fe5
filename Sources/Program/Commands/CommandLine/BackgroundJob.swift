internal import Platform
internal import Synchronization

/// Blocking work on a thread of its own, so that a command can prepare its next request meanwhile.
final class BackgroundJob<Value: Sendable> {
    private final class Outcome: Sendable {
        let result = Mutex<Result<Value, any Error>>(.failure(CancellationError()))
    }

    private let outcome = Outcome()
    private let thread: SystemThread

    init(_ work: @escaping @Sendable () throws -> Value) {
        thread = SystemThread("job") { [outcome] in
            let result = Result(catching: work)
            outcome.result.withLock { $0 = result }
        }
    }

    // A command that fails must not exit while a thread is using libcurl.
    deinit { thread.join() }

    /// Waits for the work to end.
    func value() throws -> Value {
        thread.join()
        return try outcome.result.withLock { $0 }.get()
    }
}
