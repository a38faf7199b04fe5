package import Cluster
internal import EventLoop
internal import Node
package import Primitives
package import SQLiteDatabase
internal import Store
internal import Suppressions

/// Exports and imports the whole store. It also records a restore's progress as notes, so that the restore can be rerun.
package struct BackupStore: Sendable {
    package struct State: Codable, Sendable {
        /// The last position in the change log of this node's store.
        package var head: Int64
        /// The last applied position in each peer's change log, by peer name. Lists only peers that this node has caught up with.
        package var caughtUp: [String: Int64]
        package var suppressions: Int
        /// The store's database file was damaged, and its readable entries are still being recovered.
        package var isSalvaging: Bool
    }

    private static let pageBytes = 1 << 20
    private static let progressCollection = "restores"

    let store: Store

    package func state() async -> Result<State, DatabaseError> {
        await store.read { [store] file throws(DatabaseError) in
            let status = store.status
            return State(
                head: file.headPosition,
                caughtUp: Dictionary(
                    uniqueKeysWithValues: status.caughtUpPeers.map { ($0, file.appliedPositionsByPeer[$0] ?? 0) }),
                suppressions: try file.counts(at: Clock.wall())[SuppressionStore.collection] ?? 0,
                isSalvaging: status.damagedFiles.contains { $0.hasSuffix(".salvage") })
        }
    }

    /// - Parameter cursor: Empty for the first page; otherwise the `next` value returned with the previous page.
    package func page(after cursor: String) async -> Result<(entries: [UInt8], next: String?), DatabaseError> {
        let numbers = cursor.isEmpty ? [0, 0] : cursor.split(separator: "_").compactMap { Int64($0) }
        guard numbers.count == 2 else { return .failure(.invalid("\(cursor) is not a position in the store")) }
        return await store.read { file throws(DatabaseError) in
            let page = try file.export(
                after: StoreExport.Cursor(session: numbers[0], position: numbers[1]), bytes: BackupStore.pageBytes)
            return (page.encodedEntries, page.next.map { "\($0.session)_\($0.position)" })
        }
    }

    /// Merges an exported page into the store. Entries keep their timestamps, so they replace only older ones. Of two
    /// suppressions of one address, the longer one lasts.
    package func merge(page: [UInt8]) async throws(MalformedBytes) -> Result<Void, DatabaseError> {
        await merge(try StoreExport.decode(page))
    }

    /// Imports suppressions from the backup of a cluster that still kept them in cluster records.
    package func merge(suppressions records: [ClusterRecord]) async -> Result<Void, DatabaseError> {
        await merge(records.map(StoreEntry.init(suppression:)))
    }

    private func merge(_ entries: [StoreEntry]) async -> Result<Void, DatabaseError> {
        do throws(DatabaseError) {
            let combined = try await store.read { file throws(DatabaseError) in
                try entries.map { entry throws(DatabaseError) -> StoreEntry in
                    guard entry.collection == SuppressionStore.collection,
                        let existing = try file.entry(entry.key, in: entry.collection)
                    else { return entry }
                    return entry.combined(withSuppression: existing, at: Clock.wall()) ?? entry
                }
            }.get()
            return .success(try await store.merge(combined))
        } catch {
            return .failure(error)
        }
    }

    package func progressMarkers(_ keys: [String]) async -> Result<[String: String], DatabaseError> {
        await store.read { file throws(DatabaseError) in
            var markers: [String: String] = [:]
            for key in keys {
                markers[key] = try file.entry(key, in: BackupStore.progressCollection).map {
                    String(decoding: $0.value, as: UTF8.self)
                }
            }
            return markers
        }
    }

    /// Returns whether a majority of the nodes has stored the notes, and with them all earlier changes of this node.
    package func write(markers: [String: String]) async -> Result<Bool, DatabaseError> {
        await store.write(
            markers.map {
                StoreEntry(collection: BackupStore.progressCollection, key: $0.key, value: Array($0.value.utf8))
            },
            within: RecordOutcome.timeout)
    }
}

extension StoreEntry {
    /// An entry that replaces two suppressions that are in force; nil if the later one is enough.
    fileprivate func combined(withSuppression other: StoreEntry, at now: WallTime) -> StoreEntry? {
        let (later, earlier) = supersedes(other) ? (self, other) : (other, self)
        guard later.isVisible(at: now), earlier.isVisible(at: now),
            let new = Suppression(key: key, value: later.value, until: later.expiry),
            let old = Suppression(key: key, value: earlier.value, until: earlier.expiry),
            case let merged = new.merged(with: old), merged != new
        else { return nil }
        return StoreEntry(
            collection: collection, key: key, value: merged.write.value, expiry: merged.until,
            writtenAt: later.writtenAt + .milliseconds(1))
    }
}
