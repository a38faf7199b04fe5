internal import EventLoop
package import Node
internal import Platform
internal import Primitives
package import SQLiteDatabase
package import Store
internal import Synchronization
package import Tracking

/// The keys of tracking links, kept in the store and therefore in backups. They are never deleted, so that old links keep working.
package final class TrackingKeyStore: Sendable {
    private struct State {
        var keys: TrackingKeys?
        var loading: Task<Void, Never>?
        var isCreating = false
        var hasAllKeys = false
        /// The disk had no key at the start, and has not caught up since.
        var isFetching = false
    }

    package static let collection = "tracking-keys"

    private let store: Store
    private let state = Mutex(State())

    package init(_ store: Store) { self.store = store }

    /// Nil until the keys are loaded.
    package var keys: TrackingKeys? { state.withLock { $0.keys } }
    /// Whether `keys` has all the cluster's keys, so that a link which matches none is invalid.
    package var hasAllKeys: Bool { state.withLock { $0.hasAllKeys } }
    /// Whether a new disk is still fetching the keys.
    package var isFetching: Bool { state.withLock { $0.isFetching } }

    /// Loads the keys or creates the first one, retrying after failures. Several nodes may each create one, which is harmless.
    package func loadOrCreateKeys(needsKey: Bool, isStoreBehind: Bool) async {
        if isStoreBehind { state.withLock { $0.hasAllKeys = false } }
        let isFirstLoad = keys == nil
        if isFirstLoad || !isStoreBehind && !hasAllKeys {
            load(isComplete: !isStoreBehind)
            await awaitLoad()
        }
        // The cluster's key may be on its way.
        if isFirstLoad, isStoreBehind { return }
        guard needsKey, keys?.isEmpty == true, !state.withLock({ exchange(&$0.isCreating, with: true) }) else { return }
        Task(executorPreference: TaskPool.shared) { [self] in
            // The store logs a failure, and `status` shows it.
            _ = await addNewKey()
            state.withLock { $0.isCreating = false }
        }
    }

    /// Waits until the latest `load` has ended.
    package func awaitLoad() async { await state.withLock { $0.loading }?.value }

    package func load(isComplete: Bool = false) {
        let task = Task(executorPreference: TaskPool.shared) { [self] in
            _ = await store.read { [self] file throws(DatabaseError) in
                let entries = try file.scan(TrackingKeyStore.collection, after: "", limit: 100_000, at: Clock.wall())
                    .entries
                state.withLock { state in
                    if state.keys == nil { state.isFetching = entries.isEmpty }
                    state.keys = TrackingKeys(entries.map(\.value))
                    if isComplete { (state.hasAllKeys, state.isFetching) = (true, false) }
                }
            }
        }
        state.withLock { $0.loading = task }
    }

    /// Adds a new key, which all later links use.
    package func addNewKey() async -> Result<RecordOutcome, DatabaseError> {
        let key = randomBytes(TrackingKeys.keySize)
        let name = Clock.wall().rfc3339 + " " + hexadecimal(Array(key.prefix(4)))
        let entry = StoreEntry(collection: TrackingKeyStore.collection, key: name, value: key)
        return await store.write([entry], within: RecordOutcome.timeout).map { $0 ? .done : .unanswered }
    }
}
