internal import EventLoop
package import MailEvents
package import MailHistory
internal import Platform
package import Primitives
package import SQLiteDatabase
package import Store
internal import Synchronization

/// The recent events of the whole cluster, in a store of their own, with what each webhook has yet to get (`events.md`).
package final class EventLog: Sendable {
    static let batches = "batches"
    static let cursors = "cursors"
    /// Entries are ordered by a time through their expiry, which lies so far after it that they never expire.
    static let never = Duration.days(36_500)
    /// While the store cannot be written, this many events wait in memory.
    private static let maximumBuffered = 10_000

    /// Numbers of events since the process started.
    package struct Counts: Sendable {
        package var delivered = 0
        package var dropped = 0
        package var lost = 0
    }

    private struct State {
        var webhooks: [Webhook] = []
        var buffer: [MailEvent] = []
        var isFlushing = false
        var counts = Counts()
        var lastLoss: (at: Instant, reason: String)?
    }

    package let store: Store
    package let index: EventIndex
    let erasures: Erasures
    private let state = Mutex(State())

    package init(_ store: Store, directory: String, erasures: Erasures) {
        (self.store, self.erasures) = (store, erasures)
        index = EventIndex(path: directory + "/index.db", following: store)
    }

    package var webhooks: [Webhook] {
        get { state.withLock { $0.webhooks } }
        set { state.withLock { $0.webhooks = newValue } }
    }

    // MARK: Writing

    /// Stores events, their places in the webhooks' backlogs and the collector's cursor in one transaction. Returns whether a
    /// majority of the nodes has them in time.
    package func append(
        _ events: [MailEvent], cursor: (journal: JournalID, end: UInt64)? = nil, within timeout: Duration
    ) async -> Result<Bool, DatabaseError> {
        let (now, webhooks, unique) = (Clock.wall(), webhooks, hexadecimal(randomBytes(6)))
        var entries: [StoreEntry] = []
        func add(_ batch: EventBatch, of user: String) {
            let key = BatchKey(user: user).key(at: now) + unique + String(100_000 + entries.count)
            entries.append(
                StoreEntry(collection: EventLog.batches, key: key, value: batch.bytes, expiry: now + EventLog.never))
            for webhook in webhooks where webhook.covers(user: user) {
                let wanted = batch.events.indices.filter {
                    batch.events[$0].time.milliseconds >= webhook.created && webhook.wants(batch.events[$0])
                }
                if !wanted.isEmpty { entries.append(webhook.backlogEntry(key, PendingEvents(wanted, at: now))) }
            }
        }
        for (user, events) in Dictionary(grouping: events, by: \.message.user) {
            var batch = EventBatch()
            for event in events {
                batch.append(event.redacted(erasures))
                guard batch.isFull else { continue }
                add(batch, of: user)
                batch = EventBatch()
            }
            if !batch.events.isEmpty { add(batch, of: user) }
        }
        if let cursor {
            entries.append(
                StoreEntry(
                    collection: EventLog.cursors, key: cursor.journal.description,
                    value: Array(String(cursor.end).utf8),
                    expiry: now + .days(400)))
        }
        return await store.write(entries, within: timeout)
    }

    /// How far any owner has stored a journal's events.
    package func cursor(of journal: JournalID) async -> Result<UInt64, DatabaseError> {
        await store.read { file throws(DatabaseError) in
            let entry = try file.entry(journal.description, in: EventLog.cursors)
            return entry.flatMap { UInt64(String(decoding: $0.value, as: UTF8.self)) } ?? 0
        }
    }

    /// Stores an event that comes from no journal, without waiting. Concurrent ones share a transaction.
    package func record(_ event: MailEvent) {
        let isBuffered = state.withLock { state in
            guard state.buffer.count < EventLog.maximumBuffered else { return false }
            state.buffer.append(event)
            return true
        }
        if isBuffered { flush() } else { noteLoss(of: 1, "too many events wait for the disk") }
    }

    /// Also retries after a failure.
    package func flush() {
        let events = state.withLock { state -> [MailEvent] in
            guard !state.isFlushing else { return [] }
            state.isFlushing = !state.buffer.isEmpty
            return state.buffer
        }
        guard !events.isEmpty else { return }
        Task(executorPreference: TaskPool.shared) { [self] in
            // The store logs a failure, and `status` shows it.
            let isStored = if case .success = await append(events, within: .zero) { true } else { false }
            state.withLock { state in
                if isStored { state.buffer.removeFirst(events.count) }
                state.isFlushing = false
            }
            if isStored { flush() }
        }
    }

    package func noteLoss(of count: Int, _ reason: String) {
        state.withLock { state in
            state.counts.lost += count
            state.lastLoss = (Clock.instant(), reason)
        }
    }

    func note(delivered: Int, dropped: Int) {
        state.withLock { state in
            state.counts.delivered += delivered
            state.counts.dropped += dropped
        }
    }

    package var counts: Counts { state.withLock { $0.counts } }

    /// The events that this process could not store.
    package var losses: (count: Int, last: (at: Instant, reason: String)?) {
        state.withLock { ($0.counts.lost, $0.lastLoss) }
    }

    // MARK: Reading

    /// Nil if this node does not have the batch.
    func events(in key: String) async throws(DatabaseError) -> [MailEvent]? {
        let entry = try await store.read { file throws(DatabaseError) in try file.entry(key, in: EventLog.batches) }
            .get()
        return try entry?.events()
    }

    /// Completes partial facts from the messages' first batches, and applies erasures that the files do not reflect yet.
    func prepared(_ events: [MailEvent]) async throws(DatabaseError) -> [MailEvent] {
        var missing = Set(events.lazy.filter { $0.message.flags.contains(.partial) }.map(\.message.id))
        var found: [MessageID: MessageFacts] = [:]
        for key in missing.isEmpty ? [] : Set(try await index.batches(of: missing).values) {
            for event in try await self.events(in: key) ?? [] where event.kind == .accepted {
                if missing.remove(event.message.id) != nil { found[event.message.id] = event.message }
            }
        }
        return events.map { event in
            var event = event
            if event.message.flags.contains(.partial), let facts = found[event.message.id] { event.message = facts }
            return event.redacted(erasures)
        }
    }

    /// Visits the batches that were stored in this period, oldest first.
    func forEachBatch(
        since: WallTime, until: WallTime, _ visit: ([StoreEntry]) async throws(DatabaseError) -> Void
    ) async throws(DatabaseError) {
        try await store.forEach(in: EventLog.batches, since: since, until: until, pageSize: 16, visit)
    }

    /// When the oldest batch was stored.
    package func beginning() async throws(DatabaseError) -> WallTime? {
        try await store.read { file throws(DatabaseError) in try file.earliest(in: EventLog.batches) }.get()
    }
}

