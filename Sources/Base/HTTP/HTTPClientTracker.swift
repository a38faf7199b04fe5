internal import EventLoop
internal import Glibc
package import Primitives
internal import Synchronization

/// Tracks a listener's clients and load balancers, so that a drain can wait for them. It outlives a replaced `HTTPServer`.
package final class HTTPClientTracker: Sendable {
    /// Identifies a connection until it is closed.
    typealias Key = Int

    package struct Client: Sendable {
        package let address: String
        package let openedAt: Instant
        package fileprivate(set) var requestCount = 0
        fileprivate let socket: Int32
        /// Since when the connection has been idle; nil during a request.
        fileprivate var silentSince: Instant?
        /// Whether a complete request is being handled, or its response sent.
        fileprivate var awaitsResponse = false
        fileprivate var idleDetector = ClientIdleDetector()
    }

    private struct State {
        var clients: [Key: Client] = [:]
        var balancers = LoadBalancerTracker()
        var lastResponseAt: Instant?
        var isDraining = false
    }

    /// The listener's key in the configuration.
    package let listenerName: String
    private let state = Mutex(State())

    package init(listenerName: String) { self.listenerName = listenerName }

    /// While true, each response closes its connection, so that the client reconnects through the load balancer.
    package var isDraining: Bool {
        get { state.withLock { $0.isDraining } }
        set { state.withLock { $0.isDraining = newValue } }
    }

    package var all: [Client] { state.withLock { Array($0.clients.values) } }
    package var owesResponse: Bool { state.withLock { $0.clients.values.contains(where: \.awaitsResponse) } }
    /// The time of the last response, not counting readiness checks.
    package var lastResponseAt: Instant? { state.withLock { $0.lastResponseAt } }

    package func isInRotation(at now: Instant) -> Bool { state.withLock { $0.balancers.isInRotation(at: now) } }

    /// Closes the connections whose clients have been silent for so long that no further request is expected.
    package func closeIdle(at now: Instant) {
        close { client, since in client.idleDetector.isIdle(since: since, at: now) }
    }

    /// Closes the connections that are between two requests.
    package func closeKeptAlive() { close { client, _ in client.requestCount > 0 } }

    private func close(where isUnwanted: (Client, _ silentSince: Instant) -> Bool) {
        // libmicrohttpd calls `recordClosed` before it closes a socket, so while the lock is held, none of these
        // descriptors can have been reused.
        state.withLock { state in
            for client in state.clients.values {
                if let since = client.silentSince, isUnwanted(client, since) {
                    shutdown(client.socket, Int32(SHUT_RDWR))
                }
            }
        }
    }

    // MARK: On libmicrohttpd's thread

    func recordOpened(_ key: Key, socket: Int32, address: String) {
        let now = Clock.instant()
        state.withLock { $0.clients[key] = Client(address: address, openedAt: now, socket: socket, silentSince: now) }
    }

    func requestBegan(on key: Key) {
        state.withLock { state in
            guard let since = state.clients[key]?.silentSince.take() else { return }
            state.clients[key]?.idleDetector.recordPause(Clock.instant() - since)
        }
    }

    func handlingBegan(on key: Key) { state.withLock { $0.clients[key]?.awaitsResponse = true } }

    func recordResponse(on key: Key, with response: HTTPResponse) {
        let now = Clock.instant()
        state.withLock { state in
            guard response.isReadinessCheck else { return state.lastResponseAt = now }
            // Ignore checks over a Unix socket, where the address is empty: they cannot come from a load balancer.
            guard let address = state.clients[key]?.address, !address.isEmpty else { return }
            state.balancers.recordHealthCheck(by: address, isReady: response.status == 200, at: now)
        }
    }

    func requestEnded(on key: Key) {
        state.withLock { state in
            state.clients[key]?.requestCount += 1
            state.clients[key]?.awaitsResponse = false
            state.clients[key]?.silentSince = Clock.instant()
        }
    }

    func recordClosed(_ key: Key) { state.withLock { $0.clients[key] = nil } }
}
