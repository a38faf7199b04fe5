internal import Crashes
internal import EventLoop
internal import Primitives
internal import Submission

/// Reads from a session's client, within the client's time limits.
// Sendable: an I/O thread uses it only during `receive`, while the session is suspended and does not touch it.
final class ClientReader: @unchecked Sendable {
    /// Reading pauses while more than this many bytes of replies are waiting to be sent to the client.
    static let maximumQueuedReplyBytes = 4 << 10

    var timeoutTracker = ClientTimeoutTracker()
    private(set) var pauses = ClientIdleDetector()
    var message: ArrivingMessage?
    var unfinishedContent = UnfinishedContent()
    /// The bytes of a BDAT chunk that `receive` has yet to read. Nil if the message is sent with DATA.
    var remainingChunkBytes: UInt64?
    /// A copy of the session's `Activity` for crash records. It is needed because `receive` may run in a task on another loop.
    var activity = Activity()

    func read(from connection: Connection, until end: Instant) async throws(ConnectionError) {
        let start = Clock.instant()
        let deadline = min(timeoutTracker.beginWait(from: start), end)
        let before = connection.input.count
        if connection.queuedByteCount > ClientReader.maximumQueuedReplyBytes {
            try await connection.flush(until: .empty, deadline: deadline)
        }
        guard try await connection.readMore(deadline: deadline) else { throw .closed }
        let now = Clock.instant()
        timeoutTracker.recordBytes(connection.input.count - before, at: now)
        pauses.recordPause(now - start)
    }

    func readContent(from connection: Connection, until end: Instant, _ pipeline: Pipeline)
        async throws(ConnectionError)
    {
        // Read less while memory is short: the bytes stay in memory until they are spooled, which is slow on a busy disk.
        if pipeline.isShortOfMemory { connection.limitNextRead() }
        try await read(from: connection, until: end)
    }

    /// Feeds content to `message`. Returns true at the final dot or the chunk's end, and false if `makeRoom` must be called first.
    func receive(
        from connection: Connection, until end: Instant, _ pipeline: Pipeline
    ) async throws(ConnectionError) -> Bool {
        guard let message else { preconditionFailure("no message is arriving") }
        repeat {
            if connection.input.isEmpty { try await readContent(from: connection, until: end, pipeline) }
            let (consumed, isComplete) = connection.input.withUnreadBytes { bytes in
                activity.run { feed(bytes.prefix(ArrivingMessage.maximumFeedSize), to: message) }
            }
            connection.input.consume(consumed)
            if isComplete { return true }
        } while message.hasBufferSpace()
        if pipeline.isShortOfMemory { connection.shrinkInputBuffer() }
        return false
    }

    private func feed(
        _ bytes: Slice<UnsafeRawBufferPointer>, to message: ArrivingMessage
    ) -> (consumed: Int, isComplete: Bool) {
        guard let rest = remainingChunkBytes else {
            let result = message.feed(UnsafeRawBufferPointer(rebasing: bytes))
            if !result.isComplete { unfinishedContent.record(bytes) }
            return result
        }
        let part = bytes.prefix(Int(clamping: rest))
        unfinishedContent.record(part)
        message.feed(chunk: UnsafeRawBufferPointer(rebasing: part))
        remainingChunkBytes = rest - UInt64(part.count)
        return (part.count, remainingChunkBytes == 0)
    }
}
