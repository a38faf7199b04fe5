internal import Contacts
internal import HTTP
internal import MailAPI
internal import Primitives
internal import Relay

/// Showing and controlling broadcasts. Commands go into the store, where the journal's owner finds them.
extension AdminAPI {
    func broadcasts(_ request: HTTPRequest) async throws(BadRequest) -> BroadcastsAnswer {
        var answer = BroadcastsAnswer(broadcasts: [])
        guard let store = await services.store().map(BroadcastStore.init) else { return answer }
        let (limit, key) = (try limit(request, otherwise: 20), try owner(request.value("key")))
        try await store.forEach(before: request.value("before") ?? "~", of: key, at: services.state.time()) {
            broadcast in
            let hasRoom = answer.broadcasts.count < limit
            if hasRoom { answer.broadcasts.append(broadcast.answer) } else { answer.next = answer.broadcasts.last?.id }
            return hasRoom
        }
        return answer
    }

    func broadcast(_ request: HTTPRequest) async throws(BadRequest) -> BroadcastAnswer {
        let store = try await broadcastStore()
        return try await describe(find(request.parameter, store), store)
    }

    func broadcastReport(_ request: HTTPRequest) async throws(BadRequest) -> BroadcastReport {
        let store = try await broadcastStore()
        let broadcast = try await find(request.parameter, store)
        let report = try await BroadcastReports(services: services, store: store).report(of: broadcast)
        return BroadcastReport(
            broadcast: try await describe(broadcast, store), total: report.total, links: report.links,
            counted: report.counted)
    }

    func pauseBroadcast(_ request: HTTPRequest, isPaused: Bool) async throws(BadRequest) -> BroadcastAnswer {
        try await control(request) { broadcast, store throws(BadRequest) in
            guard !broadcast.isCancelled, !broadcast.isFinished else { throw AdminAPI.isOver(broadcast) }
            return try await store.setPaused(broadcast.id, isPaused)
        }
    }

    func cancelBroadcast(_ request: HTTPRequest) async throws(BadRequest) -> BroadcastAnswer {
        try await control(request) { broadcast, store throws(BadRequest) in
            guard broadcast.isCancelled || !broadcast.isFinished else { throw AdminAPI.isOver(broadcast) }
            return try await store.cancel(broadcast.id)
        }
    }

    private func control(
        _ request: HTTPRequest, _ change: (Broadcast, BroadcastStore) async throws(BadRequest) -> RecordOutcome
    ) async throws(BadRequest) -> BroadcastAnswer {
        try request.fields { _ in }
        let store = try await broadcastStore()
        let broadcast = try await find(request.parameter, store)
        let subject = "\(broadcast.id) to \(broadcast.definition.list.subject)"
        try await confirm(try await change(broadcast, store), as: .init(subject), request)
        services.broadcasts?.wake()
        return try await describe(find(request.parameter, store), store)
    }

    private static func isOver(_ broadcast: Broadcast) -> BadRequest {
        BadRequest("the broadcast \(broadcast.id) is already \(broadcast.state.rawValue)", status: 409)
    }

    func broadcastStore() async throws(BadRequest) -> BroadcastStore {
        BroadcastStore(store: try await services.requireStore(for: "broadcasts"))
    }

    private func find(_ text: String, _ store: BroadcastStore) async throws(BadRequest) -> Broadcast {
        let unknown = BadRequest("no broadcast has the id \(text.prefix(100)); see baton broadcast list", status: 404)
        guard let id = ULID(text: text).map({ JournalID($0) }) else { throw unknown }
        var found = try await store.find(id, at: services.state.time())
        if found == nil {
            try await services.waitForStore()
            found = try await store.find(id, at: services.state.time())
        }
        guard let found, apiKey == nil || apiKey == found.definition.list.key else { throw unknown }
        return found
    }

    private func describe(_ broadcast: Broadcast, _ store: BroadcastStore) async throws(BadRequest) -> BroadcastAnswer {
        let failures = broadcast.progress.failures
        let contacts = try await ListStore(store: store.store).contacts(
            failures.map(\.contact), in: broadcast.definition.list)
        var answer = broadcast.answer
        answer.failures = failures.map { .init(email: contacts[$0.contact]??.address, reason: $0.reason) }
        return answer
    }
}
