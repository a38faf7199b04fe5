internal import Campaigns
internal import ClusterHistory
internal import EventAPI
internal import HTTP
internal import MailAPI
internal import MailEvents
internal import MailHistory
internal import Node
internal import NodeServices
internal import Primitives
internal import QueueControl
internal import Relay
internal import SMTP
internal import SQLiteDatabase
internal import Submission

/// The part of the cluster that one API key can see and change.
///
/// Each method checks that the data belongs to the key, and then calls a service, which audits changes under the key's name.
struct KeyAccount: Account, CampaignAPI {
    /// The most messages that one pass of a bulk cancellation selects.
    private static let cancellationsPerPass = 4000
    private static let maximumCancellationPasses = 250
    private static let auditReason = "requested with an API key"

    private static let routes = RouteTable(campaignRoutes)

    let services: NodeServices
    let broadcastHost: BroadcastHost
    let key: SendingKey
    let clientAddress: String

    func caller(_ action: String?, reason: String = "") -> Caller {
        Caller(name: key.name, reason: reason, clientAddress: clientAddress, auditAction: action)
    }

    var profile: AccountProfile {
        AccountProfile(
            name: key.name, created: WallTime(rfc3339: key.at) ?? WallTime(milliseconds: 0),
            permittedSenders: key.senders,
            hourlyLimit: [key.messagesPerHour, key.recipientsPerHour].compactMap { $0 }.min())
    }

    func maySend(as identity: String) -> Bool {
        // Test a bare domain as `*@domain`, which only a pattern that covers the whole domain matches.
        let address = identity.contains(bytes: "@") ? identity : "*@" + identity
        return PermittedSenders(key.senders).contains(Address(parsed: Array(address.utf8)))
    }

    func maySendAsSomeAddress(in domain: String) -> Bool {
        !PermittedSenders(key.senders).isForeignDomain(Address(parsed: Array("postmaster@\(domain)".utf8)))
    }

    /// Returns 0 if the history is off or unreadable (see `baton status`). It must not fail: clients call it before sending.
    func recipientCountInLastDay() async -> Int {
        var query = ReportQuery(lastDayBefore: await services.state.time(), by: .user)
        query.user = key.name
        let report = try? await HistoryService(services).totals(query)
        return report?.total.accepted ?? 0
    }

    // MARK: Messages

    func message(_ id: ULID) async throws -> SentMessage? {
        try await mappingErrorsToTransient { try await services.sentMessage(MessageID(id), user: key.name) }
    }

    func cancel(_ selection: MailSelection) async throws {
        switch selection {
        case .message(let id):
            let outcomes = try await cancel(ids: [id.description])
            // A message that has left the queue has no outcome.
            guard outcomes["done"] == 1 || outcomes["nothingToDo"] == 1 else { throw RequestError.tooLateToCancel }
        case .senderDomain(let domain): try await cancelAll(APIKeyMailQuery(user: key.name, senderDomain: domain))
        case .batch(let id): try await cancelAll(APIKeyMailQuery(user: key.name, batchID: id))
        case .keptCopies(let id, let batches):
            let state = MessageStatus.State.unconfirmed
            try await cancelSent(ids: [id.description], state: state)
            for batch in batches {
                try await cancelAllSent(APIKeyMailQuery(user: key.name, batchID: batch), state: state)
            }
        }
    }

    func closeBatch(_ id: String) async throws {
        let batches = ClosedBatches(services, for: caller("batch cancel", reason: KeyAccount.auditReason))
        try await mappingErrorsToTransient { try await batches.add(id, of: key.name) }
    }

    private func cancelAll(_ query: APIKeyMailQuery) async throws {
        for _ in 0..<KeyAccount.maximumCancellationPasses {
            let found = await services.queuedMail(query, limit: KeyAccount.cancellationsPerPass)
            if !found.ids.isEmpty {
                _ = try await cancel(ids: found.ids)
            } else if await !QueueService(services).mayMissMessages(silent: found.silent) {
                return try await cancelAllSent(query)
            } else {
                throw KeyAccount.incompleteCancellationError(PeerAnswers.errorSuffix(silent: found.silent))
            }
        }
        throw KeyAccount.incompleteCancellationError()
    }

    /// Cancels the messages and returns their counts by outcome. If any has left the queue, cancels none and returns no counts.
    private func cancel(ids: [String]) async throws -> [String: Int] {
        var action = QueueActionRequest(verb: Command.Verb.cancel.rawValue)
        (action.ids, action.reason) = (ids, KeyAccount.auditReason)
        let answer: QueueActionAnswer
        do {
            answer = try await QueueService(services).performAction(
                action, for: caller("queue", reason: KeyAccount.auditReason))
        } catch {
            guard error.kind == .notFound else { throw RequestError(.notNow, error.text) }
            return [:]
        }
        guard answer.isSettled else { throw KeyAccount.incompleteCancellationError() }
        return answer.outcomes
    }

    /// Cancels the mail that a provider's late report could resend. It does not wait for an empty list, which new mail can prevent.
    private func cancelAllSent(_ query: APIKeyMailQuery, state: MessageStatus.State? = nil) async throws {
        var query = query
        query.sentOnly = true
        for _ in 0..<KeyAccount.maximumCancellationPasses {
            let found = await services.queuedMail(query, limit: KeyAccount.cancellationsPerPass)
            if !found.ids.isEmpty { try await cancelSent(ids: found.ids, state: state) }
            guard found.ids.count < KeyAccount.cancellationsPerPass else { continue }
            guard await QueueService(services).mayMissMessages(silent: found.silent) else { return }
            throw KeyAccount.incompleteCancellationError(PeerAnswers.errorSuffix(silent: found.silent))
        }
        throw KeyAccount.incompleteCancellationError()
    }

