internal import Glibc
internal import Platform
package import Store
internal import Synchronization

/// A SQLite file that a store replaces from cluster version 3 on. Its functions block.
package protocol LegacyDatabase: Sendable {
    var path: String { get }
    /// Exports one page of rows as store entries. Pass an empty cursor for the first page; `next` is nil after the last.
    func exportStoreEntries(after cursor: String) throws(DatabaseError) -> (entries: [StoreEntry], next: String?)
    func close()
}

/// Runs a `LegacyDatabase` on a thread of its own, until its rows have moved to the store (`store.md`, 'Expiring stores').
package final class LegacyFile<Database: LegacyDatabase>: Sendable {
    package let health = DatabaseHealth()
    private let database: Database
    private let thread: WorkThread
    private let replacementStore: @Sendable () -> Store?
    private let migratedFlag = Atomic(false)

    /// - Parameter replacementStore: Returns nil before cluster version 3.
    package init(_ database: Database, thread name: String, replacementStore: @escaping @Sendable () -> Store?) {
        (self.database, self.replacementStore, thread) = (database, replacementStore, WorkThread(name))
        // Read the first page now, to detect a damaged file at start-up instead of during a request.
        thread.enqueue { [health] in
            guard access(database.path, F_OK) == 0 else { return }
            _ = health.runRecordingFailure { () throws(DatabaseError) in try database.exportStoreEntries(after: "") }
        }
    }

    deinit { thread.stop() }

    package var store: Store? { replacementStore() }
    private var isMigrated: Bool { migratedFlag.load(ordering: .acquiring) }
    /// Whether the file may have rows that the store lacks, and `migrateToStore` can still succeed.
    package var isMigrating: Bool { store != nil && !isMigrated && health.failure == nil }

    /// Returns nil if there is no file. Read the file before the store, or a row that `migrateToStore` migrates in
    /// between is missed.
    package func read<Value: Sendable>(_ work: @escaping @Sendable (Database) throws(DatabaseError) -> Value)
        async throws(DatabaseError) -> Value?
    {
        guard !isMigrated else { return nil }
        return try await thread.run { [database, health] () -> Result<Value?, DatabaseError> in
            guard access(database.path, F_OK) == 0 else { return .success(nil) }
            return health.runRecordingFailure { () throws(DatabaseError) in try work(database) }
        }.get()
    }

    /// Writes to the file and returns nil. If the store is open, returns the store instead, and the caller must write to it.
    package func write(_ work: @escaping @Sendable (Database) throws(DatabaseError) -> Void) async throws(DatabaseError)
        -> Store?
    {
        if let store { return store }
        return try await thread.run { [database, health, replacementStore] () -> Result<Store?, DatabaseError> in
            // Checked again on this thread, so that no row is written after `migrateToStore` has begun.
            if let store = replacementStore() { return .success(store) }
            return health.runRecordingFailure { () throws(DatabaseError) in try work(database) }.map { nil }
        }.get()
    }

    /// If the store is open, merges the rows into it and then deletes the file. It is safe to rerun after a crash.
    package func migrateToStore() async throws(DatabaseError) {
        guard !isMigrated, let store else { return }
        var next: String? = ""
        while let cursor = next {
            let page = try await read { database throws(DatabaseError) in try database.exportStoreEntries(after: cursor)
            }
            try await store.merge(page?.entries ?? [])
            next = page?.next
        }
        try await thread.run { [database, health] in
            database.close()
            health.reset()
            return health.runRecordingFailure { () throws(DatabaseError) in
                for path in ["", "-wal", "-shm"].map({ database.path + $0 }) where unlink(path) != 0 && errno != ENOENT
                {
                    throw .invalid(FileError("remove", path).description)
                }
            }
        }.get()
        migratedFlag.store(true, ordering: .releasing)
    }
}
