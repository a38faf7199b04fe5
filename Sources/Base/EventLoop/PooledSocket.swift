internal import Primitives

/// The worker loop's side of a connection whose socket has moved to a `LoopPool`. It carries out the `SocketProxy`'s requests.
///
/// It reads only on request, and only as much as the connection itself would. A pool therefore adds no buffers, and the
/// memory limits of the connection's owner stay exact.
// Sendable: after `init`, its variables are used only on `loop`.
final class PooledSocket: @unchecked Sendable {
    let loop: Loop
    private let homeLoop: Loop
    /// Identifies the connection on `homeLoop`, the loop that the socket was moved from.
    private let homeConnectionToken: UInt64
    /// Stays open until `close`, even after an error, because the home loop still sets socket options on this descriptor.
    private var descriptor: Descriptor?
    private(set) var connection: Connection?
    private var writtenByteCount = 0
    private var isAwaitingSendPermit = false

    /// A connection's unread input on its way to another loop.
    // Sendable: filled on one loop, and then used only on the other.
    final class Input: @unchecked Sendable {
        var bytes = StreamBuffer()
        let readResult: Connection.IOResult
        let didFillBuffer: Bool

        init(_ step: Connection.IOResult, from connection: Connection) {
            self.readResult = step
            didFillBuffer = connection.usesLargeReads
            guard !connection.input.isEmpty else {
                connection.input.release(to: connection.core.bufferPool)
                return
            }
            connection.input.shrink(connection.core.bufferPool)
            swap(&bytes, &connection.input)
        }
    }

    init(_ descriptor: consuming Descriptor?, of connection: Connection, on loop: Loop) {
        self.descriptor = descriptor
        self.loop = loop
        homeLoop = connection.loop
        homeConnectionToken = connection.epollToken
    }

    func open(_ raw: Int32, peer: SocketAddress) {
        do {
            let connection = try Connection(borrowing: raw, peer: peer, on: loop)
            // Try the socket at once instead of waiting for epoll. If it is not ready, that wastes only one system call.
            (connection.isSocketReadable, connection.isSocketWritable) = (true, true)
            connection.honoursCancellation = false
            connection.whenPeerEnds = { [unowned self] in reportToHomeLoop { $0.handlePeerEnd() } }
            connection.whenSendConditionFails = { [unowned self] in requestSendPermit() }
            self.connection = connection
        } catch {
            reportToHomeLoop { $0.tearDown(error) }
        }
    }

    func close(discardingOutput: Bool) {
        if discardingOutput { connection?.failWriting(.closed) }
        connection?.close()
        connection = nil
        descriptor = nil
    }

    func read(large: Bool) {
        connection?.usesLargeReads = large
        connection?.whenReadable = { [unowned self] in receive() }
        receive()
    }

    private func receive() {
        guard let connection else { return }
        let step = connection.receiveAvailable()
        if case .wouldBlock = step { return }
        connection.whenReadable = nil
        let input = Input(step, from: connection)
        reportToHomeLoop { $0.inputArrived(input) }
    }

    /// - Parameter permit: The deadline for sending the bytes. To send later, the home loop must first recheck `sendCondition`.
    func write(_ bytes: ArraySlice<UInt8>, permit: Instant?) {
        if let permit { connection?.sendCondition = { $0 <= permit } }
        writtenByteCount += bytes.count
        connection?.write(bytes)
    }

    private func requestSendPermit() {
        guard !isAwaitingSendPermit else { return }
        isAwaitingSendPermit = true
        reportToHomeLoop { $0.renewSendPermit() }
    }

    func renew(permit: Instant) {
        isAwaitingSendPermit = false
        guard let connection, connection.sendCondition != nil else { return }
        connection.sendCondition = { $0 <= permit }
        connection.handleWritable()
    }

    /// Runs `work` on the home loop, unless the connection has closed there. Each report also carries the count of
    /// bytes sent.
    func reportToHomeLoop(_ work: @escaping @Sendable (Connection) -> Void = { _ in }) {
        let (sent, failure) = (writtenByteCount - (connection?.queuedByteCount ?? 0), connection?.writeFailure)
        loop.postBatched(to: homeLoop) { [homeConnectionToken] home in
            guard let connection = home.core.connection(homeConnectionToken) else { return }
            connection.proxy?.sentByteCount = sent
            if let failure { connection.failWriting(failure) }
            work(connection)
        }
    }
}
