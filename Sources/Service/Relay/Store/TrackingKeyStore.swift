internal import EventLoop
internal import Platform
internal import Primitives
package import SQLiteDatabase
internal import Store
internal import Synchronization
package import Tracking

/// The keys of tracking links, kept in the store and therefore in backups. They are never deleted, so that old links keep working.
package final class TrackingKeyStore: Sendable {
    static let collection = "tracking-keys"

    private let store: Store
    private let state = Mutex<(keys: TrackingKeys?, isCreating: Bool)>((nil, false))

    init(_ store: Store) { self.store = store }

    /// Nil until the keys are loaded.
    package var keys: TrackingKeys? { state.withLock { $0.keys } }

    /// Loads the keys or creates the first one, retrying after failures. Several nodes may each create one, which is harmless.
    func review(needsKey: Bool) {
        guard let keys else { return load() }
        guard needsKey, keys.isEmpty, !state.withLock({ exchange(&$0.isCreating, with: true) }) else { return }
        Task(executorPreference: TaskPool.shared) { [self] in
            // The store logs a failure, and `status` shows it.
            _ = await add()
            state.withLock { $0.isCreating = false }
        }
    }

    func load() {
        Task(executorPreference: TaskPool.shared) { [self] in
            _ = await store.read { [self] file throws(DatabaseError) in
                let entries = try file.scan(TrackingKeyStore.collection, after: "", limit: 100_000, at: Clock.wall())
                    .entries
                state.withLock { $0.keys = TrackingKeys(entries.map(\.value)) }
            }
        }
    }

    /// Adds a new key, which all later links use.
    package func add() async -> Result<RecordOutcome, DatabaseError> {
        let key = randomBytes(TrackingKeys.keySize)
        let name = Clock.wall().rfc3339 + " " + hexadecimal(Array(key.prefix(4)))
        let entry = StoreEntry(collection: TrackingKeyStore.collection, key: name, value: key)
        return await store.write([entry], within: RelayHandle.timeout).map { $0 ? .done : .unanswered }
    }
}
