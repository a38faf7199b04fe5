internal import AdminTypes
internal import Cluster
internal import HTTP
internal import Node
internal import NodeServices
internal import Primitives
internal import QueueControl

/// The quarantine's routes. Crash records are replicated, so they are read locally. Releasing or cancelling a message is
/// forwarded to the node that owns it.
extension AdminAPI {
    /// This API behind the quarantine's request filter. The quarantine routes are exempt, so that an operator can always use them.
    var withQuarantineFilter: some HTTPService {
        QuarantineGuard(self, services.state.quarantine, serviceName: "admin") {
            $0.path.hasPrefix(bytes: Endpoints.prefix + Endpoints.quarantine.description.path) ? nil : $0.clientAddress
        }
    }

    func quarantineList() async -> QuarantineAnswer {
        QuarantineAnswer(items: await quarantineEntries().map { .init($0) })
    }

    func quarantinedItem(_ request: RoutedRequest) async throws(ServiceError) -> QuarantineAnswer.Item {
        .init(try await quarantineEntry(named: request.pathParameter))
    }

    func releaseFromQuarantine(_ request: RoutedRequest) async throws(ServiceError) -> DoneAnswer {
        let entry = try await quarantineEntry(named: request.pathParameter)
        try await write(entry.releaseWrites, of: entry, request)
        let text: String
        switch entry.item?.kind {
        case .message where entry.isCancelled:
            text = "stays cancelled; to send it, run baton queue restore and then baton queue release"
        case .message: text = try await act(.release, onQuarantined: entry.id, request) ?? "is due now"
        case .broadcast where !entry.isCancelled:
            let outcome = try await campaignService(request).broadcastStore.resume(JournalID(entry.id))
            text = outcome == .done ? "continues" : "continues once a majority of the nodes responds"
        case .broadcast: text = "stays cancelled"
        case .request, .submission:
            text = "is no longer refused; a retry may repeat messages that were accepted before the crash"
        case nil: text = "is dismissed"
        }
        return DoneAnswer(text: "released: \(entry.displayPhrase) \(text)")
    }

    func cancelQuarantined(_ request: RoutedRequest) async throws(ServiceError) -> DoneAnswer {
        let entry = try await quarantineEntry(named: request.pathParameter)
        let text: String
        switch entry.item?.kind {
        case .message: text = try await act(.cancel, onQuarantined: entry.id, request) ?? "will not be delivered"
        case .broadcast:
            let outcome = try await campaignService(request).broadcastStore.cancel(JournalID(entry.id))
            text = outcome == .done ? "sends no more mail" : "ends once a majority of the nodes responds"
        case .request, .submission: text = "stays refused until \(entry.until?.rfc3339 ?? "it is released")"
        case nil: text = "is dismissed"
        }
        try await write(entry.cancellationWrites(at: services.state.time()), of: entry, request)
        return DoneAnswer(text: "cancelled: \(entry.displayPhrase) \(text)")
    }

    private func quarantineEntries() async -> [Quarantine.Entry] {
        Quarantine(await services.records.records(prefix: Quarantine.prefix).map { RecordWrite($0) }).sorted
    }

    private func quarantineEntry(named text: String) async throws(ServiceError) -> Quarantine.Entry {
        let range = ULID.range(prefix: text)
        let found = await quarantineEntries().filter { range?.contains($0.id) == true }
        guard found.count < 2 else {
            throw ServiceError("\(text) matches \(found.count) ids; give more characters", .conflict)
        }
        guard let entry = found.first else {
            throw ServiceError("\(text.prefix(100)) is not in quarantine; see baton quarantine list", .notFound)
        }
        return entry
    }

    private func write(_ records: [RecordWrite], of entry: Quarantine.Entry, _ request: RoutedRequest)
        async throws(ServiceError)
    {
        try await auditAndRequireMajority(
            services.records.write(records), as: .init(entry.id.description), request)
    }

    /// Returns nil if the action was applied, and otherwise a text that describes the message's state.
    private func act(_ verb: Command.Verb, onQuarantined id: ULID, _ request: RoutedRequest) async throws(ServiceError)
        -> String?
    {
        var action = QueueActionRequest(verb: verb.rawValue)
        (action.ids, action.by, action.reason) = (
            [id.description], request.callerName, "quarantine \(verb.rawValue)"
        )
        action.cause = .quarantine
        // Retry, because the message's owner may still be taking over, or may not have seen the release yet.
        for _ in 0..<25 {
            let found = try await QueueService(services).listTargets(of: action, .init(), ids: [id.description])
            if found.messages.isEmpty, found.silent.isEmpty { return "is no longer queued" }
            if let owner = found.messages.first?.owner {
                var answer = QueueActionAnswer(action, matched: 1)
                await QueueService(services).forward(owner, [id.description], action, into: &answer)
                if answer.outcomes[CommandAnswer.sent.rawValue] != nil { return "is already sent" }
                if QueueActionAnswer.doneOutcomes.contains(where: { answer.outcomes[$0] != nil }) {
                    return answer.stops?.remaining.contains { $0.kind != "quarantine" } == true
                        ? "stays stopped; see baton queue show \(id)" : nil
                }
                if [CommandAnswer.nothingToDo, .stopped].contains(where: { answer.outcomes[$0.rawValue] != nil }) {
                    return "is unchanged; see baton queue show \(id)"
                }
            } else if found.messages.isEmpty {
                return "was not found, and \(found.silent.joined(separator: ", ")) did not respond"
            }
            do { try await Task.sleep(for: .milliseconds(200)) } catch { break }
        }
        throw ServiceError("the message's owner did not confirm; run: baton queue \(action.verb) \(id)", .unavailable)
    }
}

extension Quarantine.Entry {
    fileprivate var displayPhrase: String { "the \(item?.kind.rawValue ?? "crash") \(id)" }
}
