internal import Glibc
package import Primitives

extension Connection {
    /// Queues bytes. They are sent at `flush`, when a read has to wait, or at the end of the loop's turn.
    package func write(_ bytes: [UInt8]) {
        if bytes.count < BufferPool.bufferSize { bytes.withUnsafeBytes { write($0) } } else { write(bytes[...]) }
    }

    package func write(_ bytes: ArraySlice<UInt8>) {
        guard bytes.count >= BufferPool.bufferSize, sendCondition == nil, let proxy = moveToPool() else {
            return bytes.withUnsafeBytes { write($0) }
        }
        sendQueued()
        if writeFailure == nil { proxy.write(bytes) }
    }

    package func write(_ bytes: UnsafeRawBufferPointer) {
        guard isOpen, writeFailure == nil, !bytes.isEmpty else { return }
        var rest = bytes
        // If nothing is queued, send a large piece directly instead of copying it to the buffer.
        if bytes.count >= BufferPool.bufferSize, output.isEmpty, tlsStream == nil, proxy == nil, sendCondition == nil {
            if case .transferred(let count) = sendPlain(bytes) {
                rest = UnsafeRawBufferPointer(rebasing: bytes[count...])
            }
            if rest.isEmpty || writeFailure != nil { return }
        }
        output.append(rest, from: core.bufferPool)
        if output.count >= Connection.outputLowWaterMark {
            sendQueued()
        } else if !isFlushScheduled {
            isFlushScheduled = true
            core.scheduleFlush(epollToken)
        }
    }

    package enum FlushLevel: Sendable { case empty, lowWater }

    /// Sends the queued output, and waits until it has drained to `level`, so that a slow peer slows down the writing task.
    package func flush(until level: FlushLevel = .lowWater, deadline: Instant) async throws(ConnectionError) {
        let limit = level == .empty ? 0 : Connection.outputLowWaterMark
        if let closeReason { throw closeReason }
        if !output.isEmpty { sendQueued() }
        while true {
            if let closeReason { throw closeReason }
            if let writeFailure { throw writeFailure }
            if queuedByteCount <= limit { break }
            if let proxy {
                try await proxy.run { socket throws(ConnectionError) in
                    try await socket.flush(until: level, deadline: deadline)
                }
            } else {
                try await waitUntilWritable(level: limit, deadline: deadline)
            }
        }
        if hasUsedTurnBudget { await waitForNextTurn() }
    }

    /// The number of unsent bytes. For a pooled socket it may include bytes that were sent since the last read or
    /// flush.
    package var queuedByteCount: Int { output.count + (proxy?.unsentByteCount ?? 0) }

    func waitUntilWritable(level: Int, deadline: Instant) async throws(ConnectionError) {
        precondition(waitingWriter == nil, "two tasks write to one connection")
        writerResumeThreshold = level
        writeDeadline = deadline
        scheduleDeadlineCheck(at: deadline)
        try throwUnlessReady(await suspend(to: .write))
    }

    /// Sends until the queue is empty or the socket's buffer is full.
    func sendQueued() {
        while !output.isEmpty, writeFailure == nil {
            if let proxy {
                sendQueued(through: proxy)
                break
            }
            if let sendCondition, !sendCondition(Clock.instant()) {
                if let whenSendConditionFails { return whenSendConditionFails() }
                shutDownDiscardingOutput()
                break
            }
            let step = output.withUnreadBytes { bytes in tlsStream?.write(bytes) ?? sendPlain(bytes) }
            switch step {
            case .transferred(let count):
                output.consume(count)
                chargeTurnBudget(count)
            case .wouldBlock: return
            case .endOfStream: failWriting(.closed)
            case .failed(let error): failWriting(error)
            }
        }
        sendCondition = nil
        output.release(to: core.bufferPool)
    }

    /// Shuts the socket down without sending the queued output. The reading task then sees EOF and closes the
    /// connection.
    func shutDownDiscardingOutput() {
        shutdown(rawDescriptor, Int32(SHUT_RDWR))
        failWriting(.closed)
    }

    private func sendPlain(_ bytes: UnsafeRawBufferPointer) -> IOResult {
        while isSocketWritable {
            let count = send(rawDescriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
            // After a short send the caller sends again until EAGAIN, which guarantees that epoll reports another edge.
            if count >= 0 { return .transferred(count) }
            switch errno {
            case EINTR: continue
            case EAGAIN: isSocketWritable = false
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
        isFlushScheduled = false
        if isOpen, !output.isEmpty { sendQueued() }
    }
}
