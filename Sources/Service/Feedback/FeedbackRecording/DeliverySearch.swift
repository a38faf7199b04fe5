internal import EventLoop
internal import Feedback
internal import MailHistory
internal import Node
internal import Primitives
internal import SMTP
internal import Synchronization

/// Finds the delivery that a report is about: in the index of this node's deliveries, or else in the message history.
extension FeedbackRecorder {
    /// A transaction without a result is forgotten after this time, the longest wait for the reply to the final dot.
    static let maximumTransactionDuration = Duration.minutes(10)

    func findIndexedDelivery(_ event: ReportedEvent, _ upstream: String) -> SentIndex.SentDelivery? {
        let (address, now) = (Array(event.recipient.utf8), Clock.wall())
        var names: [SentIndex.LookupKey] = []
        if let tag = event.tag {
            if let index = tag.recipient { names.append(.index(tag.message, index)) }
            names.append(.message(tag.message))
            // The recipient is unknown, so try every index: any delivery of the message identifies its node and journal.
            if event.isBounceWithoutRecipient {
                names += (0..<ReceivedReport.maximumRecipients).map { .index(tag.message, $0) }
            }
        }
        if let id = event.batonMessageID { names.append(.message(id)) }
        if !event.remoteID.isEmpty {
            names += [.remoteID(event.remoteID, upstream: upstream), .transaction(event.remoteID, upstream: upstream)]
        }
        if !event.messageID.isEmpty {
            names += [
                .messageID(event.messageID, upstream: upstream), .transaction(event.messageID, upstream: upstream),
            ]
        }
        return state.withLock { state -> SentIndex.SentDelivery? in
            for name in names {
                if let sent = state.deliveryIndex.find(name, to: address, at: now) { return sent }
            }
            return nil
        }
    }

    /// Like `findIndexedDelivery`, but also searches the history for other nodes' deliveries. Waits up to a second for
    /// an outstanding `250`.
    func searchDeliveries(_ events: [ReportedEvent], _ upstream: String) async -> [(
        sent: SentIndex.SentDelivery?, isInFlight: Bool
    )] {
        func findAll() -> [(sent: SentIndex.SentDelivery?, isInFlight: Bool)] {
            events.map { event in
                if let sent = findIndexedDelivery(event, upstream) { return (sent, false) }
                // Look again, because the transaction may have ended in between.
                return isInFlight(event, upstream) ? (nil, true) : (findIndexedDelivery(event, upstream), false)
            }
        }
        var found = findAll()
        for _ in 0..<20 where found.contains(where: \.isInFlight) {
            guard (try? await Task.sleep(for: .milliseconds(50))) != nil else { break }
            found = findAll()
        }
        let byTransaction = reportsPerTransaction(upstream)
        let queries = found.indices.filter { found[$0].sent == nil && !found[$0].isInFlight }
            .flatMap { index in
                events[index].historyQueries(byTransaction: byTransaction, at: Clock.wall()).map {
                    (index: index, query: $0)
                }
            }
        guard !queries.isEmpty, historyFollower.isEnabled else { return found }
        // The history may lag, but that is harmless: unmatched reports are deferred while the sending node is unreachable.
        let rows = await queryHistory { history throws(DatabaseError) in try history.find(each: queries.map(\.query)) }
        for ((index, query), rows) in zip(queries, rows ?? []) where found[index].sent == nil {
            // A row that matches Baton's message id need not show a delivery: the outcome may have been lost with the sending node.
            let row = rows.first { row in
                let resend = row.notes(.resent).first { $0.upstream == upstream }
                guard query.queueID != nil || query.messageID != nil else {
                    return query.ids != nil || resend?.text == events[index].remoteID
                }
                return resend != nil || row.state == .delivered && row.upstream == upstream
            }
            found[index].sent = row.map {
                SentIndex.SentDelivery(
                    message: $0.id, journal: nil, recipient: Int($0.recipientIndex), at: $0.changedAt,
                    isSentByThisNode: false,
                    user: $0.user)
            }
            found[index].sent?.sharesTransaction = byTransaction && query.queueID != nil && rows.count > 1
            if row?.isGeneratedDSN == true { found[index].sent?.client = Node.systemActorName }
            if let row, row.size > 0, row.address != canonicalAddress(events[index].recipient) {
                found[index].sent?.submittedAddress = Array(row.address.utf8)
            }
        }
        return found
    }

    private func reportsPerTransaction(_ upstream: String) -> Bool {
        settings.withLock { $0.formatsByUpstream[upstream]?.reportsPerTransaction == true }
    }

    private func isInFlight(_ event: ReportedEvent, _ upstream: String) -> Bool {
        let (message, address) = (event.tag?.message ?? event.batonMessageID, canonicalAddress(event.recipient))
        let isAnyRecipient = address.isEmpty && reportsPerTransaction(upstream)
        let (all, now) = (state.withLock { $0.inFlightRecipients }, Clock.instant())
        return all.contains { key, flight in
            guard flight.upstream == upstream, now - flight.since < FeedbackRecorder.maximumTransactionDuration else {
                return false
            }
            return message.map { $0 == key.message } ?? (isAnyRecipient || canonicalAddress(flight.address) == address)
        }
    }

    /// Queries the history. On failure it logs and returns nil, because reports must be recorded even without the history.
    func queryHistory<Value: Sendable>(_ work: @escaping @Sendable (MailHistory) throws(DatabaseError) -> Value) async
        -> Value?
    {
        await lookupThread.run { [historyFollower, log] in
            var value: Value?
            log.catchingHistoryFailure { value = try work(historyFollower.history) }
            return value
        }
    }
}

extension ReportedEvent {
    /// Returns one history query for each identifier in the event, the most reliable first.
    fileprivate func historyQueries(byTransaction: Bool, at now: WallTime) -> [MailQuery] {
        var query = MailQuery()
        (query.limit, query.since) = (10, now + (Duration.zero - SentIndex.lifetime))
        if byTransaction, !remoteID.isEmpty {
            query.queueID = remoteID
            return [query]
        }
        if let index = tag?.recipient {
            query.recipientIndices = [UInt32(clamping: index)]
        } else if let (local, domain) = recipient.split(atLast: "@"), !local.isEmpty, !domain.isEmpty {
            query.to = recipient
        } else if !isBounceWithoutRecipient {
            return []
        }
        if let id = (tag?.message ?? batonMessageID)?.ulid {
            (query.ids, query.since, query.until) = (id...id, id.time, id.time)
            return [query]
        }
        var (byRemoteID, byMessageID) = (query, query)
        (byRemoteID.queueID, byMessageID.messageID) = (remoteID, messageID)
        // After a resend, the first upstream's queue id survives only in a note, so also search by recipient.
        let byRecipient = query.to == nil ? [] : [query]
        return (remoteID.isEmpty ? [] : [byRemoteID] + byRecipient) + (messageID.isEmpty ? [] : [byMessageID])
    }
}
