internal import Primitives

/// Forwards a connection's reads and writes to its socket after that has moved to a `LoopPool`. Confined to the connection's loop.
///
/// Requests to the pool and the pool's reports stay in order. Each turn sends one batch to each other loop (`Loop.postBatched`).
final class SocketProxy {
    /// How long the pool may send output that has a `sendCondition` before the connection's loop must recheck that condition.
    static let sendPermitDuration = Duration.milliseconds(50)

    private let homeLoop: Loop
    private let socket: PooledSocket
    var tls: TLSInfo?
    /// A read was requested, and its result has not been consumed.
    var isReading = false
    var input: PooledSocket.Input?
    /// The `sendCondition` of the last output that had one.
    var sendCondition: ((Instant) -> Bool)?
    private var submittedByteCount = 0
    /// The number of bytes sent, as of the pool's last report.
    var sentByteCount = 0

    init(for socket: PooledSocket, on home: Loop) {
        self.socket = socket
        self.homeLoop = home
    }

    var unsentByteCount: Int { submittedByteCount - sentByteCount }

    func postToSocket(_ work: @escaping @Sendable (PooledSocket) -> Void) {
        homeLoop.postBatched(to: socket.loop) { [socket] _ in work(socket) }
    }

    func read(large: Bool) {
        guard !isReading else { return }
        isReading = true
        postToSocket { $0.read(large: large) }
    }

    func write(_ bytes: ArraySlice<UInt8>, permit: Instant? = nil) {
        submittedByteCount += bytes.count
        postToSocket { $0.write(bytes, permit: permit) }
    }

    /// Runs an operation on the socket's loop. Closing the connection aborts the operation; cancelling the caller's task does not.
    func run<Value: Sendable>(
        _ operation: @escaping @Sendable (Connection) async throws(ConnectionError) -> Value
    ) async throws(ConnectionError) -> Value {
        let result: Result<Value, ConnectionError> = await withUnsafeContinuation { continuation in
            postToSocket { [homeLoop] socket in
                socket.loop.spawnLocal {
                    let result = await SocketProxy.result(of: operation, on: socket.connection)
                    socket.reportToHomeLoop()
                    socket.loop.postBatched(to: homeLoop) { _ in continuation.resume(returning: result) }
                }
            }
        }
        return try result.get()
    }

    private static func result<Value>(
        of operation: (Connection) async throws(ConnectionError) -> Value, on connection: Connection?
    ) async -> Result<Value, ConnectionError> {
        guard let connection else { return .failure(.closed) }
        do {
            return .success(try await operation(connection))
        } catch {
            return .failure(error)
        }
    }

    /// Cancels the outstanding read, before an operation that reads from the socket itself.
    func cancelRead() {
        if isReading { postToSocket { $0.connection?.whenReadable = nil } }
    }
}
