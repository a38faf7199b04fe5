internal import EventLoop
package import Feedback
internal import Primitives
internal import SMTP

/// Matches reported events to sent messages, and chooses the node that records them.
extension FeedbackRecorder {
    /// Records an upstream's events. Returns once each is on a majority of the disks, or with `tryAgain`.
    ///
    /// - Parameters:
    ///   - source: `event` for HTTP, `report` for mail, or `mailbox` for an authenticated bounce in a mailbox.
    ///   - header: The header of the original message, if the report returned it.
    ///   - quote: The text of a plain bounce.
    package func record(
        _ events: [ReportedEvent], upstream: String, source: String, header: [UInt8] = [], quote: String? = nil
    ) async -> RecordingResult {
        let batch = BatchContext(upstream: upstream, source: source, originalHeader: header, bounceText: quote)
        let ordinary = canaryReports.divert(events, from: upstream)
        var taken = ordinary.isEmpty ? RecordingResult() : await record(ordinary, batch)
        taken.new += events.count - ordinary.count
        return taken
    }

    private func record(_ events: [ReportedEvent], _ batch: BatchContext) async -> RecordingResult {
        let upstream = batch.upstream
        var own: [(ReportedEvent, SentIndex.SentDelivery?)] = []
        var others: [ReportedEvent] = []
        for event in events {
            // Always ask the peers about a tagged bounce: a peer may have notified the sender while this node was down.
            if !event.isTaggedBounce, let sent = findIndexedDelivery(event, upstream), isFromThisProcess(sent) {
                own.append((event, sent))
            } else {
                others.append(event)
            }
        }
        var taken = await recordMatchedEvents(own, batch)
        for part in batch.requestBatches(of: others) { taken.add(await recordWithPeers(part, batch)) }
        countEvent("unmatched", at: upstream, taken.unmatched)
        if taken.unmatched == events.count {
            monitor.recordUnmatched(events.map(\.recipient), at: upstream, Clock.instant())
        }
        return taken
    }

    struct BatchContext: Sendable {
        var upstream: String
        var source: String
        var originalHeader: [UInt8]
        var bounceText: String?

        func makeRecord(_ event: ReportedEvent, of message: MessageID, _ sent: SentIndex.SentDelivery? = nil)
            -> FeedbackRecord
        {
            // A delivery without a `spelling` went to an ASCII address.
            let isRespelled = sent != nil && event.recipient.hasNonASCII
            let reported = isRespelled ? canonicalAddress(event.recipient) : event.recipient
            return FeedbackRecord(
                message: message, recipient: sent?.submittedAddress ?? Array(reported.utf8), upstream: upstream,
                event: event,
                receivedAt: Clock.wall(), arrivalChannel: source)
        }

        func peerRequest(_ verb: PeerFeedback.Verb, _ events: [ReportedEvent]) -> PeerFeedback.Request {
            // Only the recording node needs the header, for the bounce that it writes.
            PeerFeedback.Request(
                verb: verb, upstream: upstream, source: source, events: events.map { WireEvent($0) },
                header: verb == .record ? String(decoding: originalHeader, as: UTF8.self) : "",
                quote: verb == .record ? bounceText : nil)
        }

        /// Splits the events so that each part fits into one peer request.
        func requestBatches(of events: [ReportedEvent]) -> [[ReportedEvent]] {
            var (parts, rest) = ([[ReportedEvent]](), events[...])
            while !rest.isEmpty {
                var some = Array(rest.prefix(PeerFeedback.maximumEventsPerRequest))
                while some.count > 1,
                    peerRequest(.record, some).encoded.count > PeerFeedback.maximumRequestBytes
                {
                    some.removeLast(some.count / 2)
                }
                rest = rest.dropFirst(some.count)
                parts.append(some)
            }
            return parts
        }
    }

    // MARK: Peers

    /// Asks all nodes to match the events. `mayKnow` is true if a node did not respond or is still loading its index.
    private func askNodes(about events: [ReportedEvent], _ batch: BatchContext, searches: Bool) async
        -> (matches: [(node: String, matches: [PeerFeedback.Match])], mayKnow: Bool)
    {
        var mayKnow = state.withLock { $0.deliveriesDuringLoad != nil }
        var matches = [(node: localNode, matches: await self.matches(events, batch, searches: searches))]
        var question = batch.peerRequest(.match, events)
        question.searches = searches
        let responses = await askPeers(question)
        for (node, response) in responses.byNode {
            let theirs = response.matches ?? []
            if theirs.count == events.count { matches.append((node, theirs)) } else { mayKnow = true }
        }
        return (matches, mayKnow || !responses.isComplete)
    }

