internal import Cluster
internal import HTTP
internal import Node
internal import Primitives
internal import Relay
internal import SQLiteDatabase

/// Where this node keeps the suppression list: in the store once cluster version 2 is active, before that in cluster records.
enum SuppressionSource {
    case records([ClusterRecord], any RecordService)
    case store(SuppressionStore)

    init(_ services: NodeServices) async {
        // In this order, because the records disappear once the store is open.
        let records = await services.records.records(prefix: Suppression.prefix)
        self = await services.suppressionStore().map { .store($0) } ?? .records(records, services.records)
    }

    /// The entries in force among these keys.
    func find(_ keys: Set<String>, at now: WallTime) async throws(BadRequest) -> [ClusterRecord] {
        switch self {
        case .records(let all, _): all.filter { keys.contains($0.key) }
        case .store(let store): try await store.find(Array(keys), at: now).available()
        }
    }

    /// Whether the store keeps a removed or expired entry with this key.
    func hasEnded(_ key: String, at now: WallTime) async throws(BadRequest) -> Bool {
        guard case .store(let store) = self else { return false }
        return try await store.records([key]).available().contains { !$0.isVisible(at: now) }
    }

    /// The next entries by address in lower case, and the `after` of the next call. Entries without `part` may be omitted.
    func scan(
        after: String, containing part: String, at now: WallTime
    ) async throws(BadRequest) -> (records: [ClusterRecord], next: String?) {
        switch self {
        case .records(let all, _):
            // In the order of bytes, as in the store, so that a listing can continue across the move.
            func isOrdered(_ a: String, _ b: String) -> Bool { a.utf8.lexicographicallyPrecedes(b.utf8) }
            let start = Suppression.prefix + after
            return (all.filter { isOrdered(start, $0.key) }.sorted { isOrdered($0.key, $1.key) }, nil)
        case .store(let store): return try await store.scan(after: after, containing: part, at: now).available()
        }
    }

    /// The entries in force that this user's mail caused, in any order.
    func entries(causedBy user: String, at now: WallTime) async throws(BadRequest) -> [Suppression] {
        let records =
            switch self {
            case .records(let all, _): all
            case .store(let store): try await store.expiring(mentioning: user, at: now).available()
            }
        return records.compactMap { Suppression($0) }.filter { $0.isCaused(by: user) }
    }

    func count(at now: WallTime) async throws(BadRequest) -> Int {
        switch self {
        case .records(let all, _): all.count
        case .store(let store): try await store.count(at: now).available()
        }
    }

    func write(_ writes: [RecordWrite], by: String) async throws(BadRequest) -> RecordOutcome {
        switch self {
        case .records(_, let service): await service.write(writes, by: by)
        case .store(let store): try await store.write(writes, by: by).available()
        }
    }
}

extension Result where Failure == DatabaseError {
    fileprivate func available() throws(BadRequest) -> Success {
        do { return try get() } catch { throw BadRequest("\(error); see baton status", status: 503) }
    }
}
