internal import MailEvents
internal import Primitives

/// What a sender has done with a webhook's backlog since it last wrote to the store.
struct WebhookProgress: Sendable {
    enum Result {
        case delivered, refused, dropped
        /// The event was erased, or the webhook no longer wants it.
        case skipped
        /// The event stays in the backlog as it was.
        case unsent
    }

    /// What one transaction stores.
    struct Changes: Sendable {
        var entries: [String: PendingEvents] = [:]
        var deliveredCount = 0
        var droppedCount = 0
        var error: String?
        /// Whether a request failed, and none succeeded around that time.
        var isFailing = false
        var passesTurn = false

        var isEmpty: Bool { entries.isEmpty && error == nil }

        func applied(to previous: WebhookState, at now: WallTime) -> WebhookState {
            var state = previous
            state.delivered += deliveredCount
            state.dropped += droppedCount
            if droppedCount > 0 { state.lastDrop = now.milliseconds }
            if deliveredCount > 0 {
                state.failingSince = nil
            } else if isFailing {
                state.failingSince = state.failingSince ?? now.milliseconds
            }
            state.lastError = error ?? state.lastError
            if passesTurn, deliveredCount == 0 { state.turn += 1 }
            return state
        }
    }

    private struct Entry {
        var stored: PendingEvents
        /// The events that are queued or in flight.
        var claimed: Set<Int> = []
        var done: Set<Int> = []
        var refused: Set<Int> = []
    }

    private var entries: [String: Entry] = [:]
    private var changes = Changes()

    /// Those of a backlog entry's due events that are not yet queued, in flight or finished.
    func unclaimed(_ due: [(position: Int, batch: Int)], in key: String) -> [(position: Int, batch: Int)] {
        guard let entry = entries[key] else { return due }
        return due.filter { position, _ in
            !entry.claimed.contains(position) && !entry.done.contains(position) && !entry.refused.contains(position)
        }
    }

    mutating func claim(_ positions: [Int], in key: String, _ stored: PendingEvents) {
        entries[key, default: Entry(stored: stored)].claimed.formUnion(positions)
        entries[key]?.stored = stored
    }

    mutating func record(_ result: Result, of events: [QueuedEvent]) {
        for event in events { record(result, at: event.position, in: event.key) }
    }

    mutating func record(_ result: Result, at position: Int, in key: String) {
        entries[key]?.claimed.remove(position)
        switch result {
        case .delivered, .dropped, .skipped: entries[key]?.done.insert(position)
        case .refused: entries[key]?.refused.insert(position)
        case .unsent: break
        }
        if result == .delivered { changes.deliveredCount += 1 }
        if result == .dropped { changes.droppedCount += 1 }
    }

    mutating func recordError(_ text: String, isFailing: Bool) {
        changes.error = text
        if isFailing { changes.isFailing = true }
    }

    mutating func passTurn() { changes.passesTurn = true }

    /// Store the result before reading the backlog again, or its events are claimed twice.
    mutating func takeChanges(at now: WallTime) -> Changes {
        for (key, var entry) in entries where entry.claimed.isEmpty || !entry.done.isEmpty {
            // Each update with refusals lengthens the entry's retry delay, so those of one pass are stored together.
            let refused = entry.claimed.isEmpty ? entry.refused : []
            if !entry.done.isEmpty || !refused.isEmpty {
                entry.stored.update(done: entry.done, refused: refused, at: now, jitter: .random(in: 0...1))
                entry.done = []
                changes.entries[key] = entry.stored
            }
            entries[key] = entry.claimed.isEmpty ? nil : entry
        }
        defer { changes = Changes() }
        return changes
    }
}
