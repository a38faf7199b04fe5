internal import Primitives

/// Stands for a connection's socket after it has moved to a pool. Confined to the connection's loop.
///
/// Requests and reports travel in order, in one batch per turn and loop (`Loop.send`).
final class SocketProxy {
    /// How long the pool may send conditional output before it has to ask again.
    static let permitTime = Duration.milliseconds(50)

    private let home: Loop
    private let socket: PooledSocket
    var tls: TLSInfo?
    /// A read was requested, and its result has not been consumed.
    fileprivate(set) var isReading = false
    fileprivate(set) var input: PooledSocket.Input?
    /// The `sendCondition` of the last output that had one.
    fileprivate var condition: ((Instant) -> Bool)?
    private var written = 0
    /// As of the last report.
    var sent = 0

    fileprivate init(for socket: PooledSocket, on home: Loop) {
        self.socket = socket
        self.home = home
    }

    var unsent: Int { written - sent }

    func request(_ work: @escaping @Sendable (PooledSocket) -> Void) {
        home.send(to: socket.loop) { [socket] _ in work(socket) }
    }

    fileprivate func read(large: Bool) {
        guard !isReading else { return }
        isReading = true
        request { $0.read(large: large) }
    }

    func write(_ bytes: ArraySlice<UInt8>, permit: Instant? = nil) {
        written += bytes.count
        request { $0.write(bytes, permit: permit) }
    }

    /// Runs an operation on the socket's loop. Closing the connection ends it; cancelling the task does not.
    func run<Value: Sendable>(
        _ operation: @escaping @Sendable (Connection) async throws(ConnectionError) -> Value
    ) async throws(ConnectionError) -> Value {
        let result: Result<Value, ConnectionError> = await withUnsafeContinuation { continuation in
            request { [home] socket in
                socket.loop.spawnLocal {
                    let result = await SocketProxy.result(of: operation, on: socket.connection)
                    socket.report()
                    socket.loop.send(to: home) { _ in continuation.resume(returning: result) }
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

    /// For an operation that reads by itself.
    func cancelRead() {
        if isReading { request { $0.connection?.whenReadable = nil } }
    }
}

extension Connection {
    /// Moves the socket to `pool`, if there is one. Returns the proxy, also that of an earlier move.
    @discardableResult
    func moveToPool() -> SocketProxy? {
        guard proxy == nil, let pool, isOpen, stream == nil, writer == nil else { return proxy }
        core.stopEvents(of: raw)
        let proxy = SocketProxy(for: PooledSocket(descriptor.take(), of: self, on: pool.nextLoop()), on: loop)
        self.proxy = proxy
        proxy.request { [raw, peer] in $0.open(raw, peer: peer) }
        sendQueued()
        if reader != nil || whenReadable != nil { proxy.read(large: readsLarge) }
        return proxy
    }

    /// Runs `work` on the loop that has the socket, which saves passing each read between two threads. It gets a connection
    /// with this one's unread input, and may only read from it.
    ///
    /// No earlier read may have timed out.
    package func withSocket<Value: Sendable>(
        _ work: @escaping @Sendable (Connection) async throws(ConnectionError) -> Value
    ) async throws(ConnectionError) -> Value {
        guard let proxy else { return try await work(self) }
        precondition(!proxy.isReading, "an earlier read would take the input")
        sendQueued()
        let unread = PooledSocket.Input(.wouldBlock, from: self)
        let (value, rest) = try await proxy.run { socket throws(ConnectionError) in
            socket.append(unread)
            return (try await work(socket), PooledSocket.Input(.wouldBlock, from: socket))
        }
        if let closedBecause { throw closedBecause }
        append(rest)
        return value
    }

    /// Appends what the pool has read to `input`, or asks for a read.
    func receive(from proxy: SocketProxy) -> Step {
        guard let arrived = proxy.input.take() else {
            proxy.read(large: readsLarge)
            return .wouldBlock
        }
        proxy.isReading = false
        append(arrived)
        return arrived.step
    }

    private func append(_ arrived: PooledSocket.Input) {
        readsLarge = arrived.isFull
        if input.isEmpty { swap(&input, &arrived.bytes) }
        arrived.bytes.withUnreadBytes { if !$0.isEmpty { input.append($0, from: core.pool) } }
        arrived.bytes.release(to: core.pool)
    }

    func inputArrived(_ input: PooledSocket.Input) {
        proxy?.input = input
        read()
    }

    /// Passes the queued output to the pool.
    func sendQueued(through proxy: SocketProxy) {
        var permit: Instant?
        if let condition = sendCondition {
            proxy.condition = condition
            permit = self.permit(by: condition)
            guard permit != nil else { return }
        }
        proxy.write(output.withUnreadBytes { Array($0)[...] }, permit: permit)
    }

    func renewPermit() {
        guard let proxy, let permit = proxy.condition.flatMap(permit) else { return }
        proxy.request { $0.renew(permit: permit) }
    }

    /// Ends the connection, and returns nil, unless the condition holds for the whole time of a permit.
    private func permit(by condition: (Instant) -> Bool) -> Instant? {
        let end = Clock.instant() + SocketProxy.permitTime
        if condition(end) { return end }
        withholdOutput()
        return nil
    }
}
