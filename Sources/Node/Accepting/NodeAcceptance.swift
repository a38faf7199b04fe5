internal import Cluster
package import Journal
package import Primitives
internal import Routing
package import SMTP

/// Taking mail: admission, whole messages, long ones while they arrive.
extension Node {
    /// Nil: it may accept now. Otherwise the reply that MAIL and the final dot get; always a 4xx.
    package mutating func admission(at now: Now) -> Reply? {
        state == .draining || state == .drained ? drainingReply : room()
    }

    /// The same for a message whose MAIL was answered: while the node drains it still comes in.
    private mutating func roomForRest() -> Reply? { state == .drained ? drainingReply : room() }

    private var drainingReply: Reply {
        Reply(421, 4, 3, 2, "\(configuration.hostname) is shutting down, try again or another server")
    }

    private mutating func room() -> Reply? {
        if configuration.upstreams.isEmpty {
            return Reply(451, 4, 3, 5, "No upstream is configured: set upstreams in baton.json5, then reload it")
        }
        if storage.disk.isLow { return Reply(452, 4, 3, 1, "Disk space is low, try again later") }
        if storage.watch.isStalled || state == .stalled {
            return Reply(451, 4, 3, 2, "The disk is not responding, try again later or another server")
        }
        guard let current = journals.current, isActive(current) else {
            return Reply(451, 4, 3, 2, "Too few cluster nodes are reachable, try again later")
        }
        if !journals.hasRoom { return Reply(452, 4, 3, 1, "Disk space is low on other cluster nodes, try again later") }
        if queue.count >= configuration.maximumQueuedMessages {
            return Reply(452, 4, 3, 1, "Too many messages are queued, try again later")
        }
        if journals.backlog(of: current, stored: cluster.storedEnd(of: current)) > configuration.maximumBacklog.bytes {
            return Reply(451, 4, 3, 2, "The disk is slow, try again later")
        }
        return nil
    }

    /// The id of the next submission.
    package mutating func allotMessageID(at now: Now) -> MessageID { MessageID(identifiers.next(at: now.wall)) }

    /// The message that arrives is long; nil when none can be taken now.
    package mutating func beginStream(at now: Now) -> StreamID? {
        guard roomForRest() == nil, let current = journals.current else { return nil }
        let stream = inbound.arrivals.begin(in: current)
        journals[current]?.openStreams += 1
        return stream
    }

    mutating func streamed(_ stream: StreamID, _ bytes: [UInt8], _ now: Now, _ effects: inout [NodeEffect]) {
        guard let journal = inbound.arrivals.streams[stream]?.journal else {
            effects.append(.streamLost(stream))
            return
        }
        let end = append(
            .body(stream, bytes), to: journal, then: .piece(stream, bytes: UInt64(bytes.count)), now, &effects)
        if mayBounceSuppressed() { inbound.arrivals.keepHeader(in: bytes, of: stream) }
        inbound.arrivals.append(ContentPiece(ofLast: bytes.count, before: end), to: stream)
    }

    mutating func streamAborted(_ stream: StreamID, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let arriving = inbound.arrivals.end(stream) else { return }
        append(.abort(stream), to: arriving.journal, then: .nothing, now, &effects)
        journals[arriving.journal]?.usage.discardStream()
        endStream(in: arriving.journal, now, &effects)
    }

    mutating func endStream(in id: JournalID, _ now: Now, _ effects: inout [NodeEffect]) {
        journals[id]?.openStreams -= 1
        sealIfUnused(id, now, &effects)
    }

    mutating func submitted(_ ticket: Ticket, _ submission: Submission, _ now: Now, _ effects: inout [NodeEffect]) {
        if let refusal = roomForRest() ?? suspensionReply(for: submission, now) {
            if case .streamed(let stream) = submission.content { streamAborted(stream, now, &effects) }
            effects.append(.answer(ticket, .refused(refusal)))
            return
        }
        if beginKeyLookup(ticket, submission, now, &effects) { return }
        if !isRepeated(ticket, submission, now, &effects) { accept(ticket, submission, now, &effects) }
    }

