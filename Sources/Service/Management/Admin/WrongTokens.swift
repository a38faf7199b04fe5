internal import EventLoop
internal import Logging
internal import Primitives
internal import Synchronization

/// Counts and logs requests with a wrong admin token. It bans nobody, because a guesser may share the operator's address.
final class WrongTokens: Sendable {
    private struct State {
        var count: UInt64 = 0
        var minuteBegan = Clock.instant()
        var loggedClients: Set<String> = []
    }

    private static let maximumLinesPerMinute = 10

    private let state = Mutex(State())

    var count: UInt64 { state.withLock { $0.count } }

    /// Logs each client once a minute.
    func record(from client: String, in log: LogWriter, at now: Instant = Clock.instant()) {
        let total: UInt64? = state.withLock { state in
            state.count += 1
            if now - state.minuteBegan >= .minutes(1) { (state.minuteBegan, state.loggedClients) = (now, []) }
            let isLogged =
                state.loggedClients.count < Self.maximumLinesPerMinute && state.loggedClients.insert(client).inserted
            return isLogged ? state.count : nil
        }
        if let total {
            log.log("admin-token-refused", .warning, [.init("client", client), .init("total", "\(total)")])
        }
    }
}
