internal import Cluster
package import Journal
package import Primitives
internal import SMTP

/// A producer's request. The node responds with `.writeAnswer`: after the commit, or at once if it refuses the request.
package enum ProducerRequest: Sendable {
    /// Opens the producer's journal. The id must be new.
    case open(JournalID, ProducerCursorRecord)
    /// Appends the messages and then the `new` cursor, provided that the journal's cursor is still `old`.
    case append(JournalID, old: ProducerCursorRecord, [ProducedMessage], new: ProducerCursorRecord)
}

package struct ProducedMessage: Sendable {
    /// The submission's content must be inline, whatever its size.
    let submission: Submission
    /// Where the producer continues if this message is the last one to be committed.
    let cursor: [UInt8]

    package init(_ submission: Submission, cursor: [UInt8]) { (self.submission, self.cursor) = (submission, cursor) }
}

package struct ProducerStatus: Sendable {
    package let journal: JournalID
    package let cursor: ProducerCursorRecord
    package let unfinished: Int
    /// The unfinished messages, and those that are kept for resending.
    package let retained: Int
    /// The messages that are being delivered or wait for an upstream, and have not been deferred or held yet.
    package let inFlight: Int
    /// How many more messages the journal and the queue can take.
    package let remainingCapacity: Int
    /// Whether the events of all the journal's frames are in the event log.
    package let areEventsCollected: Bool
}

struct JournalProducerState: Sendable {
    /// The producer's position according to the last cursor in this node's copy of the journal, committed or not.
    private(set) var cursor = ProducerCursorRecord()
    /// Whether the journal belongs to a producer. It stays true after the producer has cleared its cursor.
    private(set) var isProducerJournal = false
    /// The initial cursor, which is appended once the journal is open.
    private(set) var initialCursor: (ticket: Ticket, cursor: ProducerCursorRecord)?
    /// On the owner: requests whose frames are not committed yet.
    private(set) var uncommittedRequestCount = 0
    /// On the owner: the messages that were in flight at the last check, and those added since.
    private(set) var inFlightMessages: [MessageKey] = []

    mutating func open(with cursor: ProducerCursorRecord, for ticket: Ticket) { initialCursor = (ticket, cursor) }
    mutating func takeInitialCursor() -> (ticket: Ticket, cursor: ProducerCursorRecord)? { initialCursor.take() }

    mutating func advance(to new: ProducerCursorRecord) {
        cursor = new
        isProducerJournal = true
    }

    mutating func beginRequest() { uncommittedRequestCount += 1 }
    mutating func endRequest() { uncommittedRequestCount -= 1 }
    mutating func track(_ key: MessageKey) { inFlightMessages.append(key) }
    mutating func track(only keys: [MessageKey]) { inFlightMessages = keys }
}

/// Journals that a producer, such as a broadcast, fills. Each message is produced exactly once (`queue.md`, 'Producers').
extension Node {
    package mutating func allotJournalID(at now: Now) -> JournalID { JournalID(identifiers.next(at: now.wall)) }

    /// The producers that this node has to run, except those that wait for a commit.
    package mutating func producers(at now: Now) -> [ProducerStatus] {
        var found: [ProducerStatus] = []
        for id in journals.all where mayProduce(into: id) {
            guard let producer = journals[id]?.producer, producer.uncommittedRequestCount == 0 else { continue }
            let window = producer.inFlightMessages.filter { queue.isInFlight($0, now) }
            journals[id]?.producer.track(only: window)
            let unfinished = journals.unfinishedCount(in: id)
            // Leave half of the queue's capacity for other mail, and half of a checkpoint's capacity for bounces.
            let room = min(
                (configuration.maximumQueuedMessages + 1) / 2 - queuedCount,
                configuration.compaction.maximumCheckpointMessages / 2 - journals.retainedCount(in: id))
            found.append(
                ProducerStatus(
                    journal: id, cursor: producer.cursor, unfinished: unfinished,
                    retained: journals.retainedCount(in: id), inFlight: window.count,
                    remainingCapacity: max(0, room), areEventsCollected: journals.isCollected(id, records, turn)))
        }
        return found
    }

    /// The unfinished messages, followed by the kept ones.
    package func retainedMessages(in id: JournalID) -> [MessageID] {
        let keys = journals.indexed(in: id, queue)
        return (keys.filter { !queue[$0].isFinishedButKept } + keys.filter { queue[$0].isFinishedButKept })
            .map { queue[$0].id }
    }

    /// Requires a fully read journal, so that the cursor is known, and a committed takeover, so that the cursor is final.
    private func mayProduce(into id: JournalID) -> Bool {
        state == .serving && journals.hasProducer(id) && cluster.isActiveOwner(id) && !journals.isBeingScanned(id)
            && !transfers.isPaused(id)
    }

    mutating func handle(_ request: ProducerRequest, _ ticket: Ticket) {
        if let refusal = refusal(of: request) { return turn.emit(.writeAnswer(ticket, refused: refusal)) }
        switch request {
        case .open(let id, let cursor):
            guard let replicas = replicasForNewJournal(now) else {
                return turn.emit(.writeAnswer(ticket, refused: "Too few cluster nodes are reachable"))
            }
            journals.add(id)
            journals[id]?.producer.open(with: cursor, for: ticket)
            run(.open(id, replicas))
        case .append(let id, var reached, let messages, let cursor):
            for message in messages {
                do {
                    try accept(message, in: id)
                } catch {
                    // The earlier messages stay accepted, and their frames carry the cursor reached so far.
                    journals.setCursor(reached, of: id)
                    return turn.emit(.writeAnswer(ticket, refused: "The envelope of a message is too large: \(error)"))
                }
                reached.value = message.cursor
            }
            journals.append(cursor, to: id, ticket, &queue)
        }
    }

    private mutating func refusal(of request: ProducerRequest) -> String? {
        switch request {
        case .open(_, let cursor), .append(_, _, _, let cursor):
            if Frame.bodyLength(of: .cursor(cursor)) > FrameHeader.maximumBody { return "The cursor is too long" }
        }
        if case .append(let id, let old, let messages, _) = request {
            guard mayProduce(into: id), journals[id]?.producer.cursor == old || isMutationEnabled(.cursorUnchecked)
            else {
                return "The journal has changed its owner or its cursor"
            }
            // A producer can pause or finish even while no mail is accepted.
            if messages.isEmpty { return nil }
            if journals.backlogBytes(of: id, stored: cluster.storedEnd(of: id)) > configuration.maximumBacklog.bytes {
                return "The disk is slow"
            }
        }
        return readinessRefusal(at: now).map { String(decoding: $0.text, as: UTF8.self) }
    }

    /// Appends a produced message. Unlike a client's, it is not cancelled if its commit is late: the producer's cursor has moved
    /// past it, so it would never be produced again.
    private mutating func accept(_ message: ProducedMessage, in id: JournalID) throws(EncodingTooLong) {
        let submission = message.submission
        guard case .inline(let content) = submission.content else { preconditionFailure("a producer cannot stream") }
        var record = AcceptRecord(submission, at: now.wall)
        record.producerCursor = message.cursor
        let key = try accept(&record, prefix: submission.addedHeaders, content: content, in: id)
        journals[id]?.producer.track(key)
        if suppressions.mayBounceSuppressed(configuration) {
            bounceSuppressed(of: key, submission, content: content)
        }
    }
}