    mutating func accept(_ ticket: Ticket, _ submission: Submission, _ now: Now, _ effects: inout [NodeEffect]) {
        // A message that waited may find that this node lost its journal meanwhile.
        if let refusal = roomForRest() {
            if case .streamed(let stream) = submission.content { streamAborted(stream, now, &effects) }
            effects.append(.answer(ticket, .refused(refusal)))
            return
        }
        var record = AcceptRecord(submission, at: now.wall)
        let key: MessageKey
        switch submission.content {
        case .inline(let content):
            guard let current = journals.current else { preconditionFailure("admission was given without a journal") }
            key = accept(&record, prefix: submission.prefix, content: content, in: current, now)
            if let hold = submission.hold {
                holdAtAcceptance(key, by: submission.clientAddress, reason: hold.reason, now, &effects)
            } else if mayBounceSuppressed() {
                bounceSuppressed(of: key, submission, content: content, now, &effects)
            }
        case .streamed(let stream):
            guard let arriving = inbound.arrivals.end(stream) else {
                effects.append(.answer(ticket, .refused(Reply(451, 4, 3, 0, "The message was lost, send it again"))))
                return
            }
            key = acceptStream(&record, arriving, stream, prefix: submission.prefix, now, &effects)
            if let hold = submission.hold {
                holdAtAcceptance(key, by: submission.clientAddress, reason: hold.reason, now, &effects)
            } else if mayBounceSuppressed() {
                bounceSuppressed(of: key, submission, content: arriving.header, now, &effects)
            }
            endStream(in: arriving.journal, now, &effects)
        }
        queue[key].ticket = ticket
        noteAccept(record, endingAt: journals.end(of: queue[key].journal), in: queue[key].journal)
        inbound.arrivals.uncommitted.append((now.instant + Node.acceptTimeout, key))
        if has(.acceptBeforeCommit) { effects.append(.answer(ticket, .queued(submission.id))) }
        rollIfFull(now, &effects)
    }

    /// Appends an accept with this content and puts the message into the index.
    mutating func accept(
        _ record: inout AcceptRecord, prefix: [UInt8], content: [UInt8], in id: JournalID, _ now: Now
    ) -> MessageKey {
        let end = journals.append(record, prefix: prefix, content: content, to: id)
        let run = ContentPiece(ofLast: prefix.count + content.count, before: end)
        let key = insert(Message(record, in: id, runs: [run], at: now), record)
        journals.follow(id, by: .accepted(key, since: now.instant, Note.Accepted(record)))
        journals.noteAccept(of: key, in: id)
        return key
    }

    /// Appends a message of any size, in `body` frames if it needs them.
    mutating func accept(
        _ record: inout AcceptRecord, prefix: [UInt8], whole content: [UInt8], in id: JournalID, _ now: Now,
        _ effects: inout [NodeEffect]
    ) -> MessageKey {
        guard content.count > Node.inlineLimit else {
            return accept(&record, prefix: prefix, content: content, in: id, now)
        }
        let stream = inbound.arrivals.begin(in: id)
        for start in stride(from: 0, to: content.count, by: Node.inlineLimit) {
            streamed(stream, Array(content[start...].prefix(Node.inlineLimit)), now, &effects)
        }
        guard let arriving = inbound.arrivals.end(stream) else { preconditionFailure("the stream has just begun") }
        return acceptStream(&record, arriving, stream, prefix: prefix, now, &effects)
    }

    private mutating func acceptStream(
        _ record: inout AcceptRecord, _ arriving: Arrivals.Stream, _ stream: StreamID, prefix: [UInt8], _ now: Now,
        _ effects: inout [NodeEffect]
    ) -> MessageKey {
        let id = arriving.journal
        // The prefix is known last and goes first.
        let end = append(.body(stream, prefix), to: id, then: .nothing, now, &effects)
        let pieces = [ContentPiece(ofLast: prefix.count, before: end)] + arriving.pieces
        record.content = .pieces(stream, pieces)
        let key = insert(Message(record, in: id, runs: pieces, at: now), record)
        append(.accept(record), to: id, then: .accepted(key, since: now.instant, Note.Accepted(record)), now, &effects)
        return key
    }

