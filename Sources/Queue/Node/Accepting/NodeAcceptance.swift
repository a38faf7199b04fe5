internal import Crashes
internal import Cluster
package import Journal
package import Primitives
internal import Routing
internal import SMTP

/// Accepts mail: complete submissions, and large messages that are streamed.
extension Node {
    package mutating func allotMessageID(at now: Now) -> MessageID { MessageID(identifiers.next(at: now.wall)) }

    /// Starts receiving a large message. Returns nil if no mail can be accepted now.
    package mutating func beginStream(at now: Now) -> StreamID? {
        guard case .open = admission(for: .message, at: now), let current = journals.current else { return nil }
        let stream = arrivals.begin(in: current)
        journals[current]?.beginStream()
        return stream
    }

    mutating func appendToStream(_ stream: StreamID, _ bytes: [UInt8]) {
        guard let journal = arrivals.streams[stream]?.journal else {
            turn.emit(.streamLost(stream))
            return
        }
        let end = journals.append(
            .body(stream, bytes), to: journal, then: .streamPieceDurable(stream, bytes: UInt64(bytes.count)))
        if suppressions.mayBounceSuppressed(configuration) { arrivals.keepHeader(in: bytes, of: stream) }
        if watchesSenders { senders.sketch(bytes, of: stream, &arrivals) }
        arrivals.append(ContentPiece(ofLast: bytes.count, before: end), to: stream)
    }

    mutating func streamAborted(_ stream: StreamID) {
        guard let arriving = arrivals.end(stream) else { return }
        journals.abort(stream, in: arriving.journal)
        endStream(in: arriving.journal)
    }

    mutating func endStream(in id: JournalID) {
        journals[id]?.endStream()
        sealIfUnused(id)
    }

    mutating func handleSubmission(_ ticket: Ticket, _ submission: Submission) {
        if let refusal = submissionRefusal() ?? rules.suspensionReply(for: submission, now)
            ?? submission.tooManyRecipientsReply
        {
            return refuse(ticket, submission, with: refusal)
        }
        if let key = submission.fingerprint, key.subjectHash != 0 {
            let resolved = duplicates.resolveSubject(of: key, cluster, at: now.instant)
            return handleSubmission(ticket, submission.replacing(fingerprint: resolved))
        }
        if duplicates.beginKeyLookup(ticket, submission, &turn) { return }
        if !interceptResubmission(ticket, submission) { accept(ticket, submission) }
    }

    /// Checks the admission again, because the node may have lost its journal while the submission waited.
    mutating func acceptAfterWaiting(_ ticket: Ticket, _ submission: Submission) {
        if let refusal = submissionRefusal() { return refuse(ticket, submission, with: refusal) }
        accept(ticket, submission)
    }

    /// The node keeps no content for a waiting client: its host waits, and submits the message again.
    private mutating func submissionRefusal() -> Reply? {
        switch admission(for: .message, at: now) {
        case .open: nil
        case .wait: .notStored
        case .refused(let reply): reply
        }
    }

    private mutating func refuse(_ ticket: Ticket, _ submission: Submission, with reply: Reply) {
        if case .streamed(let stream) = submission.content { streamAborted(stream) }
        turn.emit(.answer(ticket, .refused(reply)))
    }

    private mutating func accept(_ ticket: Ticket, _ submission: Submission) {
        var record = AcceptRecord(submission, at: now.wall)
        let key: MessageKey
        let repetition = watchesSenders ? senders.findRepetition(in: submission, arrivals, configuration) : nil
        if let repetition { record.repeatedContentHash = repetition.contentHash }
        do throws(EncodingTooLong) {
            switch submission.content {
            case .inline(let content):
                guard let current = journals.current else {
                    preconditionFailure("admission was given without a journal")
                }
                key = try accept(&record, prefix: submission.addedHeaders, content: content, in: current)
                holdOrBounce(key, submission, content: content)
            case .streamed(let stream):
                guard let arriving = arrivals.end(stream) else {
                    turn.emit(.answer(ticket, .refused(.notStored)))
                    return
                }
                defer { endStream(in: arriving.journal) }
                key = try acceptStream(&record, arriving, stream, prefix: submission.addedHeaders)
                holdOrBounce(key, submission, content: arriving.header)
            }
        } catch {
            return turn.emit(.answer(ticket, .refused(Reply(envelopeTooLong: error))))
        }
        queue[key].awaitCommit(for: ticket)
        let journal = queue[key].journal
        let end = journals.end(of: journal)
        if duplicates.recordAccept(record, endingAt: end, in: journal, queue, &journals, turn) {
            markPossibleDuplicate(record.id, in: journal, .twin)
        }
        if duplicates.possibleDuplicates.take(abandoned: record.id) { submitterGone(record.id) }
        arrivals.awaitCommit(of: key, until: now.instant + Node.acceptTimeout)
        if isMutationEnabled(.acceptBeforeCommit) { turn.emit(.answer(ticket, .queued(submission.id))) }
        rollIfFull()
        if let repetition { count(repetition, of: key) }
    }

