internal import CLinux
internal import Glibc
internal import Primitives

/// Readiness events from the loop, deadlines, and the tasks that wait for them.
extension Connection {
    /// Handles the events that epoll reported.
    func happened(_ events: UInt32) {
        let ends = EPOLLRDHUP.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue
        if events & (EPOLLIN.rawValue | ends) != 0 { becameReadable(ended: events & ends != 0) }
        if events & (EPOLLOUT.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 { becameWritable() }
    }

    func peerEnded() {
        peerFinished = true
        tellOfEnd()
    }

    func tellOfEnd() {
        guard let tell = whenPeerEnds else { return }
        whenPeerEnds = nil
        tell()
    }

    private func becameReadable(ended: Bool) {
        if ended { peerEnded() }
        if let stream {
            stream.wire.pointee.readable = 1
            if ended { stream.wire.pointee.hangup = 1 }
            // A write can wait for input (a key update).
            if !output.isEmpty { sendQueued() }
        } else {
            readable = true
        }
        read()
    }

    /// Resumes the reader.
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

    /// Whether the writer need not wait any more.
    var mayWrite: Bool {
        let isWritable = stream.map { $0.wire.pointee.writable != 0 } ?? writable
        return writeFailure != nil || isWritable && output.count <= writerLevel
    }

    /// From now on the TLS stream tracks the socket's readiness.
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

    /// Until the connection wakes the task.
    func suspend(to wait: Wait) async -> Wake {
        guard heedsCancellation else { return await withUnsafeContinuation { begin(wait, $0) } }
        let (loop, token) = (loop, token)
        return await withTaskCancellationHandler {
            await withUnsafeContinuation { begin(wait, $0) }
        } onCancel: {
            loop.post { $0.core.connection(token)?.shut(.cancelled) }
        }
    }

    /// The task is suspended from here on. Things are looked at once more: it may have changed places since it looked.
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

    /// Makes sure that the wheel looks no later than this. Mostly it looks earlier, and nothing is to be done.
    func look(at deadline: Instant) {
        if deadline < looksAt { looksAt = core.lookAgain(token, at: deadline) }
    }

    func lookAtDeadlines(at now: Instant) {
        guard looksAt <= now else { return }  // an entry that an earlier deadline has replaced
        looksAt = .distantFuture
        if reader != nil {
            if readDeadline <= now { resumeReader(.timedOut) } else { look(at: readDeadline) }
        }
        if writer != nil {
            if writeDeadline <= now { resumeWriter(.timedOut) } else { look(at: writeDeadline) }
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

    var hadItsShare: Bool { bytesThisTurn >= Connection.bytesPerTurn && turn == core.turn }

    func untilNextTurn() async {
        await withUnsafeContinuation { core.postpone($0) }
    }
}
