internal import CLinux
internal import Glibc
internal import Primitives

/// Readiness events from the loop, deadlines, and the tasks that wait for them.
extension Connection {
    func handleEvents(_ events: UInt32) {
        let ends = EPOLLRDHUP.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue
        if events & (EPOLLIN.rawValue | ends) != 0 { handleReadable(ended: events & ends != 0) }
        if events & (EPOLLOUT.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 { handleWritable() }
    }

    func handlePeerEnd() {
        hasPeerClosed = true
        notifyPeerEnded()
    }

    func notifyPeerEnded() {
        guard let notify = whenPeerEnds else { return }
        whenPeerEnds = nil
        notify()
    }

    private func handleReadable(ended: Bool) {
        if ended { handlePeerEnd() }
        if let tlsStream {
            tlsStream.socketBIOState.pointee.readable = 1
            if ended { tlsStream.socketBIOState.pointee.hangup = 1 }
            // A TLS write may have been waiting for input, as during a key update.
            if !output.isEmpty { sendQueued() }
        } else {
            isSocketReadable = true
        }
        notifyReader()
    }

    /// Notifies the reader: the `whenReadable` callback, or else the waiting task.
    func notifyReader() {
        if let whenReadable { whenReadable() } else { resumeReader(.ready) }
    }

    func handleWritable() {
        if let tlsStream {
            tlsStream.socketBIOState.pointee.writable = 1
            if tlsStream.readNeedsWritableSocket { notifyReader() }
        } else {
            isSocketWritable = true
        }
        if !output.isEmpty { sendQueued() }
        if canResumeWriter { resumeWriter(.ready) }
    }

    var isReadable: Bool {
        if let proxy { return proxy.input != nil }
        return tlsStream.map { $0.socketBIOState.pointee.readable != 0 } ?? isSocketReadable
    }

    /// Whether a waiting writer can resume.
    var canResumeWriter: Bool {
        let isWritable = tlsStream.map { $0.socketBIOState.pointee.writable != 0 } ?? isSocketWritable
        return writeFailure != nil || isWritable && output.count <= writerResumeThreshold
    }

    /// Passes the readiness flags to the TLS stream, which tracks them from now on.
    func transferReadiness(to stream: TLSStream) {
        stream.socketBIOState.pointee.readable = isSocketReadable ? 1 : 0
        stream.socketBIOState.pointee.writable = isSocketWritable ? 1 : 0
        stream.socketBIOState.pointee.hangup = hasPeerClosed ? 1 : 0
        self.tlsStream = stream
    }

    func resumeReader(_ wake: WakeReason) {
        guard let continuation = waitingReader else { return }
        waitingReader = nil
        continuation.resume(returning: wake)
    }

    func resumeWriter(_ wake: WakeReason) {
        guard let continuation = waitingWriter else { return }
        waitingWriter = nil
        continuation.resume(returning: wake)
    }

    func throwUnlessReady(_ wake: WakeReason) throws(ConnectionError) {
        switch wake {
        case .ready: return
        case .timedOut: throw .timedOut
        case .closed: throw closeReason ?? .closed
        }
    }

    enum WaitKind { case notifyReader, write }

    /// Suspends the task until the socket is ready, the deadline passes or the connection closes.
    func suspend(to wait: WaitKind, isolation: isolated (any Actor)? = #isolation) async -> WakeReason {
        guard honoursCancellation else { return await withUnsafeContinuation { registerWaiter(wait, $0) } }
        let (loop, token) = (loop, epollToken)
        return await withTaskCancellationHandler {
            // Capturing the actor keeps the closure on it (SE-0420), which saves jobs.
            _ = isolation
            return await withUnsafeContinuation { registerWaiter(wait, $0) }
        } onCancel: {
            loop.post { $0.core.connection(token)?.tearDown(.cancelled) }
        }
    }

    /// Stores the task's continuation, and rechecks the state, which may have changed while the task was being
    /// suspended.
    private func registerWaiter(_ wait: WaitKind, _ continuation: UnsafeContinuation<WakeReason, Never>) {
        switch wait {
        case .notifyReader:
            waitingReader = continuation
            if !isOpen { resumeReader(.closed) } else if isReadable { resumeReader(.ready) }
        case .write:
            waitingWriter = continuation
            if !isOpen { resumeWriter(.closed) } else if canResumeWriter { resumeWriter(.ready) }
        }
    }

    // MARK: Deadlines

    /// Ensures that the deadline wheel checks this connection by `deadline`. Usually an earlier check is already
    /// scheduled.
    func scheduleDeadlineCheck(at deadline: Instant) {
        if deadline < nextDeadlineCheck { nextDeadlineCheck = core.scheduleDeadlineCheck(epollToken, at: deadline) }
    }

    func checkDeadlines(at now: Instant) {
        guard nextDeadlineCheck <= now else { return }  // a stale wheel entry, replaced by an earlier deadline
        nextDeadlineCheck = .distantFuture
        if waitingReader != nil {
            if readDeadline <= now { resumeReader(.timedOut) } else { scheduleDeadlineCheck(at: readDeadline) }
        }
        if waitingWriter != nil {
            if writeDeadline <= now { resumeWriter(.timedOut) } else { scheduleDeadlineCheck(at: writeDeadline) }
        }
    }

    // MARK: Fairness

    func chargeTurnBudget(_ count: Int) {
        if budgetTurnNumber != core.turnNumber {
            budgetTurnNumber = core.turnNumber
            bytesThisTurn = 0
        }
        bytesThisTurn += count
    }

    var hasUsedTurnBudget: Bool { bytesThisTurn >= Connection.bytesPerTurn && budgetTurnNumber == core.turnNumber }

    func waitForNextTurn() async {
        await withUnsafeContinuation { core.postpone($0) }
    }
}
