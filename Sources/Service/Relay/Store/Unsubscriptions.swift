internal import EventLoop
package import Node
package import Primitives
package import SQLiteDatabase
package import Store

/// The unsubscriptions in the store. An entry's value is the time when the recipient unsubscribed.
package struct Unsubscriptions: Sendable {
    package typealias Entry = (subject: Unsubscription, at: WallTime)

    static let collection = "unsubscribes"

    let store: Store

    package init(store: Store) { self.store = store }

    /// Returns the time of each given unsubscription that is in force.
    package func find(_ all: [Unsubscription]) async throws(DatabaseError) -> [Unsubscription: WallTime] {
        let entries = try await store.read { file throws(DatabaseError) in
            try Unsubscriptions.entries(of: all, in: file)
        }.get()
        return Dictionary(entries.compactMap(Unsubscriptions.entry).map { ($0, $1) }) { $1 }
    }

    /// The page of entries after the key `after`, ordered by user, list and address. It may be empty even if `next` is not nil.
    package func scan(
        after: String, containing part: String, limit: Int
    ) async throws(DatabaseError) -> (entries: [Entry], next: String?) {
        let found = try await store.read { file throws(DatabaseError) in
            try file.scan(Unsubscriptions.collection, after: after, containing: part, limit: limit, at: Clock.wall())
        }.get()
        return (found.entries.compactMap(Unsubscriptions.entry), found.next)
    }

    /// The latest entry for each subject that has one, under its plain key even if the address was erased.
    static func entries(of subjects: [Unsubscription], in file: StoreFile) throws(DatabaseError) -> [StoreEntry] {
        var (entries, hashKeys) = ([StoreEntry](), [String: [String]]())
        for subject in subjects {
            let list = subject.listKey
            if hashKeys[list] == nil { hashKeys[list] = try ErasedUnsubscriptions.hashKeys(ofList: list, in: file) }
            var latest = try file.entry(subject.key, in: collection)
            for hashKey in hashKeys[list] ?? [] {
                let key = ErasedUnsubscriptions.key(of: subject, hashKey: hashKey)
                guard let erased = try file.entry(key, in: ErasedUnsubscriptions.collection),
                    erased.time >= latest?.time ?? erased.time
                else { continue }
                latest = StoreEntry(collection: collection, key: subject.key, value: erased.value, time: erased.time)
            }
            if let latest { entries.append(latest) }
        }
        return entries
    }

    /// Returns `done` once a majority has these changes and all earlier ones of this node, even if both lists are empty.
    package func change(adding added: [Entry] = [], removing removed: [Unsubscription] = []) async throws(DatabaseError)
        -> RecordOutcome
    {
        let values = added.map { ($0.subject.key, Array($0.at.rfc3339.utf8)) } + removed.map { ($0.key, []) }
        let entries = values.map { StoreEntry(collection: Unsubscriptions.collection, key: $0, value: $1) }
        return try await store.write(entries, within: RelayHandle.timeout).get() ? .done : .unanswered
    }

    private static func entry(_ stored: StoreEntry) -> Entry? {
        guard let subject = Unsubscription(key: stored.key), let time = WallTime(rfc3339: stored.value) else {
            return nil
        }
        return (subject, time)
    }
}
