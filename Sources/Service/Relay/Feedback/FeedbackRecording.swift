internal import EventLoop
package import Feedback
internal import MailHistory
internal import Node
internal import Primitives
internal import SMTP

/// Matches reported events to sent messages, and records their outcomes.
extension FeedbackDesk {
    /// Records an upstream's events. Returns once each is on the disk of the node that sent its message.
    ///
    /// - Parameters:
    ///   - source: `event` for HTTP, or `report` for mail.
    ///   - header: The header of the original message, if the report returned it.
    ///   - quote: The text of a plain bounce.
    package func record(
        _ events: [ReportedEvent], upstream: String, source: String, header: [UInt8] = [], quote: String? = nil
    ) async -> Taken {
        let batch = Batch(upstream: upstream, source: source, header: header, quote: quote)
        let now = Clock.wall()
        var own: [(ReportedEvent, SentIndex.Sent?)] = []
        var others: [ReportedEvent] = []
        for event in events {
            // Always ask the peers about a bounce to a tagged address: one may have notified the sender while this node was down.
            if !event.isTaggedBounce, let sent = find(event, batch.upstream, now), sent.isOwn {
                own.append((event, sent))
            } else {
                others.append(event)
            }
        }
        var taken = await write(own, batch)
        var rest = others[...]
        while !rest.isEmpty {
            var some = Array(rest.prefix(PeerFeedback.batch))
            while some.count > 1, question(.record, some, batch).count > PeerFeedback.maximumBytes {
                some.removeLast(some.count / 2)
            }
            rest = rest.dropFirst(some.count)
            taken.add(await takeWithPeers(some, batch, now))
        }
        count("unmatched", at: upstream, taken.unmatched)
        return taken
    }

    struct Batch: Sendable {
        var upstream: String
        var source: String
        var header: [UInt8]
        var quote: String?
    }

    /// Until a message is this old, its bounces are deferred while the node that sent it is down: only that node knows
    /// whether the sender was notified. Later, a second notice is better than a bounce that expires at the upstream.
    private static let ownerWait = Duration.days(1)

    private func find(_ event: ReportedEvent, _ upstream: String, _ now: WallTime) -> SentIndex.Sent? {
        let address = Array(event.recipient.utf8)
        var names: [SentIndex.Name] = []
        if let tag = event.tag {
            if let index = tag.recipient { names.append(.index(tag.message, index)) }
            names.append(.message(tag.message))
            // The recipient is unknown, so try every index: any delivery of the message identifies its node and journal.
            if event.isUnattributed { names += (0..<ReceivedReport.maximumRecipients).map { .index(tag.message, $0) } }
        }
        if let id = event.sentID { names.append(.message(id)) }
        if !event.remoteID.isEmpty { names.append(.remoteID(event.remoteID, upstream: upstream)) }
        if !event.messageID.isEmpty { names.append(.messageID(event.messageID, upstream: upstream)) }
        return state.withLock { state -> SentIndex.Sent? in
            for name in names {
                if let sent = state.index.find(name, to: address, at: now) { return sent }
            }
            return nil
        }
    }

    // MARK: Peers

    /// Asks all nodes whether they know the events, and has each new one recorded by the node that sent the message.
    private func takeWithPeers(_ events: [ReportedEvent], _ batch: Batch, _ now: WallTime) async -> Taken {
        let (peers, isRecalled) = state.withLock { ($0.peers, $0.early == nil) }
        var matches: [(node: String, matches: [PeerFeedback.Match])] = [(me, self.matches(events, batch, now))]
        var mayKnow = !isRecalled
        if let peers {
            let answers = await peers.askAll(question(.match, events, batch))
            mayKnow = mayKnow || !answers.silent.isEmpty
            for (node, body) in answers.answers {
                let answer: PeerFeedback.Answer? = PeerFeedback.decode(body)
                guard let theirs = answer?.matches, theirs.count == events.count else {
                    mayKnow = true
                    continue
                }
                matches.append((node, theirs))
            }
        }
        var taken = Taken()
        // A mailed report covers one transaction, so a node that sent to any of its addresses owns all of its events.
        let hasReportOwner =
            batch.source == "report" && matches.contains { $0.matches.contains { $0.knowledge == .own } }
        var groups: [String: [ReportedEvent]] = [:]
        for (index, event) in events.enumerated() {
            let known = matches.map { ($0.node, $0.matches[index]) }
            let isOwnerPresent = hasReportOwner || known.contains { $0.1.knowledge == .own }
            if known.contains(where: \.1.isHeard) {
                taken.known += 1
            } else if mayKnow, !isOwnerPresent, event.isTaggedBounce, let tag = event.tag,
                now - tag.message.ulid.time < Self.ownerWait
            {
                taken.tryAgain = "a node that may have sent the message is not responding"
            } else if let home = FeedbackDesk.home(known) {
                groups[home, default: []].append(event)
            } else if event.tag != nil {
                // The tag identifies the message, even though no node remembers sending it.
                groups[me, default: []].append(event)
            } else if mayKnow {
                taken.tryAgain = "a node that may have sent the message is not responding"
            } else {
                taken.unmatched += 1
            }
        }
        for (home, events) in groups.sorted(by: { $0.key < $1.key }) {
            if home == me {
                taken.add(await write(events.map { ($0, find($0, batch.upstream, now)) }, batch))
            } else {
                taken.add(await hand(events, to: home, batch, peers))
            }
        }
        return taken
    }

