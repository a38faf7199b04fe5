internal import Node
package import NodeServices
internal import Primitives

/// Shows and controls broadcasts. Commands are written to the store, which the owner of the broadcast's journal polls.
extension CampaignService {
    package func broadcasts(key: String?, before: String?, limit: Int) async throws(ServiceError) -> BroadcastsAnswer {
        var answer = BroadcastsAnswer(broadcasts: [])
        let store = broadcastStore
        try await store.forEach(before: before ?? "~", of: effectiveAPIKey(key), at: services.state.time()) {
            broadcast in
            let hasRoom = answer.broadcasts.count < limit
            if hasRoom { answer.broadcasts.append(broadcast.answer) } else { answer.next = answer.broadcasts.last?.id }
            return hasRoom
        }
        return answer
    }

    package func broadcast(_ id: String) async throws(ServiceError) -> BroadcastAnswer {
        let store = broadcastStore
        return try await describe(find(id, store), store)
    }

    func broadcastReport(_ id: String) async throws(ServiceError) -> BroadcastReport {
        let store = broadcastStore
        let broadcast = try await find(id, store)
        let report = try await BroadcastReports(services: services, store: store).report(of: broadcast)
        var answer = try await describe(broadcast, store)
        if report.isPartial == true { answer.warnings = ["a node did not respond, so the figures may be too low"] }
        return BroadcastReport(
            broadcast: answer, total: report.total, links: report.links, moreLinks: report.moreLinks,
            counted: report.counted)
    }

    /// - Parameter defaultReason: Recorded if the caller has given no reason.
    package func pauseBroadcast(_ id: String, defaultReason: String = "") async throws(ServiceError) -> BroadcastAnswer
    {
        let pause = BroadcastPause(by: caller.name, reason: caller.reason.isEmpty ? defaultReason : caller.reason)
        return try await changeBroadcast(id) { broadcast, store throws(ServiceError) in
            guard !broadcast.isCancelled, !broadcast.isFinished else { throw Self.alreadyEndedError(broadcast) }
            let earlier = await store.pause(of: broadcast.id)
            return try await store.setPaused(broadcast.id, earlier ?? pause)
        }
    }

    func resumeBroadcast(_ id: String) async throws(ServiceError) -> BroadcastAnswer {
        try await changeBroadcast(id) { broadcast, store throws(ServiceError) in
            guard !broadcast.isCancelled, !broadcast.isFinished else { throw Self.alreadyEndedError(broadcast) }
            guard !services.state.quarantine.contains(broadcast.id.ulid) else {
                throw ServiceError(
                    "the broadcast crashed a node and is quarantined; see baton quarantine show \(broadcast.id)",
                    .conflict)
            }
            return try await store.resume(broadcast.id)
        }
    }

    func changeBroadcast(
        _ id: String, _ change: (Broadcast, BroadcastStore) async throws(ServiceError) -> RecordOutcome
    ) async throws(ServiceError) -> BroadcastAnswer {
        await services.catchUpStore()
        let store = broadcastStore
        let broadcast = try await find(id, store)
        try await auditAndRequireMajority(try await change(broadcast, store), as: .init(broadcast.auditSubject))
        broadcastHost.wake()
        return try await describe(find(id, store), store)
    }

    static func alreadyEndedError(_ broadcast: Broadcast) -> ServiceError {
        ServiceError("the broadcast \(broadcast.id) is already \(broadcast.state.rawValue)", .conflict)
    }

    package var broadcastStore: BroadcastStore { BroadcastStore(store: services.stores.main) }

    func find(_ text: String, _ store: BroadcastStore) async throws(ServiceError) -> Broadcast {
        let unknown = ServiceError("no broadcast has the id \(text.prefix(100)); see baton broadcast list", .notFound)
        guard let id = ULID(text: text).map({ JournalID($0) }) else { throw unknown }
        var found = try await store.find(id, at: services.state.time())
        if found == nil {
            try await services.requireStoreCaughtUp()
            found = try await store.find(id, at: services.state.time())
        }
        guard let found, apiKey == nil || apiKey == found.definition.list.key else { throw unknown }
        return found
    }

    func describe(_ broadcast: Broadcast, _ store: BroadcastStore) async throws(ServiceError) -> BroadcastAnswer {
        let failures = broadcast.progress.failures
        let contacts = try await ListStore(store: store.store).contacts(
            failures.map(\.contact), in: broadcast.definition.list)
        var answer = broadcast.answer
        answer.failures = failures.map { .init(email: contacts[$0.contact]??.address, reason: $0.reason) }
        if !broadcast.isFinished, !broadcast.isCancelled,
            let held = broadcast.matchingHold(among: await broadcastHost.heldSenders())
        {
            answer.waitingFor = "the end of a hold: baton reputation release \(held.commandLineOptions)"
        }
        return answer
    }
}