    /// Skips the ids that no node has: confirmations remove kept mail all the time.
    private func cancelSent(ids: [String], state: MessageStatus.State?) async throws {
        var (action, filter) = (QueueActionRequest(verb: Command.Verb.cancel.rawValue), MailFilter())
        filter.state = state?.rawValue
        (action.ids, action.filter, action.reason) = (ids, filter, KeyAccount.auditReason)
        let answer = try await mappingErrorsToTransient {
            try await QueueService(services).performAction(
                action, for: caller("queue", reason: KeyAccount.auditReason), requiresEachID: false)
        }
        guard await QueueService(services).hasReachedAllMail(answer) else {
            throw KeyAccount.incompleteCancellationError(PeerAnswers.errorSuffix(silent: answer.silent))
        }
    }

    private static func incompleteCancellationError(_ detail: String = "") -> RequestError {
        RequestError(.notNow, "the cancellation is not confirmed for all messages\(detail); repeat the request")
    }

    // MARK: Suppressions

    func catchUp() async { await services.catchUpStore() }

    func suppressions(in range: ListRange, by order: SuppressedAddress.Order, isComplaint: Bool?) async throws
        -> [SuppressedAddress]
    {
        let causes: [Suppression.Cause] = isComplaint.map { [$0 ? .complaint : .bounce] } ?? [.bounce, .complaint]
        let entries = try await mappingErrorsToTransient {
            try await services.suppressions.entries(
                causedBy: key.name, causes: causes, in: range, isByID: order == .id, at: services.state.time())
        }
        return entries.map { SuppressedAddress($0) }
    }

    func suppressions(of addresses: [String]) async throws -> [SuppressedAddress] {
        guard addresses.count <= SuppressionService.maximumEntriesPerRequest else {
            throw RequestError(
                .tooLarge, "at most \(SuppressionService.maximumEntriesPerRequest) addresses in one request")
        }
        await services.catchUpStore()
        let records = try await mappingErrorsToTransient {
            try await services.suppressions.find(
                Set(addresses.flatMap(Suppression.keys)), at: services.state.time())
        }
        return records.compactMap { Suppression($0) }.filter { $0.isCaused(by: key.name) }.map { SuppressedAddress($0) }
    }

    func remove(_ suppressions: [SuppressedAddress]) async throws {
        let list = SuppressionService(services, for: caller("suppressions remove", reason: KeyAccount.auditReason))
        for addresses in PeerMessage.idBatches(suppressions.map(\.address)) {
            _ = try await mappingErrorsToTransient {
                try await list.remove(SuppressionsRequest(addresses.map { .init(address: $0) }))
            }
        }
    }

    // MARK: Events and unsubscribes

    func events(_ query: FeedQuery) async throws -> FeedPage {
        try await mappingErrorsToTransient { try await services.feedPage(query, of: key.name) }
    }

    func unsubscribes(in range: ListRange, list: String?) async throws -> [UnsubscribedAddress] {
        let groups = try await mappingErrorsToTransient {
            try await services.withEventServices { events throws(DatabaseError) in
                try await events.unsubscriptions.entries(of: key.name, list: list, in: range)
            }
        }
        return groups.compactMap { entries in
            entries.first.map { first in
                UnsubscribedAddress(
                    address: first.subject.address, lists: entries.map(\.subject.list),
                    isComplaint: first.optOut.origin == .complaint, created: first.optOut.at)
            }
        }
    }

    func remove(_ unsubscribes: [UnsubscribedAddress]) async throws {
        let entries = unsubscribes.flatMap { entry in
            entry.lists.map { UnsubscribesAnswer.Entry(address: entry.address, user: key.name, list: $0) }
        }
        _ = try await mappingErrorsToTransient {
            try await UnsubscribeService(services, for: caller("unsubscribes remove")).addOrRemove(
                UnsubscribesRequest(entries, dryRun: false, by: nil), isAdding: false)
        }
    }

    // MARK: Lists and broadcasts

    func campaignService(_ request: RoutedRequest) -> CampaignService {
        CampaignService(broadcastHost, for: Caller(of: request, origin: clientAddress), apiKey: key.name)
    }

    func forwardCampaignRequest(_ call: MailAPIRequest) async -> (status: Int, json: [UInt8]) {
        let response = await KeyAccount.routes.respond(
            to: call, from: .user(name: key.name, role: .operate), user: key.name, in: self)
        return (response.status, response.body)
    }

    /// Reports a failure of the history, the store or other nodes as temporary.
    func mappingErrorsToTransient<Value>(_ work: () async throws -> Value) async throws -> Value {
        do { return try await work() } catch let error as ServiceError { throw RequestError(.notNow, error.text) }
    }
}

extension SuppressedAddress {
    fileprivate init(_ entry: Suppression) {
        self.init(
            address: entry.address, isComplaint: entry.cause == .complaint, reason: entry.reason, created: entry.at,
            expires: entry.expiresAt)
    }
}