    /// Chooses the node that records an event: the one that sent the message, else one with its journal. All nodes choose alike.
    private static func home(_ known: [(node: String, match: PeerFeedback.Match)]) -> String? {
        let owners = known.filter { $0.match.knowledge == .own }
        return (owners.isEmpty ? known.filter { $0.match.knowledge == .copy } : owners).map(\.node).min()
    }

    private func hand(_ events: [ReportedEvent], to node: String, _ batch: Batch, _ peers: PeerLine?) async -> Taken {
        let body = await peers?.ask(node, question(.record, events, batch))
        let answer: PeerFeedback.Answer? = body.flatMap { PeerFeedback.decode($0) }
        if let taken = answer?.taken { return taken }
        var taken = Taken()
        taken.tryAgain = "\(node), which sent the message, is not responding"
        return taken
    }

    private func question(_ verb: PeerFeedback.Verb, _ events: [ReportedEvent], _ batch: Batch) -> [UInt8] {
        // Only the recording node needs the header, for the bounce that it writes.
        let header = verb == .record ? String(decoding: batch.header, as: UTF8.self) : ""
        return PeerFeedback.encode(
            PeerFeedback.Question(
                verb: verb, upstream: batch.upstream, source: batch.source, events: events.map { WireEvent($0) },
                header: header, quote: verb == .record ? batch.quote : nil))
    }

    private func matches(_ events: [ReportedEvent], _ batch: Batch, _ now: WallTime) -> [PeerFeedback.Match] {
        events.map { event in
            let sent = find(event, batch.upstream, now)
            var isHeard = false
            if let message = sent?.message ?? event.tag?.message {
                let record = record(event, of: message, to: Array(event.recipient.utf8), batch, now)
                isHeard = state.withLock { $0.heard.knows(record) }
            }
            return PeerFeedback.Match(knowledge: sent.map { $0.isOwn ? .own : .copy } ?? .none, isHeard: isHeard)
        }
    }

    /// Answers a peer's feedback request; nil if it is invalid or cannot be answered yet.
    package func answer(peer what: [UInt8]) async -> [UInt8]? {
        guard let question: PeerFeedback.Question = PeerFeedback.decode(what) else { return nil }
        let batch = Batch(
            upstream: question.upstream, source: question.source, header: Array(question.header.utf8),
            quote: question.quote)
        let events = question.events.compactMap { $0.event(upstream: question.upstream) }
        guard events.count == question.events.count else { return nil }
        let now = Clock.wall()
        switch question.verb {
        case .match:
            // Until the index is loaded, this node cannot rule out that it sent the message.
            guard state.withLock({ $0.early == nil }) else { return nil }
            return PeerFeedback.encode(PeerFeedback.Answer(matches: matches(events, batch, now)))
        case .record:
            let taken = await write(events.map { ($0, find($0, batch.upstream, now)) }, batch)
            return PeerFeedback.encode(PeerFeedback.Answer(taken: taken))
        }
    }

    // MARK: Local recording

    private func record(
        _ event: ReportedEvent, of message: MessageID, to recipient: [UInt8], _ batch: Batch, _ now: WallTime
    ) -> FeedbackRecord {
        FeedbackRecord(
            message: message, recipient: recipient, upstream: batch.upstream, event: event, heard: now,
            source: batch.source)
    }

