package import Cluster
internal import EventLoop
package import Node
package import Primitives
package import SQLiteDatabase
package import Store

/// The suppression list in the store (`store.md`). Entries are presented as cluster records, which the node can decode.
package struct SuppressionStore: Sendable {
    package static let collection = "suppressions"
    /// The collections that the node checks recipients against, each with the prefix of its record keys.
    private static let keyPrefixesByCollection = [
        collection: Suppression.prefix, Unsubscriptions.collection: Unsubscription.prefix,
    ]
    package static let filteredCollections = keyPrefixesByCollection.keys + [ErasedUnsubscriptions.collection]
    /// The maximum number of entries that one read returns.
    package static let batchSize = 2000

    private let store: Store
    private let replica: ReplicaID
    private let publish: @Sendable (LogEvent) async -> Void

    /// - Parameter publish: Logs an operator's change.
    package init(_ store: Store, replica: ReplicaID, publish: @escaping @Sendable (LogEvent) async -> Void) {
        (self.store, self.replica, self.publish) = (store, replica, publish)
    }

    /// The hash of an entry for the node's Bloom filter; nil if its collection is not filtered.
    package static func filterHash(of key: String, in collection: String) -> KeyFilter.Hash? {
        guard collection == ErasedUnsubscriptions.collection else {
            return keyPrefixesByCollection[collection].map { KeyFilter.Hash($0 + key) }
        }
        return Unsubscription(key: key).map { KeyFilter.Hash(Unsubscription.prefix + $0.listKey) }
    }

    /// Whether the entry stops mail that is already queued.
    package static func isOptOut(_ entry: StoreEntry) -> Bool {
        guard !entry.value.isEmpty else { return false }
        guard entry.collection == collection else { return entry.collection == Unsubscriptions.collection }
        return Suppression(key: entry.key, value: entry.value, until: entry.expiry)?.isOptOut == true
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

    /// The entries that automatic changes write, and what to log for them.
    package func evaluate(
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

    /// The next page of entries in force, ordered by lowercase address. A page may be empty even if `next` is not nil.
    package func scan(
        after: String, containing part: String, limit: Int, at now: WallTime
    ) async -> Result<(records: [ClusterRecord], next: String?), DatabaseError> {
        await store.read { [self] file throws(DatabaseError) -> (records: [ClusterRecord], next: String?) in
            let found = try file.scan(
                SuppressionStore.collection, after: after, containing: part,
                limit: min(limit, SuppressionStore.batchSize),
                at: now)
            return (found.entries.map(clusterRecord), found.next)
        }
    }

    /// A range of the entries in force that this user's mail caused.
    ///
    /// - Parameter isByID: Whether the range is one of hashed ids instead of lowercase addresses.
    package func records(
        causedBy user: String, causes: [Suppression.Cause], in range: ListRange, isByID: Bool, at now: WallTime
    ) async -> Result<[ClusterRecord], DatabaseError> {
        let lists = causes.map { SuppressionStore.listName(user, $0, isByID: isByID) }
        return await store.read(using: SuppressionStore.indexByUser) { [self] file throws(DatabaseError) in
            try file.entries(of: SuppressionStore.indexByUser, in: lists, range, at: now).map(clusterRecord)
        }
    }

    /// Indexes the latest changes, so that a request need not. It can ignore a failure, which the next request repeats and reports.
    package func updateIndex() async { _ = await store.read(using: SuppressionStore.indexByUser) { _ in } }

    private static let indexByUser = SecondaryIndex("suppressions_by_user", of: collection) { stored in
        guard let entry = Suppression(key: stored.key, value: stored.value, until: stored.expiry),
            entry.isCaused(by: entry.user)
        else { return [] }
        let address = entry.address.lowercased()
        return [
            (listName(entry.user, entry.cause, isByID: false), address),
            (listName(entry.user, entry.cause, isByID: true), ULID(hashing: address).uuid),
        ]
    }

    private static func listName(_ user: String, _ cause: Suppression.Cause, isByID: Bool) -> String {
        "\(user)\t\(cause.rawValue)\(isByID ? "\tid" : "")"
    }

    package func count(at now: WallTime) async -> Result<Int, DatabaseError> {
        await store.read { file throws(DatabaseError) in try file.counts(at: now)[SuppressionStore.collection] ?? 0 }
    }

    package func write(_ writes: [RecordWrite], by: String) async -> Result<RecordOutcome, DatabaseError> {
        let entries = writes.map { StoreEntry($0.key, $0.value, $0.expiry) }
        let result = await store.write(entries, within: RecordOutcome.timeout)
        if case .success = result, let logEvent = LogEvent(suppressionsIn: writes, by: by) {
            await publish(logEvent)
        }
        return result.map { $0 ? .done : .unanswered }
    }
}

extension StoreEntry {
    package init(suppression record: ClusterRecord) {
        self.init(record.key, record.value, record.expiry, time: record.version.wall)
    }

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
