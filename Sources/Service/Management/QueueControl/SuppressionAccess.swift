package import Cluster
package import Node
package import NodeServices
package import Primitives
internal import SQLiteDatabase
internal import Suppressions

extension NodeServices {
    package var suppressions: SuppressionAccess { SuppressionAccess(store: stores.suppressions) }
}

/// The suppression list as services use it, with failures as `ServiceError`.
package struct SuppressionAccess {
    fileprivate let store: SuppressionStore

    /// The entries in force among these keys.
    package func find(_ keys: Set<String>, at now: WallTime) async throws(ServiceError) -> [ClusterRecord] {
        try await store.records(Array(keys)).unwrapOrThrowUnavailable().filter { $0.isVisible(at: now) }
    }

    /// Whether the store keeps a removed or expired entry with this key.
    package func hasRemovedOrExpiredEntry(_ key: String, at now: WallTime) async throws(ServiceError) -> Bool {
        try await store.records([key]).unwrapOrThrowUnavailable().contains { !$0.isVisible(at: now) }
    }

    /// Returns the next page of entries, sorted by lower-case address, and a cursor. May omit addresses that do not contain `part`.
    func scan(
        after: String, containing part: String, limit: Int = .max, at now: WallTime
    ) async throws(ServiceError) -> (records: [ClusterRecord], next: String?) {
        try await store.scan(after: after, containing: part, limit: limit, at: now).unwrapOrThrowUnavailable()
    }

    /// See `SuppressionStore.records(causedBy:causes:in:isByID:at:)`.
    package func entries(
        causedBy user: String, causes: [Suppression.Cause], in range: ListRange, isByID: Bool, at now: WallTime
    ) async throws(ServiceError) -> [Suppression] {
        try await store.records(causedBy: user, causes: causes, in: range, isByID: isByID, at: now)
            .unwrapOrThrowUnavailable().compactMap { Suppression($0) }
    }

    func count(at now: WallTime) async throws(ServiceError) -> Int {
        try await store.count(at: now).unwrapOrThrowUnavailable()
    }

    func write(_ writes: [RecordWrite], by: String) async throws(ServiceError) -> RecordOutcome {
        try await store.write(writes, by: by).unwrapOrThrowUnavailable()
    }
}

extension Result where Failure == DatabaseError {
    fileprivate func unwrapOrThrowUnavailable() throws(ServiceError) -> Success {
        do { return try get() } catch { throw ServiceError("\(error); see baton status", .unavailable) }
    }
}