/// A batch's key is a hash of its user, the time when it was stored, and a unique suffix. A user's feed is thus a range of keys.
struct BatchKey {
    let prefix: String

    init(user: String) { prefix = hexadecimal(Array(SHA256.hash(Array(user.utf8)).prefix(12))) }

    func key(at time: WallTime) -> String {
        prefix + String(1_000_000_000_000_000 + min(max(0, time.milliseconds), 1 << 47)).dropFirst()
    }

    static func time(of key: String) -> WallTime { WallTime(milliseconds: Int64(key.dropFirst(24).prefix(15)) ?? 0) }
}

extension StoreEntry {
    func events() throws(DatabaseError) -> [MailEvent] {
        do { return try EventBatch.decode(value) } catch {
            throw .invalid("the batch \(key) of events: \(error.reason)")
        }
    }
}

extension StoreFile {
    /// The time by which the collection's first entry is ordered.
    func earliest(in collection: String) throws(DatabaseError) -> WallTime? {
        let start = ExpiryCursor(after: WallTime(milliseconds: 0))
        return try scanExpiring(collection, after: start, containing: nil, limit: 1).entries.first?.expiry
            .map { $0 + (Duration.zero - EventLog.never) }
    }
}

extension Store {
    /// Visits, a page at a time, the entries that are ordered by a time in this period.
    func forEach(
        in collection: String, since: WallTime = WallTime(milliseconds: 0), until: WallTime, pageSize: Int,
        _ visit: ([StoreEntry]) async throws(DatabaseError) -> Void
    ) async throws(DatabaseError) {
        var next: StoreFile.ExpiryCursor? = .init(after: since + EventLog.never + .milliseconds(-1))
        while let cursor = next {
            let page = try await read { file throws(DatabaseError) in
                try file.entries(in: collection, after: cursor, expiringBefore: until + EventLog.never, limit: pageSize)
            }.get()
            try await visit(page.entries)
            next = page.next
        }
    }
}
