internal import CLinux
internal import CTLS
internal import Glibc
package import Primitives

/// A byte stream to a peer, over TCP or a Unix socket, in the clear or under TLS. Confined to its loop; at most one task
/// reads and one writes at a time.
///
/// Reading: `readMore` appends what has arrived to `input`, from where the caller takes it. Writing: `write` only queues; what
/// is queued goes out in one piece at `flush`, when a read has to wait, or at the end of the turn. A session that answers
/// what it reads calls `flush` after each burst, or a peer that only writes fills its memory with answers.
/// A deadline that passes leaves the connection open (a session may want to say why it closes); cancelling the task closes it.
///
/// With a `pool`, the socket moves to another loop at the TLS handshake or the first large transfer (`SocketProxy`). Small
/// plaintext exchanges stay here, because passing them to another thread costs as much as their system calls.
package final class Connection {
    /// The most input that may wait to be consumed.
    package static let inputLimit = 4 << 20
    /// `flush` returns once no more than this waits to be sent.
    package static let lowWater = 64 << 10
    /// A connection that moved as much in one turn goes on in the next, so that one fast peer cannot hold the loop.
    static let bytesPerTurn = 512 << 10
    /// Reads are offered at least this much room.
    static let smallestRead = 4 << 10

    package let loop: Loop
    package let peer: SocketAddress
    let core: LoopCore
    package var pool: LoopPool?
    var proxy: SocketProxy?
    var descriptor: Descriptor?
    let raw: Int32
    private(set) var token: UInt64 = 0

    /// What has arrived and is not consumed.
    package var input = StreamBuffer()
    var output = StreamBuffer()
    var stream: TLSStream?

    // Edge-triggered: a flag stays until a call came back short.
    var readable = false
    var writable = false
    var peerFinished = false
    /// Is called once, when the peer has ended its stream, or at once if it has: while an answer is worked out, nobody reads.
    /// What the peer sent before may still wait to be read.
    package var whenPeerEnds: (() -> Void)? {
        didSet { if peerFinished { tellOfEnd() } }
    }
    /// Reads whatever comes, by `receivePresent`, in the place of a task that waits for it: that saves two switches of tasks each time.
    package var whenReadable: (() -> Void)?
    /// Whether cancelling a task that waits here closes the connection. What is only ever ended by `close` does without, which
    /// spares each wait a record of the task.
    package var heedsCancellation = true
    /// Whether the queued output may be written to the socket at an instant. It applies to each write until that output has been
    /// sent. If it is false, the output is discarded and the connection ends.
    package var sendCondition: ((Instant) -> Bool)?
    /// Called when `sendCondition` returns false. If it is set, the output stays queued and the connection stays open.
    var whenConditionFails: (() -> Void)?
    var readsLarge = false
    var isNotedWritten = false

    /// Why it is closed; nil while it is open.
    package private(set) var closedBecause: ConnectionError?
    /// Nothing can be sent any more; what the peer sent before can still be read.
    package internal(set) var writeFailure: ConnectionError?

    var turn: UInt64 = 0
    var bytesThisTurn = 0

    enum Wake { case ready, timedOut, closed }
    var reader: UnsafeContinuation<Wake, Never>?
    var readDeadline = Instant.distantFuture
    var writer: UnsafeContinuation<Wake, Never>?
    var writeDeadline = Instant.distantFuture
    /// The writer goes on when no more than this waits.
    var writerLevel = 0
    /// When the wheel looks at the deadlines next.
    var looksAt = Instant.distantFuture

    /// Takes over a connected (or connecting) socket that is non-blocking and close-on-exec.
    package convenience init(
        adopting descriptor: consuming Descriptor, peer: SocketAddress, on loop: Loop
    ) throws(ConnectionError) {
        if case .ip = peer { descriptor.set(Int32(TCP_NODELAY), level: Int32(IPPROTO_TCP)) }
        try self.init(borrowing: descriptor.raw, peer: peer, on: loop)
        self.descriptor = consume descriptor
    }

    /// The caller keeps the descriptor open until the connection is closed.
    init(borrowing raw: Int32, peer: SocketAddress, on loop: Loop) throws(ConnectionError) {
        self.loop = loop
        self.peer = peer
        self.raw = raw
        core = loop.core
        let events = EPOLLIN.rawValue | EPOLLOUT.rawValue | EPOLLRDHUP.rawValue | EPOLLET.rawValue
        do {
            token = try core.register(.connection(.passUnretained(self)), descriptor: raw, events: events)
        } catch {
            closedBecause = .system(error)
            throw .system(error)
        }
    }

    deinit { shut(.closed) }

    package var isOpen: Bool { closedBecause == nil }

    /// Protocol and cipher, under TLS.
    package var tls: TLSInfo? { stream?.info ?? proxy?.tls }

    package var local: SocketAddress {
        isOpen ? SocketAddress(of: raw, by: { getsockname($0, $1, $2) }) ?? .unix("") : .unix("")
    }

    // MARK: The end

    /// Sends what can be sent at once, then closes. Whoever waits goes on with an error. Closing twice is no mistake.
    package func close() { shut(.closed) }

    /// Closes without a word and without leaving anything behind in the kernel (RST instead of FIN).
    package func abort() {
        guard isOpen else { return }
        var linger = linger(l_onoff: 1, l_linger: 0)
        setsockopt(raw, SOL_SOCKET, SO_LINGER, &linger, socklen_t(MemoryLayout<Glibc.linger>.size))
        writeFailure = .closed
        shut(.closed)
    }

    func shut(_ reason: ConnectionError) {
        guard closedBecause == nil else { return }
        if writeFailure == nil, !output.isEmpty { sendQueued() }
        if writeFailure == nil { stream?.sayGoodbye() }
        closedBecause = reason
        if let proxy = proxy.take() {
            core.forget(token)
            proxy.request { [hasFailed = writeFailure != nil] in $0.close(discardingOutput: hasFailed) }
        } else {
            core.unregister(token, descriptor: raw)
        }
        descriptor = nil
        stream = nil
        sendCondition = nil
        input.release(to: core.pool)
        output.release(to: core.pool)
        resumeReader(.closed)
        resumeWriter(.closed)
    }

    /// Tells the peer that nothing more comes; reading goes on. Flush before.
    package func shutdownWrite() {
        guard isOpen, writeFailure == nil else { return }
        sendQueued()
        if let proxy {
            proxy.request { $0.connection?.shutdownWrite() }
        } else {
            stream?.sayGoodbye()
            shutdown(raw, Int32(SHUT_WR))
        }
        writeFailure = .closed
    }

    // MARK: Reading

    /// Waits until something arrives and appends it to `input`; false at the end of the stream.
    package func readMore(deadline: Instant) async throws(ConnectionError) -> Bool {
        while true {
            if let closedBecause { throw closedBecause }
            guard input.count < Connection.inputLimit else { throw .inputLimit }
            if hadItsShare {
                await untilNextTurn()
                continue
            }
            switch receive() {
            case .moved(let count):
                spend(count)
                return true
            case .end: return false
            case .wouldBlock: try await untilReadable(deadline: deadline)
            case .failed(let error): throw error
            }
        }
    }

    /// Keeps the next read small, even if the previous one filled its buffer.
    package func limitNextRead() { readsLarge = false }

    package enum Step: Sendable {
        case moved(Int), end, wouldBlock
        case failed(ConnectionError)
    }

    func receive() -> Step {
        if let proxy = readsLarge ? moveToPool() : proxy { return receive(from: proxy) }
        // A stream of large reads gets large buffers; a dialogue keeps the small one.
        let room = input.reserve(readsLarge ? 64 << 10 : Connection.smallestRead, from: core.pool)
        let step: Step
        if let stream {
            step = stream.read(into: room)
        } else {
            step = receivePlain(into: room)
        }
        if case .moved(let count) = step {
            input.filled(count)
            readsLarge = count == room.count
        }
        return step
    }

    private func receivePlain(into room: UnsafeMutableRawBufferPointer) -> Step {
        while readable {
            let count = recv(raw, room.baseAddress, room.count, 0)
            if count > 0 {
                if count < room.count, !peerFinished { readable = false }
                return .moved(count)
            }
            if count == 0 { return .end }
            switch errno {
            case EINTR: continue
            case EAGAIN: readable = false
            default: return .failed(.reset(errno))
            }
        }
        return .wouldBlock
    }

    func untilReadable(deadline: Instant) async throws(ConnectionError) {
        if !output.isEmpty { sendQueued() }
        if input.isEmpty { input.release(to: core.pool) } else { input.settle(core.pool) }
        precondition(reader == nil, "two tasks read from one connection")
        readDeadline = deadline
        look(at: deadline)
        try check(await suspend(to: .read))
    }
}
