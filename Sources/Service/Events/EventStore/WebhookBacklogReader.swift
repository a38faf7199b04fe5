internal import EventLoop
internal import MailEvents
internal import Primitives
internal import SQLiteDatabase
internal import Store

/// Reads the due events of a webhook's backlog from both ends: the entries that have just arrived, and the oldest.
struct WebhookBacklogReader {
    /// The events that were read for one backlog entry.
    struct Claim: Sendable {
        let key: String
        let stored: PendingEvents
        var events: [QueuedEvent] = []
        /// The positions of the events that have expired or no longer exist.
        var dropped: [Int] = []
    }

    struct Page: Sendable {
        var claims: [Claim] = []
        /// Whether more events may be due.
        var isFull = false
    }

    private struct DueEntry {
        let key: String
        let stored: PendingEvents
        let events: [(position: Int, batch: Int)]
        let hasExpired: Bool
    }

    private static let maximumEntries = 500
    private static let maximumEvents = 4000
    /// How long an entry counts as new. This allows for its replication, and for differences between clocks.
    private static let newPeriod = Duration.seconds(10)
    /// Bounds the search for new entries, since a replay adds any number at once.
    private static let maximumSearchedPages = 8

    private let webhook: Webhook
    private let log: EventLog
    /// When each entry that was read as new was created. What the queue cannot hold of it is read again as old.
    private var seen: [String: WallTime] = [:]

    init(_ webhook: Webhook, _ log: EventLog) { (self.webhook, self.log) = (webhook, log) }

    mutating func readNew(without progress: WebhookProgress, at now: WallTime) async throws(DatabaseError) -> Page {
        seen = seen.filter { now - $0.value < Self.newPeriod }
        let page = try await read(try await dueEntries(new: true, without: progress, at: now), at: now)
        for claim in page.claims { seen[claim.key] = claim.stored.created }
        return page
    }

    func readOld(without progress: WebhookProgress, at now: WallTime) async throws(DatabaseError) -> Page {
        try await read(try await dueEntries(new: false, without: progress, at: now), at: now)
    }

    private func isNew(_ key: String, _ stored: PendingEvents, at now: WallTime) -> Bool {
        let isReplay = key.contains(bytes: "/")
        return now - stored.created < Self.newPeriod && seen[key] == nil && !isReplay
    }

    private func dueEntries(
        new wantsNew: Bool, without progress: WebhookProgress, at now: WallTime
    ) async throws(DatabaseError) -> [DueEntry] {
        let agreed = Clock.agreedWall(grace: WallTime.expiryGracePeriod) ?? .epoch
        let end = now + EventLog.sortTimeToExpiryOffset + .milliseconds(1)
        var next: StoreFile.ExpiryCursor? = .init(after: wantsNew ? end + (Duration.zero - Self.newPeriod) : .epoch)
        var (found, eventCount, pageCount) = ([DueEntry](), 0, 0)
        while let cursor = next, !wantsNew || pageCount < Self.maximumSearchedPages {
            let page = try await log.store.read { [webhook] file throws(DatabaseError) in
                try file.entries(
                    in: webhook.backlogCollection, after: cursor, expiringBefore: end, limit: Self.maximumEntries)
            }.get()
            for entry in page.entries {
                let stored = try entry.pendingEvents()
                guard isNew(entry.key, stored, at: now) == wantsNew else { continue }
                let due = progress.unclaimed(stored.events(dueAt: now, batch: webhook.batch), in: entry.key)
                guard !due.isEmpty else { continue }
                let hasExpired = agreed - stored.created >= PendingEvents.lifetime
                found.append(DueEntry(key: entry.key, stored: stored, events: due, hasExpired: hasExpired))
                if !hasExpired { eventCount += due.count }
                if found.count == Self.maximumEntries || eventCount >= Self.maximumEvents { return found }
            }
            next = page.next
            pageCount += 1
        }
        return found
    }

    private func read(_ entries: [DueEntry], at now: WallTime) async throws(DatabaseError) -> Page {
        var page = Page()
        var (available, events, decodedCount) = ([DueEntry](), [MailEvent](), 0)
        for entry in entries where decodedCount < Self.maximumEvents {
            let key = entry.key.split(atFirst: "/")?.before ?? entry.key
            let batch = entry.hasExpired ? [] : try await log.events(in: key)
            // A missing batch older than the log has expired. A newer one is still being replicated from another node.
            if batch == nil, try await UserBatchKeys.time(of: key) > log.oldestBatchTime() ?? now { continue }
            guard let batch, entry.events.allSatisfy({ $0.position < batch.count }) else {
                page.claims.append(Claim(key: entry.key, stored: entry.stored, dropped: entry.events.map(\.position)))
                continue
            }
            available.append(entry)
            events += entry.events.map { batch[$0.position] }
            decodedCount += batch.count
        }
        // Prepared together, because many batches take their message details from the same earlier batch.
        var prepared = try await log.enrichedAndRedacted(events)[...]
        for entry in available {
            let own = prepared.prefix(entry.events.count)
            prepared = prepared.dropFirst(own.count)
            // Wait briefly for missing message details, because a click can be stored just before its message's acceptance.
            if now - entry.stored.created < .seconds(3), own.contains(where: { $0.message.flags.contains(.partial) }) {
                continue
            }
            let queued = zip(own, entry.events).map {
                QueuedEvent($0, key: entry.key, position: $1.position, batchLimit: $1.batch)
            }
            page.claims.append(Claim(key: entry.key, stored: entry.stored, events: queued))
        }
        let dueCount = entries.reduce(0) { $0 + $1.events.count }
        let isAtLimit = entries.count == Self.maximumEntries || max(dueCount, decodedCount) >= Self.maximumEvents
        page.isFull = isAtLimit && !page.claims.isEmpty
        return page
    }
}

extension WebhookProgress {
    /// Returns the events to queue.
    mutating func claim(_ page: WebhookBacklogReader.Page) -> [QueuedEvent] {
        for entry in page.claims {
            claim(entry.events.map(\.position), in: entry.key, entry.stored)
            for position in entry.dropped { record(.dropped, at: position, in: entry.key) }
        }
        return page.claims.flatMap(\.events)
    }
}
