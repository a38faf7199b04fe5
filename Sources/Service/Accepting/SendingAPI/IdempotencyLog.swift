internal import EventLoop
package import Logging
package import MailHistory
internal import Primitives
package import Store
internal import Synchronization

/// The responses to requests with an idempotency key, from this node and its peers (`store.md`, 'Expiring stores').
///
/// A database failure is logged and treated as a miss, because the journals also recognise a retry for 15 minutes.
package final class IdempotencyLog: Sendable {
    private let store: Store
    private let log: LogWriter
    /// The entries that wait for the store's thread. They share one transaction.
    private let unwrittenEntries = Mutex<[StoreEntry]>([])

    package init(_ store: Store, log: LogWriter) { (self.store, self.log) = (store, log) }

    package func find(_ name: String) async -> StoredResponse? {
        let now = Clock.wall()
        let stored = await store.read { file throws(DatabaseError) in
            try file.entry(name, in: StoredResponse.collection)
        }
        // The error can be dropped here, because the store logs it and `baton status` reports it.
        guard let entry = try? stored.get(), entry.isVisible(at: now) else { return nil }
        return StoredResponse(entry)
    }

    /// Later calls of `find` see the response, even before it is synced.
    package func add(_ response: StoredResponse) {
        guard let entry = response.storeEntry else {
            return log.log("requests-failed", .error, [.init("reason", "a response is too large to be stored")])
        }
        unwrittenEntries.withLock { $0.append(entry) }
        store.merge({ [self] in unwrittenEntries.withLock { exchange(&$0, with: []) } }, done: { _ in })
    }

    // MARK: Erasure

    /// Removes an address from the stored responses.
    package func erase(_ address: String) async throws(DatabaseError) {
        let address = address.lowercased()
        try await redact { entry in
            StoredResultsCodec.erasing(in: entry.answer) { $0.lowercased().contains(bytes: address) }
        }
    }

    /// Removes erased addresses of which only the hash is known.
    package func apply(_ erasures: Erasures) async throws(DatabaseError) {
        try await redact { erasures.redactedAnswer(of: $0) }
    }

    /// Reapplies the erasures if responses that predate them have been replicated here, for example from a node that was down.
    package func applyToReplicatedResponses(_ erasures: Erasures) async throws(DatabaseError) {
        if let oldest = store.takeOldestChangeTime(), erasures.mayAffectMailAcceptedAt(oldest) {
            try await apply(erasures)
        }
    }

    /// Redacts the store. Each redacted entry is dated 1 ms after its original, so that it replaces the original on all nodes.
    private func redact(_ change: (StoredResponse) -> String?) async throws(DatabaseError) {
        var (next, hasRedacted) = (Optional(StoreFile.ExpiryCursor(after: .epoch)), false)
        while let cursor = next {
            let page = try await store.read { file throws(DatabaseError) in
                try file.scanExpiring(StoredResponse.collection, after: cursor, limit: 500)
            }.get()
            var redacted: [StoreEntry] = []
            for entry in page.entries {
                guard var response = StoredResponse(entry) else { continue }
                // An entry that another node has redacted needs a vacuum too, because the original may remain in this file.
                hasRedacted = hasRedacted || entry.writtenAt.milliseconds != response.at
                guard response.answer.contains(bytes: "@"), let answer = change(response), answer != response.answer
                else { continue }
                response.answer = answer
                guard var new = response.storeEntry else { continue }
                new.writtenAt = entry.writtenAt + .milliseconds(1)
                redacted.append(new)
            }
            try await store.merge(redacted)
            (next, hasRedacted) = (page.next, hasRedacted || !redacted.isEmpty)
        }
        if hasRedacted { try await store.vacuum() }
        try await store.truncateWriteAheadLog()
    }
}

extension Erasures {
    /// The entry's response with erased addresses removed; nil if it quotes none.
    fileprivate func redactedAnswer(of entry: StoredResponse) -> String? {
        let time = WallTime(milliseconds: entry.at)
        // Most responses need no decoding: without escapes, JSON quotes an address literally.
        guard mayAffectMailAcceptedAt(time),
            entry.answer.contains(bytes: "\\") || hasErasedAddress(in: entry.answer, at: time)
        else {
            return nil
        }
        return StoredResultsCodec.erasing(in: entry.answer) { hasErasedAddress(in: $0, at: time) }
    }
}
