package import Cluster
internal import EventLoop
internal import Logging
internal import Node
package import Primitives
package import SQLiteDatabase
internal import Store
internal import Submission

/// The suppression list in the store (`store.md`). Entries are presented as cluster records, as they were before version 2.
// Sendable: the mutable state is confined to the loop. The `package` methods, which any task may call, reach it through `perform`.
package final class SuppressionStore: @unchecked Sendable {
    static let collection = "suppressions"
    /// The collections that the node checks recipients against, each with the prefix of its record keys.
    private static let keyPrefixesByCollection = [
        collection: Suppression.prefix, Unsubscriptions.collection: Unsubscription.prefix,
    ]
    /// The maximum number of keys or records that one turn of the loop handles.
    private static let batchSize = 2000
    /// The maximum number of automatic changes that wait in memory while the store cannot be written.
    private static let maximumPendingChanges = 10_000
    private static let retryInterval = Duration.seconds(2)
    private static let catchUpPollInterval = Duration.milliseconds(100)

    private let store: Store
    private unowned let host: NodeHost
    private let loop: Loop
    private let replica: ReplicaID
    private var pendingChanges: [SuppressionChange] = []
    private var isWriting = false
    /// Each waits until so many more of `pendingChanges` are written.
    private var flushWaiters: [(count: Int, continuation: CheckedContinuation<Bool, Never>)] = []
    private var migrationFailure: DatabaseError?
    private let peerLookup: PeerSuppressionLookup
    /// Whether the store may lack confirmed changes, so that lookups must wait, or ask other nodes too.
    var isBehind = false {
        didSet { if isBehind != oldValue, !host.isStopped { host.feed(.suppressions(.storeBehind(isBehind))) } }
    }

    init(_ store: Store, _ host: NodeHost) {
        self.store = store
        self.host = host
        loop = host.loop
        peerLookup = PeerSuppressionLookup(host)
        replica = host.withNode { $0.replica }
    }

    func start(isNew: Bool) {
        host.feed(.suppressions(.storeOpened))
        migrateRecords()
        // A new store has no keys to load, and reading it would make every recipient wait for the syncs that create its file.
        guard !isNew else { return host.feed(.suppressions(.keysLoaded)) }
        let host = host
        loop.spawnLocal {
            for collection in SuppressionStore.keyPrefixesByCollection.keys + [ErasedUnsubscriptions.collection] {
                await self.loadKeys(in: collection, for: host)
            }
            host.feed(.suppressions(.keysLoaded))
        }
    }

    /// The hash of an entry for the node's Bloom filter; nil if its collection is not filtered.
    static func filterHash(of key: String, in collection: String) -> KeyFilter.Hash? {
        guard collection == ErasedUnsubscriptions.collection else {
            return keyPrefixesByCollection[collection].map { KeyFilter.Hash($0 + key) }
        }
        return Unsubscription(key: key).map { KeyFilter.Hash(Unsubscription.prefix + $0.listKey) }
    }

    private func loadKeys(in collection: String, for host: NodeHost) async {
        var next: String? = ""
        while let after = next, !host.isStopped {
            let result = await store.read { file throws(DatabaseError) -> ([KeyFilter.Hash], String?) in
                let keys = try file.keys(in: collection, after: after, limit: SuppressionStore.batchSize)
                return (keys.compactMap { SuppressionStore.filterHash(of: $0, in: collection) }, keys.last)
            }
            if case .success(let (hashes, last)) = result {
                host.feed(.suppressions(.keysStored(hashes)))
                next = last
            } else if await !host.sleepWhileRunning(SuppressionStore.retryInterval) {
                return
            }
        }
    }

    // MARK: The migration

    /// Copies suppressions from the cluster records to the store, and then drops the records. The first pass precedes every other
    /// operation on the store. Later passes move records that a node wrote before it learned of cluster version 2.
    private func migrateRecords() {
        let host = host
        let records = host.withNode { $0.suppressionRecords() }
        guard !records.isEmpty else { return migrateRecords(after: StoreHost.tickInterval) }
        merge(records) { [self] in
            guard migrationFailure == nil else { return migrateRecords(after: SuppressionStore.retryInterval) }
            loop.spawnLocal { await self.dropMigratedRecords(records, in: host) }
        }
    }

    /// Migrates the suppression records that have arrived since the last pass, so that subsequent store reads include them.
    package func migrateLateRecords() async {
        await loop.perform { [self] in
            let records = host.withNode { $0.suppressionRecords() }
            if !records.isEmpty { merge(records) {} }
        }
    }

    private func merge(_ records: [ClusterRecord], then next: @escaping @Sendable () -> Void) {
        store.merge {
            records.map { StoreEntry($0.key, $0.value, $0.expiry, time: $0.version.wall) }
        } done: { [self] failure in
            loop.post { [self] _ in
                migrationFailure = failure
                next()
            }
        }
    }

    private func migrateRecords(after delay: Duration) {
        loop.scheduleTimer(at: Clock.instant() + delay) { [weak self, weak host] in
            if host?.isStopped == false { self?.migrateRecords() }
        }
    }

    private func dropMigratedRecords(_ records: [ClusterRecord], in host: NodeHost) async {
        for start in stride(from: 0, to: records.count, by: SuppressionStore.batchSize) {
            host.feed(.suppressions(.recordsMigrated(Array(records[start...].prefix(SuppressionStore.batchSize)))))
            guard await host.sleepWhileRunning(.zero) else { return }
        }
        host.log("suppressions-moved", .info, [.init("records", String(records.count))])
        migrateRecords(after: StoreHost.tickInterval)
    }

    // MARK: For the node

    /// Returns no entries if the store is unreadable, so that mail still flows. The store logs the failure, and `status` shows it.
    func lookUp(_ keys: [String]) async -> SuppressionLookupResult {
        let host = host
        let remote = isBehind ? await peerLookup.find(keys, while: { isBehind && !host.readLeases.isInForce }) : []
        while mustAwaitChanges, await host.sleepWhileRunning(SuppressionStore.catchUpPollInterval) {}
        let all = remote + (await localEntries(keys) ?? [])
        // Sort oldest first, because the last entry for a key wins.
        return SuppressionLookupResult(all.sorted { $1.supersedes($0) }.map(clusterRecord))
    }

    /// Queued mail waits for the missing changes too, if they can arrive.
    private var mustAwaitChanges: Bool {
        isBehind && host.readLeases.isInForce && host.sendingKeys.isCatchingUp && host.hasLiveMajority
            && host.storeHost?.hasFailed == false
    }

    /// Nil if the store cannot be read.
    func localEntries(_ keys: [String]) async -> [StoreEntry]? {
        try? await store.read { [self] file throws(DatabaseError) in try entries(keys, in: file) }.get()
    }

    /// Returns the entries for these keys as cluster records, including removed and expired entries.
    package func records(_ keys: [String]) async -> Result<[ClusterRecord], DatabaseError> {
        await store.read { [self] file throws(DatabaseError) in try records(keys, in: file) }
    }

    private func records(_ keys: [String], in file: StoreFile) throws(DatabaseError) -> [ClusterRecord] {
        try entries(keys, in: file).map(clusterRecord)
    }

    private func entries(_ keys: [String], in file: StoreFile) throws(DatabaseError) -> [StoreEntry] {
        let suppressed = keys.compactMap { $0.removing(prefix: Suppression.prefix) }
        let unsubscribed = keys.compactMap { $0.removing(prefix: Unsubscription.prefix) }.compactMap(
            Unsubscription.init)
        return try (suppressed.isEmpty ? [] : file.entries(suppressed, in: SuppressionStore.collection))
            + (unsubscribed.isEmpty ? [] : Unsubscriptions.entries(of: unsubscribed, in: file))
    }

    func carryOut(_ request: SuppressionRequest) {
        switch request {
        case .find(let ticket, let keys):
            let host = host
            loop.spawnLocal { host.feed(.suppressions(.lookupCompleted(ticket, await self.lookUp(keys)))) }
        case .change(let change):
            guard pendingChanges.count < SuppressionStore.maximumPendingChanges else {
                let reason = "too many changes wait for the store; dropped that of \(change.keys.first ?? "")"
                return host.log("store-failed", .error, [.init("reason", reason)])
            }
            pendingChanges.append(change)
            if !isWriting { writePending() }
        }
    }

    var hasPendingChanges: Bool { !pendingChanges.isEmpty }

    /// Waits until the automatic changes so far are on this node's disk. Returns false after a failed write, which is repeated.
    func flush() async -> Bool {
        await withCheckedContinuation { continuation in
            guard hasPendingChanges, !host.isStopped else { return continuation.resume(returning: !hasPendingChanges) }
            flushWaiters.append((pendingChanges.count, continuation))
        }
    }

    /// - Parameter written: Nil if the write has failed.
    private func resumeFlushWaiters(written: Int?) {
        flushWaiters = flushWaiters.compactMap { waiter in
            if let written, written < waiter.count { return (waiter.count - written, waiter.continuation) }
            waiter.continuation.resume(returning: written != nil)
            return nil
        }
    }

    /// Writes the pending changes in one transaction. Changes that arrive meanwhile go into the next transaction.
    private func writePending() {
        let (changes, host) = (pendingChanges, host)
        isWriting = !changes.isEmpty
        guard isWriting else { return }
        store.update { [self] file throws(DatabaseError) in
            try evaluate(changes, in: file)
        } done: { [self] (result: Result<[LogEvent], DatabaseError>) in
            loop.post { [self] _ in
                guard !host.isStopped, case .success(let logEvents) = result else {
                    resumeFlushWaiters(written: nil)
                    loop.spawnLocal {
                        if await host.sleepWhileRunning(SuppressionStore.retryInterval) { self.writePending() }
                    }
                    return
                }
                for logEvent in logEvents { host.publish(logEvent) }
                pendingChanges.removeFirst(changes.count)
                resumeFlushWaiters(written: changes.count)
                writePending()
            }
        }
    }

    private func evaluate(
        _ changes: [SuppressionChange], in file: StoreFile
    ) throws(DatabaseError) -> ([StoreEntry], [LogEvent]) {
        let now = Clock.wall()
        var inForce: [String: Suppression] = [:]
        for record in try records(changes.flatMap(\.keys), in: file) where record.isVisible(at: now) {
            inForce[record.key] = Suppression(record)
        }
        var (entries, logEvents): ([StoreEntry], [LogEvent]) = ([], [])
        for change in changes {
            guard let (writes, logEvent) = change.effect(on: { inForce[$0] }) else { continue }
            logEvents.append(logEvent)
            for write in writes {
                let entry = StoreEntry(write.key, write.value, write.expiry)
                entries.append(entry)
                inForce[write.key] = Suppression(clusterRecord(entry))
            }
        }
        return (entries, logEvents)
    }

    private func clusterRecord(_ entry: StoreEntry) -> ClusterRecord {
        ClusterRecord(
            key: (SuppressionStore.keyPrefixesByCollection[entry.collection] ?? "") + entry.key, value: entry.value,
            version: RecordVersion(wall: entry.writtenAt, node: replica), expiry: entry.expiry)
    }

    // MARK: For the admin API

    package func find(_ keys: [String], at now: WallTime) async -> Result<[ClusterRecord], DatabaseError> {
        await unlessMigrationFailed(records(keys)).map { $0.filter { $0.isVisible(at: now) } }
    }

    /// The next page of entries in force, ordered by lowercase address. A page may be empty even if `next` is not nil.
    package func scan(
        after: String, containing part: String, at now: WallTime
    ) async -> Result<(records: [ClusterRecord], next: String?), DatabaseError> {
        await unlessMigrationFailed(
            store.read { [self] file throws(DatabaseError) -> (records: [ClusterRecord], next: String?) in
                let found = try file.scan(
                    SuppressionStore.collection, after: after, containing: part, limit: SuppressionStore.batchSize,
                    at: now)
                return (found.entries.map(clusterRecord), found.next)
            })
    }

    /// The entries in force that have an expiry and contain the user's name. This includes every entry that the user's mail caused.
    /// The scan runs in batches, so that it does not delay recipient lookups.
    package func expiringRecords(mentioning user: String, at now: WallTime) async -> Result<
        [ClusterRecord], DatabaseError
    > {
        var records: [ClusterRecord] = []
        var next: StoreFile.ExpiryCursor? = .init(after: now)
        while let cursor = next {
            let step = await store.read { file throws(DatabaseError) in
                try file.scanExpiring(
                    SuppressionStore.collection, after: cursor, containing: Array(user.utf8),
                    limit: SuppressionStore.batchSize)
            }
            switch step {
            case .failure(let error): return .failure(error)
            case .success(let found):
                records += found.entries.map(clusterRecord)
                next = found.next
            }
        }
        return await unlessMigrationFailed(.success(records))
    }

    package func count(at now: WallTime) async -> Result<Int, DatabaseError> {
        await unlessMigrationFailed(
            store.read { file throws(DatabaseError) in try file.counts(at: now)[SuppressionStore.collection] ?? 0 })
    }

    package func write(_ writes: [RecordWrite], by: String) async -> Result<RecordOutcome, DatabaseError> {
        let entries = writes.map { StoreEntry($0.key, $0.value, $0.expiry) }
        let result = await store.write(entries, within: RelayHandle.majorityWriteTimeout)
        if case .success = result, let logEvent = LogEvent(suppressionsIn: writes, by: by) {
            await loop.perform { [self] in host.publish(logEvent) }
        }
        return result.map { $0 ? .done : .unanswered }
    }

    /// Fails the result while the migration is failing, because the store then has only part of the list.
    private func unlessMigrationFailed<Value>(_ result: Result<Value, DatabaseError>) async -> Result<
        Value, DatabaseError
    > {
        await loop.perform { [self] in migrationFailure }.map { .failure($0) } ?? result
    }
}

extension StoreEntry {
    fileprivate static func key(_ recordKey: String) -> String {
        String(decoding: recordKey.utf8.dropFirst(Suppression.prefix.utf8.count), as: UTF8.self)
    }

    fileprivate init(
        _ recordKey: String, _ value: [UInt8], _ expiry: WallTime?, time: WallTime = WallTime(milliseconds: 0)
    ) {
        self.init(
            collection: SuppressionStore.collection, key: StoreEntry.key(recordKey), value: value, expiry: expiry,
            writtenAt: time)
    }
}
