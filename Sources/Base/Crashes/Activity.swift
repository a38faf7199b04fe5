internal import CCrash
internal import Glibc
package import Primitives
internal import Synchronization

/// The message, broadcast or request being processed, so that a crash record can name it (`architecture.md`, 'Crashes').
///
/// Synchronous code marks its thread with `begin`, and asynchronous code runs in an `ActivityScope`. A thread's mark takes
/// precedence over the scope. Only the signal handler acts on an activity, so the protocol state machines stay deterministic.
// Sendable: `raw` points only to string literals and to the client name of an `ActivityScope`, which outlives the work.
package struct Activity: @unchecked Sendable {
    package enum Kind: String, Sendable {
        case message, broadcast
        /// An HTTP request or SMTP submission. Its ID is a checksum of its content, so a retry has the same ID.
        case request, submission

        fileprivate var name: StaticString {
            switch self {
            case .message: "message"
            case .broadcast: "broadcast"
            case .request: "request"
            case .submission: "submission"
            }
        }
    }

    /// Restores the thread's previous activity.
    package struct RestorePoint {
        fileprivate let previous: Activity

        package func end() { baton_set_activity(previous.raw) }
    }

    fileprivate var raw: baton_activity

    /// The calling code's activity, for work that it passes to another thread and waits for.
    package static var current: Activity {
        let marked = baton_current_activity()
        return marked.kind != nil ? Activity(raw: marked) : ActivityScope.current?.activity ?? Activity()
    }

    /// Marks the thread until `RestorePoint.end`, which must be called before the task next suspends.
    package func begin() -> RestorePoint {
        defer { baton_set_activity(raw) }
        return RestorePoint(previous: Activity(raw: baton_current_activity()))
    }

    package static func begin(_ stage: StaticString, of message: MessageID) -> RestorePoint {
        Activity(.message, message.ulid, stage).begin()
    }

    package func run<Result, Failure>(_ work: () throws(Failure) -> Result) throws(Failure) -> Result {
        let mark = begin()
        defer { mark.end() }
        return try work()
    }

    /// Installs the handler for fatal signals, which appends a record to this file (-1 for none).
    package static func installCrashHandler(in file: CInt, version: String) {
        // The signal handler calls this closure. That is safe, because reading a task-local value takes no lock.
        baton_record_crashes(file, version) { ActivityScope.current?.storedActivity.raw ?? baton_activity() }
    }

    /// Gives the calling thread a separate stack for the signal handler, so that a stack overflow is recorded too.
    package static func installSignalStack() { baton_prepare_thread_for_crash() }
}

extension Activity {
    /// An activity that names no item.
    package init() { raw = baton_activity() }

    package init(_ kind: Kind, _ id: ULID, _ stage: StaticString) {
        // A literal's bytes are permanent and end with a NUL.
        func text(_ literal: StaticString) -> UnsafePointer<CChar> {
            UnsafeRawPointer(literal.utf8Start).assumingMemoryBound(to: CChar.self)
        }
        raw = baton_activity(kind: text(kind.name), stage: text(stage), client: nil, high: id.high, low: id.low)
    }
}

/// The activity of a task and of the tasks that it starts.
// Sendable: `lock` guards `storedActivity` and `clientNameBuffer`. Only the signal handler, which must not wait, reads
// them without it.
package final class ActivityScope: @unchecked Sendable {
    @TaskLocal fileprivate static var current: ActivityScope?
    private static let clientNameCapacity = 65

    private let lock = Mutex(())
    fileprivate var storedActivity = Activity()
    /// The client's name as a C string, for the signal handler. It is freed with the scope.
    private let clientNameBuffer = UnsafeMutablePointer<CChar>.allocate(capacity: ActivityScope.clientNameCapacity)

    package init(_ activity: Activity = Activity(), clientNameBuffer: String = "") {
        self.clientNameBuffer.initialize(repeating: 0, count: ActivityScope.clientNameCapacity)
        setClientName(clientNameBuffer)
        self.activity = activity
    }

    deinit { clientNameBuffer.deallocate() }

    package var activity: Activity {
        get { lock.withLock { _ in storedActivity } }
        set {
            lock.withLock { _ in
                storedActivity = newValue
                storedActivity.raw.client = UnsafePointer(clientNameBuffer)
            }
        }
    }

    package func setClientName(_ name: String) {
        lock.withLock { _ in _ = strncpy(clientNameBuffer, name, ActivityScope.clientNameCapacity - 1) }
    }

    package func run<Result>(
        isolation: isolated (any Actor)? = #isolation, _ work: () async -> Result
    ) async -> Result {
        // Clear the activity afterwards, so that a crash in a task that outlives `work` is not blamed on this item.
        defer { activity = Activity() }
        return await ActivityScope.$current.withValue(self) {
            // The closure stays on the caller's actor only if it captures it (SE-0420). Elsewhere, each suspension of `work`
            // would cost three jobs instead of one.
            _ = isolation
            return await work()
        }
    }
}
