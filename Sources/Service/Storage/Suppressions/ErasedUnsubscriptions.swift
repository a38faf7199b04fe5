internal import EventLoop
package import MailHistory
internal import Node
internal import Primitives
package import SQLiteDatabase
internal import Store

/// The unsubscribes of erased addresses, which stay in force under a keyed hash (`store.md`, 'Erased unsubscribes').
///
/// An entry's key is `USER⇥LIST⇥HASH KEY⇥HASH`. Its value and time are those of the plain entry that it replaces.
enum ErasedUnsubscriptions {
    static let collection = "erased-unsubscribes"

    /// The hash keys in use for this list: nearly always none or one.
    static func hashKeys(ofList prefix: String, in file: StoreFile) throws(DatabaseError) -> [String] {
        var keys: [String] = []
        // Skip all entries of the previous hash key: their keys continue with a tab, and a line feed sorts right after a tab.
        while let next = try file.keys(in: collection, after: prefix + (keys.last ?? "") + "\n", limit: 1).first,
            let key = next.removing(prefix: prefix)?.split(atFirst: "\t")?.before
        {
            keys.append(key)
        }
        return keys
    }

    static func key(of subject: Unsubscription, hashKey: String) -> String {
        "\(subject.listKey)\(hashKey)\t\(Erasures.hash(subject.address, key: hashKey))"
    }
}

extension Unsubscriptions {
    private static let pageSize = 2000

    /// Replaces the entries of erased addresses by hashed ones. Every node does this for its own file.
    package func apply(_ erasures: Erasures) async throws(DatabaseError) {
        var next: String? = erasures.mayAffectMailAcceptedAt(WallTime(milliseconds: 0)) ? "" : nil
        while let after = next {
            let page = try await store.read { file throws(DatabaseError) in
                try file.entries(
                    in: Unsubscriptions.collection, after: after, before: "\u{10ffff}", descending: false,
                    limit: Unsubscriptions.pageSize)
            }.get()
            next = page.last?.key
            var (erased, hashed) = ([StoreEntry](), [StoreEntry]())
            for var entry in page {
                guard let subject = Unsubscription(key: entry.key),
                    erasures.appliesToAddress(subject.address, at: entry.writtenAt)
                else { continue }
                erased.append(entry)
                entry.collection = ErasedUnsubscriptions.collection
                entry.key = ErasedUnsubscriptions.key(of: subject, hashKey: erasures.currentHashKey)
                hashed.append(entry)
            }
            guard !erased.isEmpty else { continue }
            try await store.merge(hashed)
            try await store.read { [erased] file throws(DatabaseError) in try file.discard(erased, at: Clock.wall()) }
                .get()
        }
    }

    /// Restores the plain entries of erased addresses that a client has submitted again, so that listings show their unsubscribes.
    package func restorePlainEntries(_ addresses: [String], user: String, list: String) async throws(DatabaseError) {
        let entries = try await store.read { file throws(DatabaseError) -> [StoreEntry] in
            var subjects: [Unsubscription] = []
            for list in [list, MailingList.wildcardName] {
                let prefix = Unsubscription(user: user, list: list, address: "").listKey
                guard try !ErasedUnsubscriptions.hashKeys(ofList: prefix, in: file).isEmpty else { continue }
                subjects += addresses.map { Unsubscription(user: user, list: list, address: $0) }
            }
            var hidden: [StoreEntry] = []
            for entry in try Unsubscriptions.entries(of: subjects, in: file) where !entry.value.isEmpty {
                if try file.entry(entry.key, in: entry.collection) == nil { hidden.append(entry) }
            }
            return hidden
        }.get()
        if !entries.isEmpty { _ = try await store.write(entries, within: .zero).get() }
    }
}
