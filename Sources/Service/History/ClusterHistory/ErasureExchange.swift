internal import MailHistory
internal import Node
internal import NodeServices
internal import Primitives
internal import Relay
internal import Store
internal import Synchronization

/// Synchronizes this node's list of erasures with the replicated store (`store.md`, 'Erasures').
final class ErasureExchange: Sendable {
    fileprivate static let collection = "erasures"

    /// The store's erasure count and the digest of the local erasures at the last synchronization.
    private let lastSyncedFingerprint = Mutex("")

    /// Call this before copying history, because one peer may still have rows that another peer has erased.
    func run(_ services: NodeServices, with members: [Membership.Member]) async throws(ServiceError) {
        guard members.contains(where: \.isReachable) else { return }
        let store = services.stores.main
        try await services.requireStoreCaughtUp()
        let state =
            "\(store.status.entryCounts[ErasureExchange.collection] ?? 0) \(try await services.withErasures { $0.digest })"
        guard state != lastSyncedFingerprint.withLock({ $0 }) else { return }
        let stored = try await store.entries(in: ErasureExchange.collection, prefix: "").compactMap(Erasures.Entry.init)
        try await services.storage.historyEvenIfDisabled?.add(stored).unwrapHistoryWrite()
        let own = try await services.withErasures { $0.entries(after: "", limit: .max) }
        do { try await store.merge(Set(own).subtracting(stored).map(\.storeEntry)) } catch { throw ServiceError(error) }
        lastSyncedFingerprint.withLock { $0 = state }
    }
}

extension Erasures.Entry {
    /// The erasure as a store entry. Each erasure has its own key, so the collection's count changes with every new erasure.
    var storeEntry: StoreEntry {
        StoreEntry(
            collection: ErasureExchange.collection, key: id, value: Array(key.utf8),
            writtenAt: WallTime(milliseconds: time))
    }

    fileprivate init?(_ entry: StoreEntry) {
        guard let hash = entry.key.split(atFirst: "-")?.before else { return nil }
        self.init(hash: hash, time: entry.writtenAt.milliseconds, key: String(decoding: entry.value, as: UTF8.self))
    }
}
