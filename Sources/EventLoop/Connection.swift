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
    private var descriptor: Descriptor?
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
    /// Checked immediately before each write to the socket, until the queued output has been sent. If it is false, the output
    /// is discarded and the connection ends.
    package var sendCondition: (() -> Bool)?
    private var readsLarge = false
    var isNotedWritten = false

    /// Why it is closed; nil while it is open.
    package private(set) var closedBecause: ConnectionError?
    /// Nothing can be sent any more; what the peer sent before can still be read.
    package private(set) var writeFailure: ConnectionError?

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
    package init(adopting descriptor: consuming Descriptor, peer: SocketAddress, on loop: Loop) throws(ConnectionError)
    {
        self.loop = loop
        self.peer = peer
        core = loop.core
        raw = descriptor.raw
        if case .ip = peer { descriptor.set(Int32(TCP_NODELAY), level: Int32(IPPROTO_TCP)) }
        self.descriptor = consume descriptor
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
    package var tls: TLSInfo? { stream?.info }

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
        core.unregister(token, descriptor: raw)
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
        stream?.sayGoodbye()
        shutdown(raw, Int32(SHUT_WR))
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

    package enum Step {
        case moved(Int), end, wouldBlock
        case failed(ConnectionError)
    }

    func receive() -> Step {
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

    // MARK: Writing

    /// Queues bytes; they go out at `flush`, when a read has to wait, or at the end of the turn.
    package func write(_ bytes: [UInt8]) { bytes.withUnsafeBytes { write($0) } }

    package func write(_ bytes: ArraySlice<UInt8>) { bytes.withUnsafeBytes { write($0) } }

    package func write(_ bytes: UnsafeRawBufferPointer) {
        guard isOpen, writeFailure == nil, !bytes.isEmpty else { return }
        var rest = bytes
        // A large piece with nothing before it need not be copied.
        if bytes.count >= BufferPool.pieceSize, output.isEmpty, stream == nil {
            if case .moved(let count) = sendPlain(bytes) { rest = UnsafeRawBufferPointer(rebasing: bytes[count...]) }
            if rest.isEmpty || writeFailure != nil { return }
        }
        output.append(rest, from: core.pool)
        if output.count >= Connection.lowWater {
            sendQueued()
        } else if !isNotedWritten {
            isNotedWritten = true
            core.noteWritten(token)
        }
    }

    package enum FlushLevel { case empty, lowWater }

    /// Sends what is queued, and waits until no more is left than the level: that is the backpressure of a slow reader.
    package func flush(until level: FlushLevel = .lowWater, deadline: Instant) async throws(ConnectionError) {
        let limit = level == .empty ? 0 : Connection.lowWater
        if let closedBecause { throw closedBecause }
        if !output.isEmpty { sendQueued() }
        while true {
            if let closedBecause { throw closedBecause }
            if let writeFailure { throw writeFailure }
            if output.count <= limit { break }
            try await untilWritable(level: limit, deadline: deadline)
        }
        if hadItsShare { await untilNextTurn() }
    }

    /// Bytes that wait to be sent.
    package var queuedOutput: Int { output.count }

    func untilWritable(level: Int, deadline: Instant) async throws(ConnectionError) {
        precondition(writer == nil, "two tasks write to one connection")
        writerLevel = level
        writeDeadline = deadline
        look(at: deadline)
        try check(await suspend(to: .write))
    }

    /// Sends until nothing is queued or the socket takes no more.
    func sendQueued() {
        while !output.isEmpty, writeFailure == nil {
            guard sendCondition?() ?? true else {
                // The reader sees the end of the stream, and closes the connection.
                shutdown(raw, Int32(SHUT_RDWR))
                failWriting(.closed)
                break
            }
            let step = output.withUnreadBytes { bytes in stream?.write(bytes) ?? sendPlain(bytes) }
            switch step {
            case .moved(let count):
                output.consume(count)
                spend(count)
            case .wouldBlock: return
            case .end: failWriting(.closed)
            case .failed(let error): failWriting(error)
            }
        }
        sendCondition = nil
        output.release(to: core.pool)
    }

    private func sendPlain(_ bytes: UnsafeRawBufferPointer) -> Step {
        while writable {
            let count = send(raw, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
            // After a short send the next one says EAGAIN, which makes sure of the edge to come.
            if count >= 0 { return .moved(count) }
            switch errno {
            case EINTR: continue
            case EAGAIN: writable = false
            default:
                failWriting(.reset(errno))
                return .failed(.reset(errno))
            }
        }
        return .wouldBlock
    }

    func failWriting(_ error: ConnectionError) {
        if writeFailure == nil { writeFailure = error }
        resumeWriter(.ready)
    }

    func flushAtEndOfTurn() {
        isNotedWritten = false
        if isOpen, !output.isEmpty { sendQueued() }
    }
}
