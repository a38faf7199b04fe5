internal import ClusterHistory
internal import MailAPI
internal import MailHistory
internal import Node
package import NodeServices
internal import Primitives
internal import QueueControl
internal import SMTP

/// Selects queued mail of one API key.
struct APIKeyMailQuery {
    var user: String?
    var senderDomain: String?
    var batchID: String?
    /// Selects the sent mail that may be resent instead.
    var sentOnly = false
}

extension NodeServices {
    /// Returns the ids of up to `limit` messages that are not cancelled yet, and the nodes that did not respond.
    func queuedMail(_ query: APIKeyMailQuery, limit: Int) async -> (ids: [String], silent: [String]) {
        let endpoint = Endpoints.queuedMailOfKey.query(.user, query.user).query(.senderDomain, query.senderDomain)
            .query(.batch, query.batchID).query(.sent, query.sentOnly ? "1" : nil).query(.limit, "\(limit)")
        let peers = await gatherFromPeers(endpoint, timeout: PeerTimeout.listing)
        let ids = await localQueuedMail(query, limit: limit) + peers.responses.flatMap(\.answer)
        return (Array(Set(ids).sorted().prefix(limit)), peers.silent)
    }

    package func localQueuedMail(_ parameters: Query<KeyMailParameter>) async -> [String] {
        let query = APIKeyMailQuery(
            user: parameters[.user], senderDomain: parameters[.senderDomain], batchID: parameters[.batch],
            sentOnly: parameters[.sent] != nil)
        let limit = parameters[.limit].flatMap { UInt16($0) }.map(Int.init) ?? RequestLimits.maximumPageSize
        return await localQueuedMail(query, limit: limit)
    }

    private func localQueuedMail(_ query: APIKeyMailQuery, limit: Int) async -> [String] {
        var filter = QueueFilter()
        filter.user = query.user
        filter.from = query.senderDomain.map { "@" + $0 }
        filter.batch = query.batchID
        (filter.unfinishedOnly, filter.sentOnly) = (true, query.sentOnly)
        return await queue.list(filter, limit: limit).messages.map(\.id.description)
    }
}

extension NodeServices {
    /// Nil if no node knows the message, or it belongs to another user. Throws if a node that may know it did not respond.
    func sentMessage(_ id: MessageID, user: String) async throws(ServiceError) -> SentMessage? {
        // Read the queue before the history, so that a message that finishes between the two reads is not missed.
        let listed = try await QueueService(self).list(.init(), ids: [id.description], limit: 1)
        var (queued, silent) = (listed.messages.first { $0.user == user }, Set(listed.silent))
        // Hide the archive copy from the sender. The history needs no such filter, because it records that copy without a user.
        let policy = process.currentConfiguration.recipients
        queued?.recipients.removeAll { policy.isArchive(Address(parsed: Array($0.address.utf8))) }
        var rows: [MailSearchAnswer.Mail] = []
        do throws(ServiceError) {
            if history != nil {
                let found = try await HistoryService(self).findMail(
                    id: id.description, limit: RequestLimits.maximumPageSize)
                rows = found.mail
                silent.formUnion(found.silent)
                try await HistoryService(self).requireCertainty(of: found, forID: id.description)
            }
        } catch {
            if queued == nil { throw error }
        }
        rows = rows.filter { $0.user == user }.sorted { $0.index < $1.index }
        guard var message = SentMessage(id.ulid, history: rows) ?? queued.map({ SentMessage(id.ulid, queued: $0) })
        else {
            let absence = await QueueService(self).absence("no message has the id \(id)", silent: silent.sorted())
            if absence.isTransient { throw absence }
            return nil
        }
        if let queued { message.addSchedule(of: queued) }
        if let trace = await QueueService(self).trace(id).trace { message.addFeedback(of: trace) }
        if !message.copyBatchIDs.isEmpty, history != nil { try await addRecipientsOfCopies(to: &message, user: user) }
        return message
    }

    /// Adds the recipients of the other copies that tracking split off. Searches by Message-ID, from this message's time onward.
    private func addRecipientsOfCopies(to message: inout SentMessage, user: String) async throws(ServiceError) {
        var query = MailQuery()
        (query.messageID, query.user, query.since, query.limit) = (
            message.messageID, user, message.id.time, RequestLimits.maximumPageSize
        )
        let parameters: Query<MailParameter> = [
            .messageId: message.messageID, .user: user, .since: query.since.rfc3339, .limit: "\(query.limit)",
        ]
        var seen = Set(message.recipients.map(\.address))
        let rows = try await HistoryService(self).findMail(query, parameters: parameters).mail.sorted { $0.id < $1.id }
            .filter { seen.insert($0.recipient).inserted }
        var copies = SentMessage(message.id, history: rows)?.recipients ?? []
        for index in copies.indices where message.scheduledFor != nil && copies[index].state == .waiting {
            copies[index].state = .scheduled
        }
        message.recipients += copies
    }
}

extension SentMessage {
    fileprivate init?(_ id: ULID, history rows: [MailSearchAnswer.Mail]) {
        guard let first = rows.first else { return nil }
        let recipients = rows.map { row in
            var recipient = Recipient(
                address: row.recipient, state: State(rawValue: row.state) ?? .waiting,
                changedAt: WallTime(rfc3339: row.changed),
                reply: [row.code.map { "\($0)" }, row.reply].compactMap { $0 }.joined(separator: " "))
            // Default to the row's time. `addFeedback` sets the complaint's exact time if the trace still exists.
            if row.complained { recipient.complainedAt = recipient.changedAt }
            recipient.deliveryConfirmedAt = row.confirmed.flatMap { WallTime(rfc3339: $0) }
            recipient.delay = row.delayed.flatMap { WallTime(rfc3339: $0) }.map { ($0, row.delayedReply ?? "") }
            (recipient.opens, recipient.clicks) = (row.opens, row.clicks)
            return recipient
        }
        self.init(id: id, messageID: first.messageId, sender: first.sender, recipients: recipients)
        subject = first.subject ?? ""
    }

    /// Builds the message from the queue alone. Used if the history is disabled, is unreadable, or does not have the message yet.
    fileprivate init(_ id: ULID, queued: MessageAnswer) {
        let recipients = queued.recipients.map { recipient in
            Recipient(
                address: recipient.address,
                state: recipient.state == "failed" ? .bounced : State(rawValue: recipient.state) ?? .waiting,
                changedAt: nil, reply: recipient.lastReply)
        }
        self.init(id: id, messageID: queued.messageId, sender: queued.sender, recipients: recipients)
    }

    /// Adds the scheduled delivery time, which the history does not record.
    fileprivate mutating func addSchedule(of queued: MessageAnswer) {
        guard queued.state == MessageStatus.State.scheduled.rawValue else { return }
        scheduledFor = queued.due.flatMap { WallTime(rfc3339: $0) }
        for index in recipients.indices where recipients[index].state == .waiting {
            recipients[index].state = .scheduled
        }
    }

    fileprivate mutating func addFeedback(of trace: TraceAnswer) {
        labels = trace.labels ?? []
        let indices = Dictionary(recipients.enumerated().map { ($1.address.lowercased(), $0) }, uniquingKeysWith: min)
        for event in trace.events {
            guard let address = event.recipient?.lowercased(), let index = indices[address] else { continue }
            // Without a history, only the trace shows a late bounce.
            if event.mark == "failed", recipients[index].changedAt == nil { recipients[index].state = .bounced }
            if event.mark == "complained" { recipients[index].complainedAt = WallTime(rfc3339: event.time) }
        }
    }
}
