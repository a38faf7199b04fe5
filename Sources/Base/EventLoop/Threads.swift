internal import CLinux
internal import Glibc
internal import Synchronization

/// Runs `body` on a new thread, which ends with it.
package func detachThread(_ body: @escaping @Sendable () -> Void) throws(SystemError) {
    let box = Unmanaged.passRetained(ThreadBody(body))
    var thread = pthread_t()
    let result = pthread_create(
        &thread, nil,
        { argument in
            if let argument { Unmanaged<ThreadBody>.fromOpaque(argument).takeRetainedValue().run() }
            return nil
        }, box.toOpaque())
    guard result == 0 else {
        box.release()
        throw SystemError("pthread_create", result)
    }
    pthread_detach(thread)
}

private final class ThreadBody: Sendable {
    let run: @Sendable () -> Void
    init(_ run: @escaping @Sendable () -> Void) { self.run = run }
}

/// Resumes one waiting task with the first value that any thread provides, such as a result or a cancellation.
final class OneShot<Value: Sendable>: Sendable {
    private enum State { case notYetWaiting, waiting(UnsafeContinuation<Value, Never>), finished }

    private let state = Mutex(State.notYetWaiting)

    var isFinished: Bool { state.withLock { if case .finished = $0 { true } else { false } } }

    /// Stores the caller's continuation. Returns false if `finish` has already been called.
    func registerWaiter(_ continuation: UnsafeContinuation<Value, Never>) -> Bool {
        state.withLock { state in
            guard case .notYetWaiting = state else { return false }
            state = .waiting(continuation)
            return true
        }
    }

    func finish(_ value: Value) {
        let continuation = state.withLock { state -> UnsafeContinuation<Value, Never>? in
            defer { state = .finished }
            if case .waiting(let continuation) = state { return continuation }
            return nil
        }
        continuation?.resume(returning: value)
    }
}
