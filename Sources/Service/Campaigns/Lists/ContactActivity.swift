internal import Contacts
internal import NodeServices
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Synchronization

/// The time of a contact's last open or click in any mail of one API key. It is stored apart from the contact, so that
/// recording it cannot undo a concurrent change on another node.
enum ContactActivity: String, CaseIterable {
    case opened, clicked

    func collection(of key: String) -> String { "\(rawValue)\t\(key)" }

    static func apiKeyName(ofCollection collection: String) -> String? {
        allCases.lazy.compactMap { collection.removing(prefix: $0.collection(of: "")) }.first
    }

    /// The time of each contact's last activity of this kind, by contact id.
    func times(of ids: [String], key: String, in store: Store) async throws(ServiceError) -> [String: WallTime] {
        let entries = try await store.query { file throws(DatabaseError) in
            try file.entries(ids, in: collection(of: key))
        }
        return Dictionary(entries.compactMap { entry in WallTime(rfc3339: entry.value).map { (entry.key, $0) } }) { $1 }
    }

    func times(key: String, in snapshot: StoreSnapshot) throws(DatabaseError) -> [String: WallTime] {
        var times: [String: WallTime] = [:]
        try snapshot.forEach(in: collection(of: key)) { times[$0] = WallTime(rfc3339: $1) }
        return times
    }
}

/// Collects opens and clicks, so that many share one transaction.
final class ActivityBuffer: Sendable {
    private struct ActivityKey: Hashable {
        let activity: ContactActivity
        let apiKeyName: String
        let contactID: String
    }

    /// The limit on pending entries, which is reached only while the store is unwritable (see `status`). Further activity is
    /// recorded only in the event log.
    private static let capacity = 100_000
    private static let entriesPerTransaction = 2000

    private let pendingActivityTimes = Mutex<[ActivityKey: WallTime]>([:])

    func add(_ activity: ContactActivity, by address: String, key: String, at time: WallTime) {
        let subject = ActivityKey(activity: activity, apiKeyName: key, contactID: Contact.id(of: address, key: key))
        pendingActivityTimes.withLock { if $0.count < ActivityBuffer.capacity { $0[subject] = time } }
    }

    /// Stores a batch of pending times. Activity of addresses that are on none of the key's lists is discarded.
    func flush(to lists: ListStore) async throws(ServiceError) {
        let batch = pendingActivityTimes.withLock { Array($0.prefix(ActivityBuffer.entriesPerTransaction)) }
        guard !batch.isEmpty else { return }
        let collections = Dictionary(grouping: lists.locallyStoredLists, by: \.key).mapValues { $0.map(\.collection) }
        try await lists.store.updateAtomically { file throws(DatabaseError) in
            var entries: [StoreEntry] = []
            for (subject, time) in batch {
                for collection in collections[subject.apiKeyName] ?? []
                where try file.entry(subject.contactID, in: collection)?.value.isEmpty == false {
                    let collection = subject.activity.collection(of: subject.apiKeyName)
                    entries.append(
                        StoreEntry(collection: collection, key: subject.contactID, value: Array(time.rfc3339.utf8)))
                    break
                }
            }
            return (entries, ())
        }
        pendingActivityTimes.withLock { for (subject, time) in batch where $0[subject] == time { $0[subject] = nil } }
    }
}