    /// Passes each new event to the node that sent its message. If no node claims an event, repeats with a search of the history.
    private func recordWithPeers(_ events: [ReportedEvent], _ batch: BatchContext, searches: Bool = false) async
        -> RecordingResult
    {
        let (matches, mayKnow) = await askNodes(about: events, batch, searches: searches)
        var unowned: [ReportedEvent] = []
        var taken = RecordingResult()
        // A mailed report covers one transaction, so a node that sent to any of its addresses owns all of its events.
        let hasReportOwner =
            batch.source == "report" && matches.contains { $0.matches.contains { $0.knowledge == .own } }
        var groups: [String: [ReportedEvent]] = [:]
        for (index, event) in events.enumerated() {
            let known = matches.map { ($0.node, $0.matches[index]) }
            let isOwnerPresent = hasReportOwner || known.contains { $0.1.knowledge == .own }
            if known.contains(where: \.1.isRecorded) {
                taken.known += 1
            } else if !isOwnerPresent, !searches {
                unowned.append(event)
            } else if !isOwnerPresent, known.contains(where: { $0.1.isInFlight }) {
                taken.tryAgain = "the upstream has not answered the message's final dot yet"
            } else if mayKnow, !isOwnerPresent, event.isRecentTaggedBounce,
                FeedbackRecorder.recordingNode(known) == nil
            {
                taken.tryAgain = "a node that may have sent the message is not responding"
            } else if let home = FeedbackRecorder.recordingNode(known) {
                groups[home, default: []].append(event)
            } else if event.tag != nil {
                // The tag identifies the message, even though no node remembers sending it.
                groups[localNode, default: []].append(event)
            } else if mayKnow {
                taken.tryAgain = "a node that may have sent the message is not responding"
            } else {
                taken.unmatched += 1
            }
        }
        for (home, events) in groups.sorted(by: { $0.key < $1.key }) {
            taken.add(home == localNode ? await recordLocally(events, batch) : await forward(events, to: home, batch))
        }
        if !unowned.isEmpty { taken.add(await recordWithPeers(unowned, batch, searches: true)) }
        return taken
    }

    /// Deterministically chooses the node that records an event: the node that sent the message, or else one that has a copy.
    private static func recordingNode(_ known: [(node: String, match: PeerFeedback.Match)]) -> String? {
        let owners = known.filter { $0.match.knowledge == .own }
        return (owners.isEmpty ? known.filter { $0.match.knowledge == .copy } : owners).map(\.node).min()
    }

    private func forward(_ events: [ReportedEvent], to node: String, _ batch: BatchContext) async -> RecordingResult {
        let responses = await askPeers(batch.peerRequest(.record, events), only: node)
        if let taken = responses.byNode[node]?.taken { return taken }
        var taken = RecordingResult()
        taken.tryAgain = "\(node), which knows the message, is not responding"
        return taken
    }

    private func recordLocally(_ events: [ReportedEvent], _ batch: BatchContext) async -> RecordingResult {
        await recordMatchedEvents(
            zip(events, await searchDeliveries(events, batch.upstream)).map { ($0, $1.sent) }, batch)
    }

    private func matches(_ events: [ReportedEvent], _ batch: BatchContext, searches: Bool) async -> [PeerFeedback.Match]
    {
        let found =
            searches
            ? await searchDeliveries(events, batch.upstream)
            : events.map { (sent: findIndexedDelivery($0, batch.upstream), isInFlight: false) }
        let matches = zip(events, found).map { event, found in
            let record = (found.sent?.message ?? event.tag?.message).map { batch.makeRecord(event, of: $0, found.sent) }
            return PeerFeedback.Match(
                knowledge: found.sent.map { $0.isSentByThisNode ? .own : .copy } ?? .none,
                isRecorded: record.map(isAlreadyRecorded) ?? false,
                isInFlight: found.isInFlight)
        }
        guard matches.contains(where: \.isRecorded), await !areStoredReportsSafe() else { return matches }
        return matches.map { PeerFeedback.Match(knowledge: $0.knowledge, isRecorded: false, isInFlight: $0.isInFlight) }
    }

    /// Answers a peer's feedback request; nil if it is invalid or cannot be answered yet.
    func answer(_ question: PeerFeedback.Request) async -> PeerFeedback.Response? {
        let batch = BatchContext(
            upstream: question.upstream, source: question.source, originalHeader: Array(question.header.utf8),
            bounceText: question.quote)
        let events = question.events.compactMap { $0.event(upstream: question.upstream) }
        guard events.count == question.events.count else { return nil }
        switch question.verb {
        case .match:
            // Until the index is loaded, this node cannot rule out that it sent the message.
            guard state.withLock({ $0.deliveriesDuringLoad == nil }) else { return nil }
            let matches = await matches(events, batch, searches: question.searches)
            return PeerFeedback.Response(matches: matches)
        case .record: return PeerFeedback.Response(taken: await recordLocally(events, batch))
        case .settle:
            let reports = zip(events, question.events).compactMap { event, wire in
                wire.sentDelivery.map {
                    MatchedReport(event: event, record: batch.makeRecord(event, of: $0.message), sentDelivery: $0)
                }
            }
            guard reports.count == events.count else { return nil }
            return PeerFeedback.Response(verdicts: await applyToLocalKeptMail(reports))
        }
    }
}

extension ReportedEvent {
    fileprivate var isTaggedBounce: Bool { kind == .bounced && tag != nil }

    /// Whether this is a tagged bounce for a message less than a day old. Such a bounce is deferred while it is unclear whether the
    /// sender was notified. After a day, a duplicate notice is better than letting the bounce expire at the upstream.
    var isRecentTaggedBounce: Bool {
        kind == .bounced && tag.map { Clock.wall() - $0.message.ulid.time < .days(1) } == true
    }
}