    @inline(__always)
    private mutating func holdOrBounce(_ key: MessageKey, _ submission: Submission, content: [UInt8]) {
        if let holds = submission.holds, holds.byRecipient.contains(where: { !$0.isEmpty }) {
            journals.holdAtAcceptance(holds.byRecipient, of: key, &queue, now)
        } else if suppressions.mayBounceSuppressed(configuration) {
            bounceSuppressed(of: key, submission, content: content)
        }
    }

    /// Appends a message of any size and indexes it. Content too large for the `accept` frame goes into `body` frames.
    mutating func accept(_ record: inout AcceptRecord, prefix: [UInt8], content: [UInt8], in id: JournalID)
        throws(EncodingTooLong) -> MessageKey
    {
        let frame = record.headerFields.isEmpty ? nil : journals.end(of: id)
        guard content.count <= Node.maximumInlineContentBytes,
            let end = try? journals.append(record, prefix: prefix, content: content, to: id)
        else { return try acceptInPieces(&record, prefix: prefix, content: content, in: id) }
        let run = ContentPiece(ofLast: prefix.count + content.count, before: end)
        let key = insert(Message(record, in: id, runs: [run], frame: frame, at: now), record)
        journals.followCommit(id, by: .accepted(key, since: now.instant, LogEvent.Accepted(record)))
        journals.recordAccept(of: key, in: id)
        return key
    }

    private mutating func acceptInPieces(
        _ record: inout AcceptRecord, prefix: [UInt8], content: [UInt8], in id: JournalID
    ) throws(EncodingTooLong) -> MessageKey {
        try record.checkLength()
        let stream = arrivals.begin(in: id)
        for start in stride(from: 0, to: content.count, by: Node.maximumInlineContentBytes) {
            appendToStream(stream, Array(content[start...].prefix(Node.maximumInlineContentBytes)))
        }
        guard let arriving = arrivals.end(stream) else { preconditionFailure("the stream has just begun") }
        return try acceptStream(&record, arriving, stream, prefix: prefix)
    }

    /// Appends the `accept` frame of a streamed message. If that throws, the stream is aborted.
    private mutating func acceptStream(
        _ record: inout AcceptRecord, _ arriving: PendingAccepts.Stream, _ stream: StreamID, prefix: [UInt8]
    ) throws(EncodingTooLong) -> MessageKey {
        let id = arriving.journal
        // The added header fields are written last but form the start of the content. They get a frame even if there are none.
        var pieces: [ContentPiece] = []
        for start in stride(from: 0, to: max(1, prefix.count), by: Node.maximumInlineContentBytes) {
            let bytes = Array(prefix[start...].prefix(Node.maximumInlineContentBytes))
            let end = journals.append(.body(stream, bytes), to: id, then: .nothing)
            pieces.append(ContentPiece(ofLast: bytes.count, before: end))
        }
        pieces += arriving.pieces
        record.content = .pieces(stream, pieces)
        do {
            try record.checkLength()
        } catch {
            journals.abort(stream, in: id)
            throw error
        }
        let key = insert(Message(record, in: id, runs: pieces, frame: journals.end(of: id), at: now), record)
        journals.append(.accept(record), to: id, then: .accepted(key, since: now.instant, LogEvent.Accepted(record)))
        return key
    }

    mutating func insert(_ message: consuming Message, _ record: AcceptRecord) -> MessageKey {
        let (journal, size) = (message.journal, message.size)
        let key = queue.insert(message)
        if router.hasMessageConditions {
            queue[key].match(routes: router.matchedConditions(for: MessageRoutingAttributes(record)))
        }
        journals.add(key, size: size, to: journal, of: queue)
        guard !record.headerFields.isEmpty else { return key }
        if StoredField.events.occurs(in: record.headerFields) { journals[journal]?.events.recordMailWithEvents() }
        if watchesSenders, !queue[key].categories.isEmpty { senders.recordCategoryNames(record.categoryNames) }
        return key
    }

