internal import ClusterHistory
internal import Contacts
internal import MailHistory
internal import NodeServices
internal import Primitives

/// The contacts that a cancelled broadcast did not reach.
struct RemainingAudience: Sendable {
    fileprivate let cursor: BroadcastCursor
    /// The index in the audience by contact id; `Int.max` for a contact whose queued message was cancelled.
    fileprivate var audienceIndexByContactID: [String: Int] = [:]
    fileprivate(set) var warnings: [String] = []

    func contains(_ id: String, _ contact: Contact) -> Bool {
        audienceIndexByContactID[id, default: -1] >= cursor.nextContactIndex(in: cursor.passKey(of: contact.domain))
    }
}

/// Lists a broadcast's recipients from the message history, and finds the contacts that it did not reach.
extension CampaignService {
    /// The page size. It far exceeds the number of messages that a broadcast queues in one millisecond.
    private static let recipientsPerPage = 2000

    func recipients(ofBroadcast id: String, before: String?) async throws(ServiceError) -> BroadcastRecipients {
        try await recipients(of: find(id, broadcastStore), before: before)
    }

    private func recipients(of broadcast: Broadcast, before: String?, state: MailRow.State? = nil)
        async throws(ServiceError) -> BroadcastRecipients
    {
        // Message ids have the time of whichever node owned the journal, so the range allows for wrong clocks.
        let end = (broadcast.isFinished ? broadcast.progressUpdatedAt : broadcast.loadedAt) + .hours(1)
        guard let until = WallTime(rfc3339: before ?? end.rfc3339) else {
            throw ServiceError("before: expected the value of next in the previous page")
        }
        let key = broadcast.definition.list.key
        var query = MailQuery()
        (query.since, query.until, query.limit) = (broadcast.startTime + .hours(-1), until, Self.recipientsPerPage)
        (query.user, query.tag, query.state) = (key, broadcast.tag, state)
        let parameters: Query<MailParameter> = [
            .since: query.since.rfc3339, .until: until.rfc3339, .limit: "\(query.limit)", .user: key,
            .tag: broadcast.tag, .state: state?.name,
        ]
        let found = try await HistoryService(services).findMail(query, parameters: parameters)
        guard found.endedAt == nil else { throw ServiceError("the history search timed out; try again", .unavailable) }
        // A full page may end within a millisecond, so all rows of that millisecond go to the next page.
        let last = found.mail.count < query.limit ? nil : found.mail.last?.accepted
        let isDivisible = last != found.mail.first?.accepted
        return BroadcastRecipients(
            // Further recipients of a message are archive copies or other targets of an alias.
            recipients: found.mail.filter { $0.index == 0 && ($0.accepted != last || !isDivisible) }.map {
                .init(
                    email: $0.recipient, id: $0.id, state: $0.state, opened: max($0.opens ?? 0, $0.clicks ?? 0) > 0,
                    clicked: $0.clicks ?? 0 > 0, unsubscribed: $0.unsubscribed == true, complained: $0.complained)
            }, next: last.flatMap { WallTime(rfc3339: $0) }.map { ($0 + .milliseconds(isDivisible ? 0 : -1)).rfc3339 })
    }

    /// The contacts that a cancelled broadcast did not reach. Uncertain ones are omitted, so that nobody is mailed twice.
    func remainingAudience(of broadcast: Broadcast, _ store: BroadcastStore) async throws(ServiceError)
        -> RemainingAudience
    {
        let (id, cursor, definition) = (broadcast.id, broadcast.progress.cursor, broadcast.definition)
        guard broadcast.isCancelled else {
            throw ServiceError(
                "the broadcast \(id) is \(broadcast.state.rawValue), and only a cancelled one has a rest", .conflict)
        }
        var rest = RemainingAudience(cursor: cursor)
        let reports = BroadcastReports(services: services, store: store)
        if let time = try await HistoryService(services).completeUpTo(), time < broadcast.progressUpdatedAt {
            throw ServiceError("the history has not recorded all of the broadcast \(id) yet; try again", .unavailable)
        }
        let total = services.history == nil ? nil : try await reports.report(of: broadcast).total
        let cancelled = total?.cancelled ?? 0
        let isRecorded = total?.accepted ?? 0 >= cursor.queued && total?.waiting ?? 0 == 0
        guard broadcast.isFinished, isRecorded || broadcast.loadedAt - broadcast.progressUpdatedAt > .minutes(1) else {
            throw ServiceError("the broadcast \(id) is still being cancelled; try again in a moment", .conflict)
        }
        var index = cursor.passes?.values.min() ?? cursor.processedContactCount
        if index < definition.contacts, try await !store.hasAudience(id) {
            throw ServiceError(
                "the rest of \(id) is unknown: it was interrupted, or cancelled before an upgrade or more than "
                    + "\(BroadcastStore.remainingAudienceRetention.shortDescription) ago; see baton broadcast export",
                .conflict)
        }
        while index < definition.contacts {
            for contact in try await store.audience(of: id, from: index, limit: .max) {
                (rest.audienceIndexByContactID[contact], index) = (index, index + 1)
            }
        }
        var (page, dropped) = (BroadcastRecipients(recipients: []), 0)
        while dropped < cancelled {
            page = try await recipients(of: broadcast, before: page.next, state: .cancelled)
            for recipient in page.recipients {
                rest.audienceIndexByContactID[definition.list.contactID(of: recipient.email)] = .max
            }
            dropped += page.recipients.count
            if page.next == nil { break }
        }
        if !isRecorded || dropped == 0 && cancelled > 0 {
            rest.warnings = [
                "the history of \(id) is incomplete, so contacts whose queued message was cancelled may be left out"
            ]
        }
        return rest
    }
}