    /// Stores the new events, then publishes their effects to the log, the counters and the node.
    private func write(_ events: [(event: ReportedEvent, sent: SentIndex.Sent?)], _ batch: Batch) async -> Taken {
        var taken = Taken()
        var records: [FeedbackRecord] = []
        var certain: [FeedbackEvent] = []
        var published: [(record: FeedbackRecord, user: String)] = []
        var envelopes: [MessageID: SentHistory.Envelope?] = [:]
        for (event, sent) in events {
            guard let message = sent?.message ?? event.tag?.message else {
                taken.unmatched += 1
                continue
            }
            switch await claim(event, of: message, sent, batch, &envelopes) {
            case .known: taken.known += 1
            case .unmatched: taken.unmatched += 1
            case .notNow: taken.tryAgain = "this node cannot record feedback now"
            case .new(let record, let isCertain):
                records.append(record)
                var learned = FeedbackEvent(record)
                learned.user = sent?.user ?? envelopes[message]??.user ?? ""
                if isCertain { certain.append(learned) }
                if !event.isUnattributed { published.append((record, learned.user)) }
            }
        }
        let outlets = state.withLock { $0.outlets }
        // Publish before storing: after a crash in between, the upstream reports again and the events keep their ids.
        var failure = published.isEmpty ? nil : await outlets?.publish(published)
        if failure == nil { failure = await store.append(records)?.description }
        if let failure {
            state.withLock { state in
                for record in records { state.heard.remove(record) }
            }
            taken.tryAgain = failure
            return taken
        }
        taken.new = records.count
        for record in records {
            count(record.kind.rawValue, at: record.upstream)
            outlets?.log(record)
            if record.kind == .complained {
                outlets?.complained(record.message, String(decoding: record.recipient, as: UTF8.self))
            }
        }
        for event in certain { outlets?.learn(event) }
        return taken
    }

    private enum Claim {
        /// `isCertain`: the recipient is verified. The node learns only from such events, since any recipient can forge a report.
        case new(FeedbackRecord, isCertain: Bool)
        case known
        case unmatched
        case notNow
    }

    /// Deduplicates an event and reserves it against concurrent duplicates. Notifies the sender if this node is responsible.
    ///
    /// The sender is notified before the event is stored, so a crash in between can duplicate the notice but never lose it.
    private func claim(
        _ event: ReportedEvent, of message: MessageID, _ sent: SentIndex.Sent?, _ batch: Batch,
        _ envelopes: inout [MessageID: SentHistory.Envelope?]
    ) async -> Claim {
        let now = Clock.wall()
        var record = record(event, of: message, to: Array(event.recipient.utf8), batch, now)
        let isKnown = state.withLock { $0.heard.knows(record) }
        if isKnown { return .known }
        let tellsSender = settings.withLock { settings in
            event.kind == .bounced && settings.tagged.contains(batch.upstream) && settings.bounces.send
        }
        let needsEnvelope = tellsSender || sent == nil || event.tag?.recipient != nil || event.recipient.isEmpty
        // Search for the envelope once per message. Retry a failed search only if `sent` now says which journal to read.
        if needsEnvelope, envelopes[message].map({ $0 == nil && sent != nil }) ?? true {
            let history = history
            envelopes[message] = .some(await reading.run { history.envelope(of: message, in: sent?.journal) })
        }
        let envelope = envelopes[message] ?? nil
        // An address in free text counts only if the message is known to have had that recipient.
        if batch.quote != nil, sent == nil, envelope == nil { return .unmatched }
        // Prefer the envelope's recipient address, because a report may name a forwarding address.
        let index = sent?.recipient ?? event.tag?.recipient
        if let envelope, !event.isUnattributed {
            if let index, index < envelope.recipients.count {
                record.recipient = envelope.recipients[index]
            } else if !envelope.has(record.recipient) {
                return .unmatched
            }
        }
        // Treat mail to an erased address as unknown, even if the in-memory index still has it.
        guard !record.recipient.isEmpty, !Erasures.isMarked(record.redacted(erasures).recipient) else {
            return .unmatched
        }
        let isNew = state.withLock { state in
            guard !state.heard.knows(record) else { return false }
            state.heard.add(record)
            return true
        }
        guard isNew else { return .known }
        if tellsSender, let envelope, let sender = envelope.reversePath,
            envelope.wantsFailureNotice(for: record.recipient)
        {
            let notice = SenderNotice(
                record: record, envelope: envelope, sender: sender, header: batch.header, quote: batch.quote)
            let tell = state.withLock { $0.outlets?.tellSender }
            if let tell, await !tell(notice) {
                state.withLock { $0.heard.remove(record) }
                return .notNow
            }
        }
        return .new(
            record, isCertain: !event.isOnlyRecorded && !event.isUnattributed && (sent != nil || envelope != nil))
    }
}

extension ReportedEvent {
    fileprivate var isTaggedBounce: Bool { kind == .bounced && tag != nil }
}

extension FeedbackEvent {
    init(_ record: FeedbackRecord) {
        self.init(
            record.kind, of: record.message, upstream: record.upstream, recipient: Address(parsed: record.recipient),
            code: record.code, enhanced: record.enhanced, text: record.text,
            // Any recipient can forge a mailed report, so the node must not learn mail hosts from it.
            remoteHost: record.remoteHost.isEmpty || record.source == "report" ? nil : record.remoteHost)
        isHardBounce = record.isHardBounce
    }
}
