internal import Journal
internal import Primitives
internal import SMTP

/// Messages that are being accepted: large ones whose content is still arriving, and those with an uncommitted accept.
struct PendingAccepts: Sendable {
    /// Accepts that wait for their commit, oldest first.
    private var uncommitted = Deque<(deadline: Instant, key: MessageKey)>()
    private(set) var streams: [StreamID: Stream] = [:]
    private var lastStreamNumber: UInt64 = 0

    /// A large message whose content is still arriving.
    struct Stream: Sendable {
        let journal: JournalID
        var pieces: [ContentPiece] = []
        /// The message's header, kept only if a bounce may have to quote it before the message is committed.
        var header: [UInt8] = []
        /// A similarity sketch of the content. It is computed only if the message's subject was seen recently.
        var sketch: ContentSketch?
    }

    mutating func begin(in journal: JournalID) -> StreamID {
        lastStreamNumber += 1
        streams[StreamID(lastStreamNumber)] = Stream(journal: journal)
        return StreamID(lastStreamNumber)
    }

    mutating func append(_ piece: ContentPiece, to stream: StreamID) { streams[stream]?.pieces.append(piece) }

    mutating func keep(_ sketch: ContentSketch?, of stream: StreamID) { streams[stream]?.sketch = sketch }

    /// Keeps the header if `bytes` are the stream's first piece.
    mutating func keepHeader(in bytes: [UInt8], of stream: StreamID) {
        guard streams[stream]?.pieces.isEmpty == true else { return }
        let head = bytes.prefix(DeliveryReport.maximumReturnedHeaderSize)
        let blankLine = head.indices.first { head[$0...].starts(with: [0x0d, 0x0a, 0x0d, 0x0a]) }
        streams[stream]?.header = Array(head.prefix(blankLine.map { $0 + 4 } ?? head.count))
    }

    mutating func end(_ stream: StreamID) -> Stream? { streams.removeValue(forKey: stream) }

    /// Ends and returns all streams of a journal that this node has lost.
    mutating func end(in journal: JournalID) -> [StreamID] {
        let lost = streams.filter { $0.value.journal == journal }.map(\.key)
        for stream in lost { streams[stream] = nil }
        return lost
    }

    // MARK: Commits

    var nextDeadline: Instant? { uncommitted.first?.deadline }

    mutating func awaitCommit(of key: MessageKey, until deadline: Instant) { uncommitted.append((deadline, key)) }

    mutating func dropCommitted(_ queue: borrowing MessageQueue) {
        while let first = uncommitted.first, !queue.contains(first.key) || queue[first.key].isCommitted {
            _ = uncommitted.popFirst()
        }
    }

    /// The message may have been committed since.
    mutating func popOverdue(at now: Instant) -> MessageKey? {
        guard let deadline = nextDeadline, deadline <= now else { return nil }
        return uncommitted.popFirst()?.key
    }
}
