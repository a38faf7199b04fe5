internal import Synchronization

/// Remembers a database's last failure for `baton status`.
package final class DatabaseHealth: Sendable {
    private let lastFailure = Mutex<DatabaseError?>(nil)

    package init() {}

    package var failure: DatabaseError? { lastFailure.withLock { $0 } }

    /// Runs an operation and records its result. A damage error is never cleared here, since reads of intact pages still succeed.
    package func runRecordingFailure<Value>(_ work: () throws(DatabaseError) -> Value) -> Result<Value, DatabaseError> {
        let result = Result(catching: work)
        lastFailure.withLock { last in
            guard last?.isDamaged != true else { return }
            if case .failure(let error) = result { last = error } else { last = nil }
        }
        return result
    }

    /// Clears the failure after the damaged files were removed.
    package func reset() { lastFailure.withLock { $0 = nil } }
}
