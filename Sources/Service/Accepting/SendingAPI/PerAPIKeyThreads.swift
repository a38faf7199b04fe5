internal import Platform
internal import Synchronization

/// Runs slow work on one thread per API key, so that a key's requests wait only for each other.
final class PerAPIKeyThreads: Sendable {
    /// The most idle threads that are kept for the next requests, because starting a thread costs as much as parsing one.
    private static let maximumIdleThreads = 4

    private struct State {
        var busy: [String: (thread: WorkThread, users: Int)] = [:]
        var idle: [WorkThread] = []
    }

    private let state = Mutex(State())

    deinit { for thread in state.withLock({ $0.idle }) { thread.stopWithoutWaiting() } }

    func run<Value: Sendable>(for key: String, _ work: @escaping @Sendable () -> Value) async -> Value {
        let thread = state.withLock { state in
            let (thread, users) = state.busy[key] ?? (state.idle.popLast() ?? WorkThread("requests-read"), 0)
            state.busy[key] = (thread, users + 1)
            return thread
        }
        let value = await thread.run(work)
        let surplus = state.withLock { state -> WorkThread? in
            state.busy[key]?.users -= 1
            guard state.busy[key]?.users == 0 else { return nil }
            state.busy[key] = nil
            state.idle.append(thread)
            return state.idle.count > PerAPIKeyThreads.maximumIdleThreads ? state.idle.removeFirst() : nil
        }
        surplus?.stop()
        return value
    }
}