    mutating func insert(_ message: consuming Message, _ record: AcceptRecord) -> MessageKey {
        let (journal, size) = (message.journal, message.size)
        let key = queue.insert(message)
        if router.hasConditions { queue[key].marks = router.marks(for: RouteFacts(record)) }
        journals.add(key, size: size, to: journal, of: queue)
        if !record.headerFields.isEmpty, !StoredField.events.values(in: record.headerFields).isEmpty {
            journals[journal]?.events.hasMarkedMail = true
        }
        return key
    }

    mutating func acceptCommitted(
        _ key: MessageKey, since: Instant, _ note: Note.Accepted, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        guard queue.contains(key) else { return }
        queue[key].isCommitted = true
        // Cancelled meanwhile: nobody was told that it was taken.
        guard queue[key].unfinished > 0 || queue[key].ticket != nil else { return }
        statistics.counters.accepted += 1
        statistics.recent.add(.accepted, at: now.instant)
        statistics.counters.acceptTime.record(now.instant - since)
        if let ticket = queue[key].ticket.take() {
            effects.append(.answer(ticket, .queued(queue[key].id)))
        }
        if let name = note.key { announce(name, of: key, &effects) }
        while let first = inbound.arrivals.uncommitted.first, !queue.contains(first.key) || queue[first.key].isCommitted
        {
            _ = inbound.arrivals.uncommitted.popFirst()
        }
        effects.append(.note(.accepted(note, took: now.instant - since)))
        // Moved out of a damaged journal: it may have been delivered by an attempt that was lost.
        if queue[key].isUncertain {
            decideUncertain(
                key, queue[key].recipients.indices.filter { queue[key].recipients[$0].openAttempt != 0 }, now,
                &effects)
        }
        if state == .serving { beginTry(key, now, &effects) } else { queue.schedule(key) }
    }

    /// An accept that is not committed in time: nobody may believe that it was taken, so a frame cancels it.
    mutating func expireAccepts(_ now: Now, _ effects: inout [NodeEffect]) {
        while let first = inbound.arrivals.uncommitted.first, first.deadline <= now.instant {
            _ = inbound.arrivals.uncommitted.popFirst()
            guard queue.contains(first.key), !queue[first.key].isCommitted,
                let ticket = queue[first.key].ticket.take()
            else { continue }
            effects.append(.answer(ticket, .refused(Reply(451, 4, 3, 2, "The disk is slow, try again later"))))
            inbound.repeats.accepts.forget(queue[first.key].id)
            appendCancel(first.key, by: Node.ownName, reason: "not committed in time", now, &effects)
        }
    }

    func content(of message: borrowing Message) -> ContentReference {
        let segment = queue.segments.segment(message.segment)
        return ContentReference(
            journal: message.journal, frame: segment?.bytes, frameOffset: segment?.start ?? 0, runs: message.runs)
    }
}

extension AcceptRecord {
    /// Without the content.
    @inline(__always)
    init(_ submission: Submission, at time: WallTime) {
        self.init(
            id: submission.id, time: time, reversePath: submission.envelope.reversePath?.bytes,
            recipients: submission.envelope.recipients.map(\.bytes), content: .inline([]),
            size: submission.size, isEightBit: submission.hasEightBit,
            isInternationalized: submission.envelope.smtputf8,
            prefixCount: UInt64(submission.prefix.count), fingerprint: submission.fingerprint,
            messageIDField: submission.messageIDField,
            headerFields: submission.headerFields, clientAddress: submission.clientAddress, helo: submission.helo,
            user: submission.user, tls: submission.tls, options: submission.envelope.options)
        author = submission.author
        isUncertain = submission.hold?.isUncertain == true
    }
}

extension ContentPiece {
    /// Of a frame that ends there, and whose last bytes are content.
    init(ofLast count: Int, before end: UInt64) { self.init(offset: end - UInt64(count), count: UInt32(count)) }
}

extension RouteFacts {
    init(_ record: borrowing AcceptRecord) {
        self.init(
            user: record.user, client: record.clientAddress, size: record.size, headerFields: record.headerFields)
    }
}
