internal import CLinux
internal import CTLS
internal import Glibc
package import Primitives

/// A byte stream over TCP or a Unix socket, with or without TLS. It is confined to its loop. At most one task may read
/// and one may write at a time.
///
/// `readMore` appends received bytes to `input`, where the caller consumes them. `write` only queues bytes. They are
/// sent together at `flush`, when a read has to wait, or at the end of the loop's turn. A session must call `flush`
/// after each burst of replies, or a peer that never reads would fill memory with them. A missed deadline leaves the
/// connection open, so that the session can send a final reply. Cancelling the task closes it.
///
/// If `workerPool` is set, the socket moves to a worker loop at the TLS handshake or the first large transfer
/// (`SocketProxy`). Small plaintext exchanges stay on `loop`, because passing them to another thread costs as much as
/// their system calls.
package final class Connection {
    /// The limit on unconsumed bytes in `input`.
    package static let inputLimit = 4 << 20
    /// By default, `flush` returns once at most this many bytes are still queued.
    package static let outputLowWaterMark = 64 << 10
    /// A connection that has transferred this many bytes in one turn waits for the next, so that one fast peer cannot monopolize
    /// the loop.
    static let bytesPerTurn = 512 << 10
    /// The minimum free buffer space for a read.
    static let minimumReadSize = 4 << 10

    package let loop: Loop
    package let peer: SocketAddress
    let core: LoopCore
    package var workerPool: LoopPool?
    var proxy: SocketProxy?
    var descriptor: Descriptor?
    let rawDescriptor: Int32
    private(set) var epollToken: UInt64 = 0

    /// The received bytes that have not been consumed yet.
    package var input = StreamBuffer()
    var output = StreamBuffer()
    var tlsStream: TLSStream?

    // Events are edge-triggered, so a readiness flag stays set until a system call shows that the socket is drained or
    // full.
    var isSocketReadable = false
    var isSocketWritable = false
    var hasPeerClosed = false
    /// Called once when the peer closes its side, or immediately if it already has. This detects a disconnect while no
    /// task is reading. Earlier input may still be unread.
    package var whenPeerEnds: (() -> Void)? {
        didSet { if hasPeerClosed { notifyPeerEnded() } }
    }
    /// Called when input arrives, and should read it with `receiveAvailable`. This takes two task switches fewer than resuming a
    /// waiting task.
    package var whenReadable: (() -> Void)?
    /// Whether cancelling a waiting task closes the connection. Turning it off saves a cancellation handler for each
    /// wait.
    package var honoursCancellation = true
    /// Checked with the current time before each write to the socket, until the queued output has been sent. If it returns false,
    /// the output is discarded and the connection ends.
    package var sendCondition: ((Instant) -> Bool)?
    /// Called when `sendCondition` returns false. With this callback set, the output stays queued and the connection stays open.
    var whenSendConditionFails: (() -> Void)?
    var usesLargeReads = false
    private var isReadLimited = false
    var isFlushScheduled = false

    /// Why the connection was closed; nil while it is open.
    package private(set) var closeReason: ConnectionError?
    /// Why nothing more can be sent; nil while sending works. Input that has already arrived can still be read.
    package internal(set) var writeFailure: ConnectionError?

    var budgetTurnNumber: UInt64 = 0
    var bytesThisTurn = 0

    enum WakeReason { case ready, timedOut, closed }
    var waitingReader: UnsafeContinuation<WakeReason, Never>?
    var readDeadline = Instant.distantFuture
    var waitingWriter: UnsafeContinuation<WakeReason, Never>?
    var writeDeadline = Instant.distantFuture
    /// The waiting writer resumes when at most this many bytes are queued.
    var writerResumeThreshold = 0
    /// When the deadline wheel next checks this connection's deadlines.
    var nextDeadlineCheck = Instant.distantFuture

    /// Takes over a connected (or connecting) socket that is non-blocking and close-on-exec.
    package convenience init(
        adopting descriptor: consuming Descriptor, peer: SocketAddress, on loop: Loop
    ) throws(ConnectionError) {
        if case .ip = peer { descriptor.setSocketOption(Int32(TCP_NODELAY), level: Int32(IPPROTO_TCP)) }
        try self.init(borrowing: descriptor.raw, peer: peer, on: loop)
        self.descriptor = consume descriptor
    }

    /// Uses a socket without owning it. The caller must keep the descriptor open until the connection is closed.
    init(borrowing raw: Int32, peer: SocketAddress, on loop: Loop) throws(ConnectionError) {
        self.loop = loop
        self.peer = peer
        self.rawDescriptor = raw
        core = loop.core
        let events = EPOLLIN.rawValue | EPOLLOUT.rawValue | EPOLLRDHUP.rawValue | EPOLLET.rawValue
        do {
            epollToken = try core.register(.connection(.passUnretained(self)), descriptor: raw, events: events)
        } catch {
            closeReason = .system(error)
            throw .system(error)
        }
    }

    deinit { tearDown(.closed) }

    package var isOpen: Bool { closeReason == nil }

    /// The negotiated protocol and cipher; nil without TLS.
    package var tls: TLSInfo? { tlsStream?.info ?? proxy?.tls }

    package var localAddress: SocketAddress {
        isOpen ? SocketAddress(of: rawDescriptor, by: { getsockname($0, $1, $2) }) ?? .unix("") : .unix("")
    }

    // MARK: Closing

    /// Sends what the socket accepts without waiting, then closes it. Waiting tasks resume with an error. Closing again
    /// has no effect.
    package func close() { tearDown(.closed) }

    /// Closes with RST instead of FIN, discarding queued output and leaving no state in the kernel.
    package func abort() {
        guard isOpen else { return }
        var linger = linger(l_onoff: 1, l_linger: 0)
        setsockopt(rawDescriptor, SOL_SOCKET, SO_LINGER, &linger, socklen_t(MemoryLayout<Glibc.linger>.size))
        writeFailure = .closed
        tearDown(.closed)
    }

    func tearDown(_ reason: ConnectionError) {
        guard closeReason == nil else { return }
        if writeFailure == nil, !output.isEmpty { sendQueued() }
        if writeFailure == nil { tlsStream?.sendCloseNotify() }
        closeReason = reason
        if let proxy = proxy.take() {
            core.releaseSlot(epollToken)
            proxy.postToSocket { [hasFailed = writeFailure != nil] in $0.close(discardingOutput: hasFailed) }
        } else {
            core.unregister(epollToken, descriptor: rawDescriptor)
        }
        descriptor = nil
        tlsStream = nil
        sendCondition = nil
        input.release(to: core.bufferPool)
        output.release(to: core.bufferPool)
        resumeReader(.closed)
        resumeWriter(.closed)
    }

    /// Closes the sending direction, while reading can continue. Call `flush` first.
    package func shutdownWrite() {
        guard isOpen, writeFailure == nil else { return }
        sendQueued()
        if let proxy {
            proxy.postToSocket { $0.connection?.shutdownWrite() }
        } else {
            tlsStream?.sendCloseNotify()
            shutdown(rawDescriptor, Int32(SHUT_WR))
        }
        writeFailure = .closed
    }

    // MARK: Reading

    /// Waits for data and appends it to `input`. Returns false at the end of the stream.
    package func readMore(deadline: Instant) async throws(ConnectionError) -> Bool {
        while true {
            if let closeReason { throw closeReason }
            guard input.count < Connection.inputLimit else { throw .inputLimitExceeded }
            if hasUsedTurnBudget {
                await waitForNextTurn()
                continue
            }
            switch receive() {
            case .transferred(let count):
                chargeTurnBudget(count)
                return true
            case .endOfStream: return false
            case .wouldBlock: try await waitUntilReadable(deadline: deadline)
            case .failed(let error): throw error
            }
        }
    }

    /// Limits the next read to `minimumReadSize` bytes, so that the rest stays in the kernel and slows the peer down.
    package func limitNextRead() { (usesLargeReads, isReadLimited) = (false, true) }

    /// Frees the unused part of the input buffer before a long wait.
    package func shrinkInputBuffer() {
        if input.isEmpty { input.release(to: core.bufferPool) } else { input.shrink(core.bufferPool) }
    }

    package enum IOResult: Sendable {
        case transferred(Int), endOfStream, wouldBlock
        case failed(ConnectionError)
    }

    func receive() -> IOResult {
        if let proxy = usesLargeReads ? moveToPool() : proxy { return receive(from: proxy) }
        // Use a large buffer while reads keep filling it, and a small one for command traffic.
        var room = input.reserve(usesLargeReads ? 64 << 10 : Connection.minimumReadSize, from: core.bufferPool)
        if isReadLimited { room = .init(rebasing: room.prefix(Connection.minimumReadSize)) }
        let step: IOResult
        if let tlsStream {
            step = tlsStream.read(into: room)
        } else {
            step = receivePlain(into: room)
        }
        if case .transferred(let count) = step {
            input.commitWrittenBytes(count)
            (usesLargeReads, isReadLimited) = (count == room.count, false)
        }
        return step
    }

    private func receivePlain(into room: UnsafeMutableRawBufferPointer) -> IOResult {
        while isSocketReadable {
            let count = recv(rawDescriptor, room.baseAddress, room.count, 0)
            if count > 0 {
                if count < room.count, !hasPeerClosed { isSocketReadable = false }
                return .transferred(count)
            }
            if count == 0 { return .endOfStream }
            switch errno {
            case EINTR: continue
            case EAGAIN: isSocketReadable = false
            default: return .failed(.reset(errno))
            }
        }
        return .wouldBlock
    }

    func waitUntilReadable(deadline: Instant) async throws(ConnectionError) {
        if !output.isEmpty { sendQueued() }
        shrinkInputBuffer()
        precondition(waitingReader == nil, "two tasks read from one connection")
        readDeadline = deadline
        scheduleDeadlineCheck(at: deadline)
        try throwUnlessReady(await suspend(to: .notifyReader))
    }
}
