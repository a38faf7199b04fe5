internal import EventLoop
package import Node
package import Primitives
package import SQLiteDatabase
internal import Store

/// The unsubscriptions in the store. An entry's value is the time when the recipient unsubscribed.
package struct Unsubscriptions: Sendable {
    package typealias Entry = (subject: Unsubscription, at: WallTime)

    static let collection = "unsubscribes"

    let store: Store

    /// Those of these that are in force.
    package func find(_ all: [Unsubscription]) async throws(DatabaseError) -> Set<Unsubscription> {
        let entries = try await store.read { file throws(DatabaseError) in
            try file.entries(all.map(\.key), in: Unsubscriptions.collection)
        }.get()
        return Set(entries.compactMap(Unsubscriptions.entry).map(\.subject))
    }

    /// The next entries by user, list and address, from the key `after` on. There may be few or none, even if `next` is not nil.
    package func scan(
        after: String, containing part: String, limit: Int
    ) async throws(DatabaseError) -> (entries: [Entry], next: String?) {
        let found = try await store.read { file throws(DatabaseError) in
            try file.scan(Unsubscriptions.collection, after: after, containing: part, limit: limit, at: Clock.wall())
        }.get()
        return (found.entries.compactMap(Unsubscriptions.entry), found.next)
    }

    /// Whether any entry, even a removed one, has this address.
    package func mentions(_ address: String) async throws(DatabaseError) -> Bool {
        let ending = "\t" + Unsubscription(user: "", list: "", address: address).address
        var next: String? = ""
        while let after = next {
            let keys = try await store.read { file throws(DatabaseError) in
                try file.keys(in: Unsubscriptions.collection, after: after, limit: 10_000)
            }.get()
            if keys.contains(where: { $0.removing(suffix: ending) != nil }) { return true }
            next = keys.last
        }
        return false
    }

    /// Even without changes, `done` means that a majority has everything that this node had.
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
