internal import CLinux
internal import Glibc
internal import Primitives

/// Readiness events from the loop, deadlines, and the tasks that wait for them.
extension Connection {
    func handleEvents(_ events: UInt32) {
        let ends = EPOLLRDHUP.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue
        if events & (EPOLLIN.rawValue | ends) != 0 { becameReadable(ended: events & ends != 0) }
        if events & (EPOLLOUT.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 { becameWritable() }
    }

    func peerEnded() {
        peerFinished = true
        notifyPeerEnded()
    }

    func notifyPeerEnded() {
        guard let notify = whenPeerEnds else { return }
        whenPeerEnds = nil
        notify()
    }

    private func becameReadable(ended: Bool) {
        if ended { peerEnded() }
        if let stream {
            stream.wire.pointee.readable = 1
            if ended { stream.wire.pointee.hangup = 1 }
            // A TLS write may have been waiting for input, as during a key update.
            if !output.isEmpty { sendQueued() }
        } else {
            readable = true
        }
        read()
    }

    /// Notifies the reader: the `whenReadable` callback, or else the waiting task.
    func read() {
        if let whenReadable { whenReadable() } else { resumeReader(.ready) }
    }

    func becameWritable() {
        if let stream {
            stream.wire.pointee.writable = 1
            if stream.readWaitsForRoom { read() }
        } else {
            writable = true
        }
        if !output.isEmpty { sendQueued() }
        if mayWrite { resumeWriter(.ready) }
    }

    var isReadable: Bool {
        if let proxy { return proxy.input != nil }
        return stream.map { $0.wire.pointee.readable != 0 } ?? readable
    }

    /// Whether a waiting writer can resume.
    var mayWrite: Bool {
        let isWritable = stream.map { $0.wire.pointee.writable != 0 } ?? writable
        return writeFailure != nil || isWritable && output.count <= writerLevel
    }

    /// Passes the readiness flags to the TLS stream, which tracks them from now on.
    func handOver(to stream: TLSStream) {
        stream.wire.pointee.readable = readable ? 1 : 0
        stream.wire.pointee.writable = writable ? 1 : 0
        stream.wire.pointee.hangup = peerFinished ? 1 : 0
        self.stream = stream
    }

    func resumeReader(_ wake: Wake) {
        guard let continuation = reader else { return }
        reader = nil
        continuation.resume(returning: wake)
    }

    func resumeWriter(_ wake: Wake) {
        guard let continuation = writer else { return }
        writer = nil
        continuation.resume(returning: wake)
    }

    func check(_ wake: Wake) throws(ConnectionError) {
        switch wake {
        case .ready: return
        case .timedOut: throw .timedOut
        case .closed: throw closedBecause ?? .closed
        }
    }

    enum Wait { case read, write }

    /// Suspends the task until the socket is ready, the deadline passes or the connection closes.
    func suspend(to wait: Wait) async -> Wake {
        guard honoursCancellation else { return await withUnsafeContinuation { begin(wait, $0) } }
        let (loop, token) = (loop, token)
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { begin(wait, $0) }
        } onCancel: {
            loop.post { $0.core.connection(token)?.shut(.cancelled) }
        }
    }

    /// Stores the task's continuation, and rechecks the state, which may have changed while the task was being
    /// suspended.
    private func begin(_ wait: Wait, _ continuation: UnsafeContinuation<Wake, Never>) {
        switch wait {
        case .read:
            reader = continuation
            if !isOpen { resumeReader(.closed) } else if isReadable { resumeReader(.ready) }
        case .write:
            writer = continuation
            if !isOpen { resumeWriter(.closed) } else if mayWrite { resumeWriter(.ready) }
        }
    }

    // MARK: Deadlines

    /// Ensures that the deadline wheel checks this connection by `deadline`. Usually an earlier check is already
    /// scheduled.
    func scheduleCheck(at deadline: Instant) {
        if deadline < nextCheck { nextCheck = core.scheduleDeadlineCheck(token, at: deadline) }
    }

    func checkDeadlines(at now: Instant) {
        guard nextCheck <= now else { return }  // a stale wheel entry, replaced by an earlier deadline
        nextCheck = .distantFuture
        if reader != nil {
            if readDeadline <= now { resumeReader(.timedOut) } else { scheduleCheck(at: readDeadline) }
        }
        if writer != nil {
            if writeDeadline <= now { resumeWriter(.timedOut) } else { scheduleCheck(at: writeDeadline) }
        }
    }

    // MARK: Fairness

    func spend(_ count: Int) {
        if turn != core.turn {
            turn = core.turn
            bytesThisTurn = 0
        }
        bytesThisTurn += count
    }

    var hasUsedTurnBudget: Bool { bytesThisTurn >= Connection.bytesPerTurn && turn == core.turn }

    func untilNextTurn() async {
        await withUnsafeContinuation { core.postpone($0) }
    }
}
