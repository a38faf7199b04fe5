package import Cluster
package import Node
package import NodeServices
package import Primitives
package import Relay
internal import SQLiteDatabase

/// Where this node keeps the suppression list: in the store once cluster version 2 is active, before that in cluster records.
package enum SuppressionSource {
    case records([ClusterRecord], any RecordService)
    case store(SuppressionStore)

    package init(_ services: NodeServices) async {
        // Read the records before asking for the store, because they disappear once the store is open.
        let records = await services.records.records(prefix: Suppression.prefix)
        guard let store = await services.state.suppressionStore() else {
            self = .records(records, services.records)
            return
        }
        await store.migrateLateRecords()
        self = .store(store)
    }

    /// The entries in force among these keys.
    package func find(_ keys: Set<String>, at now: WallTime) async throws(ServiceError) -> [ClusterRecord] {
        switch self {
        case .records(let all, _): all.filter { keys.contains($0.key) }
        case .store(let store): try await store.find(Array(keys), at: now).unwrapOrThrowUnavailable()
        }
    }

    /// Whether the store keeps a removed or expired entry with this key.
    package func hasRemovedOrExpiredEntry(_ key: String, at now: WallTime) async throws(ServiceError) -> Bool {
        guard case .store(let store) = self else { return false }
        return try await store.records([key]).unwrapOrThrowUnavailable().contains { !$0.isVisible(at: now) }
    }

    /// Returns the next page of entries, sorted by lower-case address, and a cursor. May omit addresses that do not contain `part`.
    func scan(
        after: String, containing part: String, at now: WallTime
    ) async throws(ServiceError) -> (records: [ClusterRecord], next: String?) {
        switch self {
        case .records(let all, _):
            // Sort by bytes, as the store does, so that a paged listing can continue after the list has moved to the store.
            func isOrdered(_ a: String, _ b: String) -> Bool { a.utf8.lexicographicallyPrecedes(b.utf8) }
            let start = Suppression.prefix + after
            return (all.filter { isOrdered(start, $0.key) }.sorted { isOrdered($0.key, $1.key) }, nil)
        case .store(let store):
            return try await store.scan(after: after, containing: part, at: now).unwrapOrThrowUnavailable()
        }
    }

    /// The entries in force that this user's mail caused, in any order.
    package func entries(causedBy user: String, at now: WallTime) async throws(ServiceError) -> [Suppression] {
        let records =
            switch self {
            case .records(let all, _): all
            case .store(let store):
                try await store.expiringRecords(mentioning: user, at: now).unwrapOrThrowUnavailable()
            }
        return records.compactMap { Suppression($0) }.filter { $0.isCaused(by: user) }
    }

    func count(at now: WallTime) async throws(ServiceError) -> Int {
        switch self {
        case .records(let all, _): all.count
        case .store(let store): try await store.count(at: now).unwrapOrThrowUnavailable()
        }
    }

    func write(_ writes: [RecordWrite], by: String) async throws(ServiceError) -> RecordOutcome {
        switch self {
        case .records(_, let service): await service.write(writes, by: by)
        case .store(let store): try await store.write(writes, by: by).unwrapOrThrowUnavailable()
        }
    }
}

extension Result where Failure == DatabaseError {
    fileprivate func unwrapOrThrowUnavailable() throws(ServiceError) -> Success {
        do { return try get() } catch { throw ServiceError("\(error); see baton status", .unavailable) }
    }
}