    mutating func acceptCommitted(_ key: MessageKey, since: Instant, _ logEvent: LogEvent.Accepted) {
        guard queue.contains(key) else { return }
        let mark = Activity.begin("acceptance", of: queue[key].id)
        defer { mark.end() }
        queue[key].markCommitted()
        // The accept timed out and was cancelled, so its client already got a 451.
        guard queue[key].unfinishedRecipientCount > 0 || queue[key].submissionTicket != nil else { return }
        statistics.countAccepted(since: since, at: now.instant)
        flow.count(of: key, queue, now) { $0.accepted += 1 }
        if let ticket = queue[key].takeTicket() {
            turn.emit(.answer(ticket, .queued(queue[key].id)))
        }
        let offset = queue[key].offset
        journals.withAnsweredOffsets(in: queue[key].journal) { $0.observe(upTo: offset + 1) }
        if let name = logEvent.idempotencyKey {
            duplicates.announceIdempotencyKey(name, of: key, queue, cluster, &turn)
        }
        arrivals.dropCommitted(queue)
        turn.log(.accepted(logEvent, took: now.instant - since))
        // A message salvaged from a damaged journal may have been delivered by an attempt whose frame was lost.
        if queue[key].isUncertain {
            markOpenAttempts(of: key)
            decideUncertain(
                key, queue[key].recipients.indices.filter { queue[key].recipients[$0].openAttemptNumber != 0 })
        }
        if state == .serving { beginTry(key) } else { queue.schedule(key) }
    }

    /// Stored in `cancel` frames, where it tells replicas that the client got no 250.
    static let uncommittedReason = "not committed in time"

    /// Rejects submissions that were not committed in time, and appends a `cancel` frame so that they are never
    /// delivered.
    mutating func expireAccepts() {
        while let key = arrivals.popOverdue(at: now.instant) {
            guard queue.contains(key), !queue[key].isCommitted,
                let ticket = queue[key].takeTicket()
            else { continue }
            turn.emit(.answer(ticket, .refused(.diskSlow)))
            duplicates.accepts.forget(queue[key].id)
            journals.appendCancel(key, by: Node.systemActorName, reason: Node.uncommittedReason, &queue, now)
        }
    }
}

extension Submission {
    /// The rejection of a message with too many recipients. For imports, this is the only check of that limit.
    fileprivate var tooManyRecipientsReply: Reply? {
        guard envelope.recipients.count > RecipientPolicy.maximumRecipients else { return nil }
        return Reply(550, 5, 5, 3, "A message can have at most \(RecipientPolicy.maximumRecipients) recipients")
    }
}

extension Reply {
    init(envelopeTooLong error: EncodingTooLong) {
        self.init(550, 5, 5, 3, "The envelope is too large (\(error)): send to fewer recipients at once")
    }
}

extension AcceptRecord {
    /// Builds the record of a submission, without its content.
    @inline(__always)
    init(_ submission: Submission, at time: WallTime) {
        self.init(
            id: submission.id, time: time, reversePath: submission.envelope.reversePath?.bytes,
            recipients: submission.envelope.recipients.map(\.bytes), content: .inline([]),
            size: submission.size, isEightBit: submission.hasEightBit,
            isInternationalized: submission.envelope.smtputf8,
            prependedLength: UInt64(submission.addedHeaders.count), fingerprint: submission.fingerprint,
            messageIDField: submission.messageIDField,
            headerFields: submission.headerFields, clientAddress: submission.clientAddress, helo: submission.helo,
            user: submission.user, tls: submission.tls, options: submission.envelope.options)
        authorHash = submission.fromAddressHash
        mayHaveBeenDelivered = submission.holds?.isUncertain == true
    }
}

extension ContentPiece {
    /// The piece that consists of the last `count` bytes of the frame ending at `end`.
    init(ofLast count: Int, before end: UInt64) { self.init(offset: end - UInt64(count), byteCount: UInt32(count)) }
}

extension MessageRoutingAttributes {
    init(_ record: borrowing AcceptRecord) {
        self.init(user: record.user, client: record.clientAddress, size: record.size, headerFields: record.headerFields)
    }
}

extension AcceptRecord {
    /// The longest `accept` frame, in bytes. It is below `maximumAcceptBody` to leave room for the subject that a trace file adds.
    private static let maximumFrameBytes = 4_000_000

    fileprivate func checkLength() throws(EncodingTooLong) {
        let length = Frame.bodyLength(of: .accept(self))
        if length > Self.maximumFrameBytes { throw EncodingTooLong(length: length, limit: Self.maximumFrameBytes) }
    }
}
