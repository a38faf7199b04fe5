internal import EventLoop
package import Node
package import Primitives
package import SQLiteDatabase
package import Store

/// The unsubscriptions in the store. An entry's value is an `OptOut`.
package struct Unsubscriptions: Sendable {
    package typealias Entry = (subject: Unsubscription, optOut: OptOut)

    static let collection = "unsubscribes"

    let store: Store

    package init(store: Store) { self.store = store }

    /// Returns those of the given unsubscriptions that are in force.
    package func find(_ all: [Unsubscription]) async throws(DatabaseError) -> [Unsubscription: OptOut] {
        let entries = try await store.read { file throws(DatabaseError) in
            try Unsubscriptions.entries(of: all, in: file)
        }.get()
        return Dictionary(entries.compactMap(Unsubscriptions.decodeEntry).map { ($0, $1) }) { $1 }
    }

    /// The page of entries after the key `after`, ordered by user, list and address. It may be empty even if `next` is not nil.
    package func scan(
        after: String, containing part: String, limit: Int
    ) async throws(DatabaseError) -> (entries: [Entry], next: String?) {
        let found = try await store.read { file throws(DatabaseError) in
            try file.scan(Unsubscriptions.collection, after: after, containing: part, limit: limit, at: Clock.wall())
        }.get()
        return (found.entries.compactMap(Unsubscriptions.decodeEntry), found.next)
    }

    /// The entries of a range of a user's addresses, grouped by address and then sorted by list.
    ///
    /// - Parameter list: Nil for all of the user's lists.
    package func entries(of user: String, list: String?, in range: ListRange) async throws(DatabaseError) -> [[Entry]] {
        try await store.read { file throws(DatabaseError) in
            guard let list else { return try Unsubscriptions.mergeLists(of: user, in: range, file) }
            return try file.entries(in: Unsubscriptions.collection, prefix: "\(user)\t\(list)\t", range)
                .compactMap(Unsubscriptions.decodeEntry).map { [$0] }
        }.get()
    }

    private static func mergeLists(of user: String, in wanted: ListRange, _ file: StoreFile) throws(DatabaseError)
        -> [[Entry]]
    {
        var (range, merged) = (wanted, [[Entry]]())
        (range.offset, range.limit) = (0, wanted.offset + wanted.limit)
        var after = user + "\t"
        while let key = try file.keys(in: collection, after: after, limit: 1).first,
            let first = Unsubscription(key: key), first.user == user
        {
            let found = try file.entries(in: collection, prefix: first.listKey, range).compactMap(decodeEntry)
            if !found.isEmpty {
                let groups = Dictionary(grouping: Array(merged.joined()) + found, by: \.subject.address)
                merged = groups.sorted { range.areInOrder($0.key, $1.key) }.prefix(range.limit).map(\.value)
            }
            // Once the page is full, further lists are read only where they change it.
            if merged.count == range.limit, let last = merged.last?.first { range.stop(at: last.subject.address) }
            after = first.listKey + ListRange().end
        }
        return Array(merged.dropFirst(wanted.offset))
    }

    /// Returns the latest entry of each subject, if any. An erased address's hashed entry is returned under its plain key.
    static func entries(of subjects: [Unsubscription], in file: StoreFile) throws(DatabaseError) -> [StoreEntry] {
        var (entries, hashKeys) = ([StoreEntry](), [String: [String]]())
        let plain = Dictionary(try file.entries(subjects.map(\.key), in: collection).map { ($0.key, $0) }) { $1 }
        for subject in subjects {
            let list = subject.listKey
            if hashKeys[list] == nil { hashKeys[list] = try ErasedUnsubscriptions.hashKeys(ofList: list, in: file) }
            var latest = plain[subject.key]
            for hashKey in hashKeys[list] ?? [] {
                let key = ErasedUnsubscriptions.key(of: subject, hashKey: hashKey)
                guard let erased = try file.entry(key, in: ErasedUnsubscriptions.collection),
                    erased.writtenAt >= latest?.writtenAt ?? erased.writtenAt
                else { continue }
                latest = StoreEntry(
                    collection: collection, key: subject.key, value: erased.value, writtenAt: erased.writtenAt)
            }
            if let latest { entries.append(latest) }
        }
        return entries
    }

    /// Returns `done` once a majority has these changes and all earlier changes of this node. Waits even if both lists are empty.
    package func change(adding added: [Entry] = [], removing removed: [Unsubscription] = []) async throws(DatabaseError)
        -> RecordOutcome
    {
        let isRevocable = { (entry: Entry) in entry.optOut.origin == .neverSubscribed }
        try await writeBackdated(added.filter(isRevocable).map { ($0, $1) })
        let entries = added.filter { !isRevocable($0) }.map(storeEntry) + removed.map { storeEntry($0, nil) }
        return try await store.write(entries, within: RecordOutcome.timeout).get() ? .done : .unanswered
    }

    /// Removes the subjects' opt-outs whose origin is `neverSubscribed`. Does not wait for replication.
    package func optIn(_ subjects: [Unsubscription]) async throws(DatabaseError) {
        try await writeBackdated(subjects.map { ($0, nil) })
    }

    /// Writes each entry with a timestamp 1 ms after the entry that it replaces. Any unsubscribe that this node has not seen yet,
    /// such as a concurrent one or one in a backup, then overrides it.
    private func writeBackdated(_ changes: [(Unsubscription, OptOut?)]) async throws(DatabaseError) {
        guard !changes.isEmpty else { return }
        let found = try await store.read { file throws(DatabaseError) in
            try Unsubscriptions.entries(of: changes.map(\.0), in: file)
        }.get()
        let previous = Dictionary(found.map { ($0.key, $0) }) { $1 }
        try await store.merge(
            changes.map(storeEntry).compactMap { entry in
                var (entry, old) = (entry, previous[entry.key])
                if let optOut = OptOut(stored: old?.value ?? []), optOut.origin != .neverSubscribed { return nil }
                entry.writtenAt = (old?.writtenAt ?? .epoch) + .milliseconds(1)
                return entry
            })
    }

    private func storeEntry(_ subject: Unsubscription, _ optOut: OptOut?) -> StoreEntry {
        StoreEntry(
            collection: Unsubscriptions.collection, key: subject.key,
            value: optOut?.encoded ?? [])
    }

    private static func decodeEntry(_ stored: StoreEntry) -> Entry? {
        guard let subject = Unsubscription(key: stored.key), let optOut = OptOut(stored: stored.value) else {
            return nil
        }
        return (subject, optOut)
    }
}
