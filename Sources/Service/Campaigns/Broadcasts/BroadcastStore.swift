internal import ClusterHistory
internal import Contacts
package import Node
package import NodeServices
package import Primitives
internal import SQLiteDatabase
internal import Store
internal import Templates

/// Who has paused a broadcast, and why.
package struct BroadcastPause: Codable, Sendable {
    package let by: String
    package let reason: String
}

/// Broadcasts in the replicated store (`store.md`, 'Broadcasts').
package struct BroadcastStore: Sendable {
    struct SavedReport: Codable, Sendable {
        var total: ReportAnswer.Row
        var links: [ReportAnswer.Link]
        var moreLinks: Bool?
        var counted: String
        /// True if a node did not respond during the count, so the figures may be too low. Earlier releases omit it.
        var isPartial: Bool?
    }

    /// Each part has its own store entry, so that no concurrent write can undo a cancellation or the final progress.
    private enum Part: String { case active, started, paused, cancelled, progress, final, template, layout, report }

    private static let definitionsCollection = "broadcasts"
    private static let partsCollection = "broadcast-parts"
    private static let audiencesCollection = "broadcast-audiences"
    /// The number of contact ids in one store entry of an audience.
    private static let contactsPerChunk = 10_000
    private static let chunksPerWrite = 8
    /// Only the `active` part has this far-future expiry, so the store's expiry index lists exactly the unfinished broadcasts.
    private static let activeMarkerExpiry = WallTime(milliseconds: 1 << 50)

    /// How long a cancelled broadcast's audience is kept, so that the contacts that it did not reach can still be mailed.
    static let remainingAudienceRetention = Duration.days(30)

    let store: Store

    private static func key(_ id: JournalID, _ part: Part) -> String { "\(id) \(part.rawValue)" }

    private static func marker(_ id: JournalID, _ part: Part, isSet: Bool = true) -> StoreEntry {
        StoreEntry(
            collection: partsCollection, key: key(id, part), value: isSet ? [1] : [],
            expiry: part == .active ? activeMarkerExpiry : nil
        )
    }

    // MARK: Reading

    func find(_ id: JournalID, at now: WallTime) async throws(ServiceError) -> Broadcast? {
        let wanted = [Part.started, .paused, .cancelled, .progress, .final].map { BroadcastStore.key(id, $0) }
        let (stored, parts) = try await store.query { file throws(DatabaseError) in
            try (
                file.entry(id.description, in: BroadcastStore.definitionsCollection),
                file.entries(wanted, in: BroadcastStore.partsCollection)
            )
        }
        guard let stored else { return nil }
        func entry(_ part: Part) -> StoreEntry? {
            parts.first { $0.key == BroadcastStore.key(id, part) && !$0.value.isEmpty }
        }
        let progress = entry(.final) ?? entry(.progress)
        let broadcast = Broadcast(
            id: id, definition: try stored.decoded(), progress: try progress?.decoded() ?? .init(),
            progressUpdatedAt: (progress ?? stored).writtenAt, isStarted: progress != nil || entry(.started) != nil,
            isPaused: entry(.paused) != nil, isCancelled: entry(.cancelled) != nil,
            isFinished: entry(.final) != nil, loadedAt: now)
        // Validate the counts, because a restored backup can contain arbitrary numbers.
        let counts =
            broadcast.progress.cursor.outcomeCounts + [broadcast.definition.contacts, broadcast.progress.inQueue]
            + (broadcast.progress.cursor.passes ?? [:]).values
        guard counts.allSatisfy((0...Int(Int32.max)).contains) else {
            throw ServiceError("the stored counts of the broadcast \(id) are out of range", .failed)
        }
        return broadcast
    }

    /// Visits the broadcasts from the newest to the oldest, while `visit` returns true.
    func forEach(
        before: String = "~", of key: String? = nil, at now: WallTime,
        _ visit: (Broadcast) async throws(ServiceError) -> Bool
    ) async throws(ServiceError) {
        var next: String? = before
        while let before = next {
            let page = try await store.query { file throws(DatabaseError) in
                try file.entries(
                    in: BroadcastStore.definitionsCollection, after: "", before: before, descending: true, limit: 100)
            }
            for entry in page {
                if let key, try (entry.decoded() as Broadcast.Definition).list.key != key { continue }
                guard let id = ULID(text: entry.key), let broadcast = try await find(JournalID(id), at: now) else {
                    continue
                }
                guard try await visit(broadcast) else { return }
            }
            next = page.last?.key
        }
    }

    func unfinished(at now: WallTime) async throws(ServiceError) -> [Broadcast] {
        let active = try await store.query { file throws(DatabaseError) in
            try file.scanExpiring(
                BroadcastStore.partsCollection, after: .init(after: now), limit: 10_000
            )
            .entries
        }
        var found: [Broadcast] = []
        for case let id? in active.map({ ULID(text: $0.key.prefix(ULID.textSize)) }) {
            if let broadcast = try await find(JournalID(id), at: now) { found.append(broadcast) }
        }
        return found
    }

    func content(of id: JournalID) async throws(ServiceError) -> BroadcastContent {
        guard
            let template: TemplateContent = try await store.value(
                BroadcastStore.key(id, .template), in: BroadcastStore.partsCollection)
        else { throw ServiceError("this node's store lacks its template", .failed) }
        return BroadcastContent(
            template: template,
            layout: try await store.value(BroadcastStore.key(id, .layout), in: BroadcastStore.partsCollection)
        )
    }

    /// The next contact ids: at least one, and at most `limit`.
    func audience(of id: JournalID, from position: Int, limit: Int) async throws(ServiceError) -> [String] {
        let (chunk, index) = position.quotientAndRemainder(dividingBy: BroadcastStore.contactsPerChunk)
        let bytes = try await store.bytes("\(id) \(chunk)", in: BroadcastStore.audiencesCollection) ?? []
        let ids = stride(from: index * Contact.idLength, to: bytes.count, by: Contact.idLength).prefix(limit).map {
            String(decoding: bytes[$0...].prefix(Contact.idLength), as: UTF8.self)
        }
        guard !ids.isEmpty else { throw ServiceError("this node's store lacks a part of its audience", .failed) }
        return ids
    }

    func hasAudience(_ id: JournalID) async throws(ServiceError) -> Bool {
        try await store.bytes("\(id) 0", in: BroadcastStore.audiencesCollection) != nil
    }

    func savedReport(of id: JournalID) async throws(ServiceError) -> SavedReport? {
        try await store.value(BroadcastStore.key(id, .report), in: BroadcastStore.partsCollection)
    }

    /// Nil if the broadcast is not paused, or if its marker cannot be read or is a single byte, as up to 0.5.0.
    /// Only `find` decides whether a broadcast is paused.
    package func pause(of id: JournalID) async -> BroadcastPause? {
        let key = BroadcastStore.key(id, .paused)
        guard let bytes = try? await store.bytes(key, in: BroadcastStore.partsCollection) else { return nil }
        let entry = StoreEntry(collection: BroadcastStore.partsCollection, key: key, value: bytes)
        return try? entry.decoded() as BroadcastPause
    }

    // MARK: Writing

    /// Stores a new broadcast. The definition is written first, so that cleanup can find the other entries after an interruption.
    func create(_ broadcast: Broadcast, _ content: BroadcastContent, audience: [UInt8]) async throws(ServiceError)
        -> RecordOutcome
    {
        let id = broadcast.id
        var entries = try [
            StoreEntry(id.description, in: BroadcastStore.definitionsCollection, json: broadcast.definition),
            BroadcastStore.marker(id, .active),
            StoreEntry(BroadcastStore.key(id, .template), in: BroadcastStore.partsCollection, json: content.template),
        ]
        if let layout = content.layout {
            entries.append(
                try StoreEntry(BroadcastStore.key(id, .layout), in: BroadcastStore.partsCollection, json: layout))
        }
        let chunkBytes = BroadcastStore.contactsPerChunk * Contact.idLength
        for (number, start) in stride(from: 0, to: audience.count, by: chunkBytes).enumerated() {
            if entries.count >= BroadcastStore.chunksPerWrite {
                guard try await store.save(entries) == .done else { return .unanswered }
                entries = []
            }
            let ids = Array(audience[start...].prefix(chunkBytes))
            entries.append(
                StoreEntry(collection: BroadcastStore.audiencesCollection, key: "\(id) \(number)", value: ids))
        }
        return try await store.save(entries)
    }

    func setStarted(_ id: JournalID) async throws(ServiceError) -> RecordOutcome {
        try await store.save([BroadcastStore.marker(id, .started)])
    }

    /// Every release reads any value that is not empty as a pause.
    func setPaused(_ id: JournalID, _ pause: BroadcastPause) async throws(ServiceError) -> RecordOutcome {
        let entry = try StoreEntry(BroadcastStore.key(id, .paused), in: BroadcastStore.partsCollection, json: pause)
        return try await store.save([entry])
    }

    package func resume(_ id: JournalID) async throws(ServiceError) -> RecordOutcome {
        try await store.save([BroadcastStore.marker(id, .paused, isSet: false)])
    }

    package func cancel(_ id: JournalID) async throws(ServiceError) -> RecordOutcome {
        try await store.save([BroadcastStore.marker(id, .cancelled)])
    }

    func publish(_ progress: Broadcast.Progress, of id: JournalID) async throws(ServiceError) {
        let entry = try StoreEntry(
            BroadcastStore.key(id, .progress), in: BroadcastStore.partsCollection, json: progress)
        try await store.updateAtomically { _ throws(DatabaseError) in ([entry], ()) }
    }

    /// Records the final progress, and removes the entries that are needed only while sending.
    func finish(_ broadcast: Broadcast, _ progress: Broadcast.Progress, keepingAudience: Bool = false)
        async throws(ServiceError) -> RecordOutcome
    {
        let id = broadcast.id
        return try await store.save(
            [StoreEntry(BroadcastStore.key(id, .final), in: BroadcastStore.partsCollection, json: progress)]
                + [Part.active, .started, .progress, .template, .layout].map {
                    BroadcastStore.marker(id, $0, isSet: false)
                }
                + (keepingAudience ? [] : removalOfAudience(broadcast)))
    }

    func discardOldAudiences(at now: WallTime) async throws(ServiceError) {
        try await forEach(at: now) { broadcast throws(ServiceError) in
            if broadcast.isCancelled, broadcast.isFinished,
                now - broadcast.progressUpdatedAt > BroadcastStore.remainingAudienceRetention,
                try await hasAudience(broadcast.id)
            {
                try await store.updateAtomically { _ throws(DatabaseError) in (removalOfAudience(broadcast), ()) }
            }
            return now - broadcast.id.ulid.time < .days(365)
        }
    }

    private func removalOfAudience(_ broadcast: Broadcast) -> [StoreEntry] {
        let chunks =
            (broadcast.definition.contacts + BroadcastStore.contactsPerChunk - 1) / BroadcastStore.contactsPerChunk
        return (0..<chunks).map {
            StoreEntry(removing: "\(broadcast.id) \($0)", in: BroadcastStore.audiencesCollection)
        }
    }

    func save(_ report: SavedReport, of id: JournalID) async throws(ServiceError) {
        let entry = try StoreEntry(BroadcastStore.key(id, .report), in: BroadcastStore.partsCollection, json: report)
        try await store.updateAtomically { _ throws(DatabaseError) in ([entry], ()) }
    }
}
