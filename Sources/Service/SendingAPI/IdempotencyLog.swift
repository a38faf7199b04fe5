internal import EventLoop
package import Logging
package import MailHistory
package import Primitives
package import Store
internal import Synchronization

/// The responses to requests with an idempotency key, from this node and its peers (`store.md`, 'Expiring stores').
///
/// A database failure is logged and treated as a miss, because the journals also recognise a retry for 15 minutes.
package final class IdempotencyLog: Sendable {
    private static let maximumListedResponses = 50_000

    package let legacyFile: LegacyFile<LegacyIdempotencyFile>
    private let log: LogWriter
    /// The entries that wait for the store's thread. They share one transaction.
    private let unwrittenEntries = Mutex<[StoreEntry]>([])

    package init(path: String, log: LogWriter, store: @escaping @Sendable () -> Store? = { nil }) {
        legacyFile = LegacyFile(LegacyIdempotencyFile(path: path), thread: "requests", replacementStore: store)
        self.log = log
    }

    package func find(_ name: String) async -> StoredResponse? {
        let now = Clock.wall()
        if let found = await readLegacyFile({ file throws(DatabaseError) in try file.find(name, now: now) }) ?? nil {
            return found
        }
        let stored = await legacyFile.store?.read { file throws(DatabaseError) in
            try file.entry(name, in: StoredResponse.collection)
        }
        // The error can be dropped here, because the store logs it and `baton status` reports it.
        guard let entry = try? stored?.get(), entry.isVisible(at: now) else { return nil }
        return StoredResponse(entry)
    }

    /// The responses since this time, newest first, for nodes that fetch them before cluster version 3.
    package func entries(since: WallTime) async -> [StoredResponse] {
        await readLegacyFile { file throws(DatabaseError) in
            try file.entries(since: since, limit: IdempotencyLog.maximumListedResponses)
        } ?? []
    }

    /// Later calls of `find` see the responses, even before they are synced.
    ///
    /// - Parameter erasures: Applied to responses from a peer, which may not have applied them yet.
    package func add(_ responses: [StoredResponse], erasures: Erasures? = nil) async {
        do throws(DatabaseError) {
            let store = try await legacyFile.write { file throws(DatabaseError) in
                try erasures?.load()
                try file.add(responses.map { erasures?.redacted($0) ?? $0 }, now: Clock.agreedWall() ?? .epoch)
            }
            guard let store else { return }
            let entries = responses.compactMap(\.storeEntry)
            unwrittenEntries.withLock { $0 += entries }
            store.merge({ [self] in unwrittenEntries.withLock { exchange(&$0, with: []) } }, done: { _ in })
            if entries.count < responses.count { throw .invalid("a response is too large to be stored") }
        } catch {
            report(error)
        }
    }

    private func readLegacyFile<Value: Sendable>(
        _ work: @escaping @Sendable (LegacyIdempotencyFile) throws(DatabaseError) -> Value
    )
        async -> Value?
    {
        do { return try await legacyFile.read(work) } catch {
            report(error)
            return nil
        }
    }

    private func report(_ error: DatabaseError) {
        log.log("requests-failed", .error, [.init("reason", error.description)])
    }

    // MARK: Erasure

    /// Removes an address from the stored responses.
    package func erase(_ address: String) async throws(DatabaseError) {
        let address = address.lowercased()
        // Search for the domain only, because JSON may escape characters of the local part.
        try await redact(containing: "@" + (address.split(atLast: "@")?.after ?? "")) { entry in
            StoredResultsCodec.erasing(in: entry.answer) { $0.lowercased().contains(bytes: address) }
        }
    }

    /// Removes erased addresses of which only the hash is known. This is slower than `erase`.
    package func apply(_ erasures: Erasures) async throws(DatabaseError) {
        try await redact(containing: "@") { erasures.redactedAnswer(of: $0) }
    }

    /// Reapplies the erasures if responses that predate them have been replicated here, for example from a node that was down.
    package func applyToReplicatedResponses(_ erasures: Erasures) async throws(DatabaseError) {
        if let oldest = legacyFile.store?.takeOldestChangeTime(), erasures.mayAffectMailAcceptedAt(oldest) {
            try await apply(erasures)
        }
    }

    /// Redacts one page at a time, so that requests are served in between.
    private func redact(containing text: String, _ change: @escaping @Sendable (StoredResponse) -> String?)
        async throws(DatabaseError)
    {
        var (next, changed) = (String?.some(""), 0)
        while let name = next {
            let page = try await legacyFile.read { file throws(DatabaseError) in
                try file.redact(containing: text, after: name, change)
            }
            (next, changed) = (page?.next, changed + (page?.changed ?? 0))
        }
        try await legacyFile.read { [changed] file throws(DatabaseError) in try file.scrub(afterChanges: changed > 0) }
        if let store = legacyFile.store { try await redact(store, change) }
    }

    /// Redacts the store. Each redacted entry is dated 1 ms after its original, so that it replaces the original on all nodes.
    private func redact(_ store: Store, _ change: (StoredResponse) -> String?) async throws(DatabaseError) {
        var (next, hasRedacted) = (Optional(StoreFile.ExpiryCursor(after: .epoch)), false)
        while let cursor = next {
            let page = try await store.read { file throws(DatabaseError) in
                try file.scanExpiring(StoredResponse.collection, after: cursor, containing: nil, limit: 500)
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
    fileprivate func redacted(_ response: StoredResponse) -> StoredResponse {
        var response = response
        response.answer = redactedAnswer(of: response) ?? response.answer
        return response
    }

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
