internal import EventLoop
internal import FoundationEssentials
package import Node
internal import Primitives
package import Relay
package import SQLiteDatabase
package import Store

/// The replicated store as services use it: with JSON values, and with failures as `ServiceError`.
extension Store {
    package func query<Value: Sendable>(_ body: @escaping @Sendable (StoreFile) throws(DatabaseError) -> Value)
        async throws(ServiceError) -> Value
    {
        try await read(body).unwrapStoreResult()
    }

    /// Nil if there is no entry, or it was removed.
    package func bytes(_ key: String, in collection: String) async throws(ServiceError) -> [UInt8]? {
        let entry = try await query { file throws(DatabaseError) in try file.entry(key, in: collection) }
        return entry.flatMap { $0.value.isEmpty ? nil : $0.value }
    }

    package func value<Value: Decodable>(_ key: String, in collection: String) async throws(ServiceError) -> Value? {
        try await bytes(key, in: collection).map { bytes throws(ServiceError) in
            try StoreEntry(collection: collection, key: key, value: bytes).decoded()
        }
    }

    /// The visible entries whose keys have this prefix, in order. There may be more than `limit`.
    package func entries(in collection: String, prefix: String, limit: Int = .max) async throws(ServiceError)
        -> [StoreEntry]
    {
        var (entries, next) = ([StoreEntry](), prefix as String?)
        // A page can include entries beyond the prefix. Most prefixes match few, so start with a small page.
        var size = 4
        while let after = next, after.hasPrefix(bytes: prefix), entries.count < limit {
            let page = try await query { [size] file throws(DatabaseError) in
                try file.scan(collection, after: after, limit: min(limit, size), at: Clock.wall())
            }
            size = min(8 * size, 200)
            entries += page.entries.filter { $0.key.hasPrefix(bytes: prefix) }
            next = page.next
        }
        return entries
    }

    /// Writes the entries. Returns `done` once a majority has them and all earlier changes of this node.
    package func save(_ entries: [StoreEntry]) async throws(ServiceError) -> RecordOutcome {
        try await write(entries, within: .seconds(10)).unwrapStoreResult() ? .done : .unanswered
    }

    /// Runs `decide` and writes the entries that it returns to this node's file. No other change can intervene.
    package func updateAtomically<Value: Sendable>(
        _ decide: @escaping @Sendable (StoreFile) throws(DatabaseError) -> ([StoreEntry], Value)
    ) async throws(ServiceError) -> Value {
        try await withCheckedContinuation { continuation in update(decide) { continuation.resume(returning: $0) } }
            .unwrapStoreResult()
    }
}

extension StoreEntry {
    package init(_ key: String, in collection: String, json value: some Encodable) throws(ServiceError) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .withoutEscapingSlashes
        do { self.init(collection: collection, key: key, value: Array(try encoder.encode(value))) } catch {
            throw ServiceError("\(error)", .failed)
        }
    }

    package init(removing key: String, in collection: String) { self.init(collection: collection, key: key, value: []) }

    package func decoded<Value: Decodable>() throws(ServiceError) -> Value {
        do { return try JSONDecoder().decode(Value.self, from: Data(value)) } catch {
            throw ServiceError("this version of Baton cannot read \(key) in \(collection): \(error)", .failed)
        }
    }
}

extension ServiceError {
    package init(_ error: DatabaseError) { self.init(error.description, .failed) }
}

extension NodeServices {
    /// Runs work on the event log or the unsubscriptions.
    package func withEventServices<Value>(_ work: (EventServices) async throws(DatabaseError) -> Value)
        async throws(ServiceError)
        -> Value
    {
        do { return try await work(state.eventServices()) } catch { throw ServiceError(error) }
    }

    /// Fetches every change that any node has confirmed so far. Returns false if no majority responded.
    ///
    /// If it returns false, the local copy may be stale, so callers must write a change even if the copy seems to have it already.
    @discardableResult
    package func catchUpStore() async -> Bool { await records.catchUpStore() }

    /// Like `catchUpStore`, but throws after a failure.
    package func requireStoreCaughtUp() async throws(ServiceError) {
        if await catchUpStore() { return }
        throw ServiceError(
            "this node cannot catch up with a majority of the nodes; try again, or see baton status", .unavailable)
    }
}

extension Result where Failure == DatabaseError {
    package func unwrapStoreResult() throws(ServiceError) -> Success {
        try mapError { ServiceError("the store failed: \($0)", .unavailable) }.get()
    }
}
