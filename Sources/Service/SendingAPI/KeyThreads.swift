internal import Platform
internal import Synchronization

/// Runs slow work on one thread per API key, so that a key's requests wait only for each other. Idle threads are stopped.
final class KeyThreads: Sendable {
    private let threads = Mutex<[String: (thread: WorkThread, users: Int)]>([:])

    func run<Value: Sendable>(for key: String, _ work: @escaping @Sendable () -> Value) async -> Value {
        let thread = threads.withLock { threads in
            let (thread, users) = threads[key] ?? (WorkThread("requests-read"), 0)
            threads[key] = (thread, users + 1)
            return thread
        }
        let value = await thread.run(work)
        let isIdle = threads.withLock { threads in
            threads[key]?.users -= 1
            return threads[key]?.users == 0 && threads.removeValue(forKey: key) != nil
        }
        if isIdle { thread.stop() }
        return value
    }
}
