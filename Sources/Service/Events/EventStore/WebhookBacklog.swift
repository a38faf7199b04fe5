internal import EventLoop
internal import FoundationEssentials
package import MailEvents
package import Primitives
package import SQLiteDatabase
internal import Store

/// A webhook's delivery statistics, which the sending node replicates together with its progress. Times are in milliseconds.
package struct WebhookState: Codable, Hashable, Sendable {
    static let collection = "states"

    package var delivered = 0
    package var dropped = 0
    package var lastDrop: Int64?
    /// The start of the current run of failures; nil once a request succeeds.
    package var failingSince: Int64?
    package var lastError: String?
    /// Incremented to pass the webhook to another node when the current sender cannot reach the endpoint.
    var turn = 0
}

extension Webhook {
    static let backlogPrefix = "backlog/"

    /// The name of the store collection with one entry per batch that has events for this webhook, ordered by due time.
    package var backlogCollection: String { Webhook.backlogPrefix + id }

    func backlogEntry(_ key: String, _ pending: PendingEvents) -> StoreEntry {
        guard pending.count > 0 else {
            return StoreEntry(collection: backlogCollection, key: key, value: [])
        }
        return StoreEntry(
            collection: backlogCollection, key: key, value: pending.bytes,
            expiry: pending.due + EventLog.sortTimeToExpiryOffset)
    }

    func stateEntry(_ state: WebhookState) throws(DatabaseError) -> StoreEntry {
        do {
            return StoreEntry(
                collection: WebhookState.collection, key: id, value: Array(try JSONEncoder().encode(state)))
        } catch {
            throw .invalid("the state of the webhook \(name): \(error)")
        }
    }
}

extension StoreEntry {
    func pendingEvents() throws(DatabaseError) -> PendingEvents {
        do { return try PendingEvents(value) } catch { throw .invalid("\(collection) \(key): \(error.reason)") }
    }
}

extension EventLog {
    /// Returns the webhook's state, and the due time of its earliest pending events.
    package func state(of webhook: Webhook) async throws(DatabaseError) -> (state: WebhookState, due: WallTime?) {
        let (entry, due) = try await store.read { file throws(DatabaseError) in
            (
                try file.entry(webhook.id, in: WebhookState.collection),
                try file.earliestEntryTime(in: webhook.backlogCollection)
            )
        }.get()
        guard let entry else { return (WebhookState(), due) }
        do {
            return (try JSONDecoder().decode(WebhookState.self, from: Data(entry.value)), due)
        } catch {
            throw .invalid("the state of the webhook \(webhook.name): \(error)")
        }
    }

    /// The number of events that have yet to be delivered to the webhook.
    package func countBacklog(of webhook: Webhook) async throws(DatabaseError) -> Int {
        var count = 0
        try await store.forEach(in: webhook.backlogCollection, until: Clock.wall() + .days(365), pageSize: 2000) {
            entries throws(DatabaseError) in
            for entry in entries { count += try entry.pendingEvents().count }
        }
        return count
    }

    /// Adds the stored events of this period to the webhook's backlog, and returns their number.
    package func replay(to webhook: Webhook, since: WallTime, until: WallTime) async throws(DatabaseError) -> Int {
        var count = 0
        let now = Clock.wall()
        try await forEachBatch(since: since, until: min(until + .hours(1), now)) { batches throws(DatabaseError) in
            var entries: [StoreEntry] = []
            for batch in batches {
                let events = try batch.events()
                let wanted = events.indices.filter {
                    webhook.shouldReceive(events[$0]) && !events[$0].isErased && events[$0].time >= since
                        && events[$0].time < until
                }
                guard !wanted.isEmpty else { continue }
                // Use a separate key, so that the batch's existing backlog entry is not overwritten.
                entries.append(webhook.backlogEntry("\(batch.key)/\(now.milliseconds)", PendingEvents(wanted, at: now)))
                count += wanted.count
            }
            if !entries.isEmpty { _ = try await store.write(entries, within: .zero).get() }
        }
        return count
    }
}
