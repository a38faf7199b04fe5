internal import Contacts
internal import EventLoop
internal import Node
internal import NodeServices
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Suppressions

/// Identifies a list in the store (`store.md`, 'Lists').
struct ListID: Codable, Hashable, Sendable {
    static let collectionPrefix = "contacts\t"

    let key: String
    let name: String
    /// A list that is removed and created again gets the next generation number, so its old contacts cannot reappear.
    let generation: Int

    var entryKey: String { "\(key)\t\(name)\t\(generation)" }
    var collection: String { ListID.collectionPrefix + entryKey }

    func contactID(of address: String) -> String { Contact.id(of: address, key: key) }
    /// Includes the id under which an earlier release may have stored the address.
    func contactIDs(of address: String) -> [String] { Contact.currentAndLegacyIDs(of: address, key: key) }
}

extension ListID {
    init?(entryKey: String) {
        let parts = entryKey.split(bytes: "\t")
        guard parts.count == 3, let generation = UInt32(parts[2]).map(Int.init) else { return nil }
        self.init(key: parts[0], name: parts[1], generation: generation)
    }
}

/// Lists, their segments and their contacts in the replicated store.
struct ListStore: Sendable {
    private static let listsCollection = "lists"
    private static let segmentsCollection = "segments"

    let store: Store

    // MARK: Lists

    /// The current generation of each list, sorted by API key and list name.
    func all(of key: String? = nil) async throws(ServiceError) -> [(id: ListID, created: String)] {
        var newest: [[String]: (id: ListID, created: String)] = [:]
        for entry in try await store.entries(in: ListStore.listsCollection, prefix: key.map { $0 + "\t" } ?? "") {
            guard let id = ListID(entryKey: entry.key), id.generation > newest[[id.key, id.name]]?.id.generation ?? 0
            else { continue }
            newest[[id.key, id.name]] = (id, String(decoding: entry.value, as: UTF8.self))
        }
        return newest.values.sorted { ($0.id.key, $0.id.name) < ($1.id.key, $1.id.name) }
    }

    /// The id for a new list. It is deterministic, so two nodes that create the same list concurrently choose the same id.
    func newID(key: String, name: String) async throws(ServiceError) -> ListID {
        let prefix = "\(key)\t\(name)\t"
        let used = try await store.query { file throws(DatabaseError) in
            try file.entries(
                in: ListStore.listsCollection, after: prefix, before: prefix + "~", descending: false, limit: .max)
        }
        let last = used.filter(\.value.isEmpty).compactMap { ListID(entryKey: $0.key)?.generation }.max() ?? 0
        return ListID(key: key, name: name, generation: last + 1)
    }

    func create(_ list: ListID, at time: WallTime) async throws(ServiceError) -> RecordOutcome {
        try await store.save([
            StoreEntry(collection: ListStore.listsCollection, key: list.entryKey, value: Array(time.rfc3339.utf8))
        ])
    }

    /// Removes the list and its segments. Each node deletes the contacts later, in `purgeRemovedLists`.
    func remove(_ list: ListID) async throws(ServiceError) -> RecordOutcome {
        let segments = try await store.entries(in: ListStore.segmentsCollection, prefix: list.entryKey + "\t")
        return try await store.save(
            [StoreEntry(removing: list.entryKey, in: ListStore.listsCollection)]
                + segments.map { StoreEntry(removing: $0.key, in: $0.collection) })
    }

    func contactCount(_ list: ListID) -> Int { store.status.entryCounts[list.collection] ?? 0 }

    /// The lists that have contacts in this node's file, including removed ones.
    var locallyStoredLists: [ListID] {
        store.status.entryCounts.keys.compactMap {
            $0.removing(prefix: ListID.collectionPrefix).flatMap(ListID.init(entryKey:))
        }
    }

    /// Deletes the contacts of removed lists from this node's file.
    func purgeRemovedLists() async throws(ServiceError) {
        for list in locallyStoredLists {
            var hasMore = true
            while hasMore {
                hasMore = try await store.query { file throws(DatabaseError) in
                    guard try file.entry(list.entryKey, in: ListStore.listsCollection)?.value.isEmpty == true else {
                        return false
                    }
                    return try file.discard(collection: list.collection, limit: 2000)
                }
            }
        }
    }

    // MARK: Segments

    func segments(of list: ListID) async throws(ServiceError) -> [ListAnswer.Segment] {
        let prefix = list.entryKey + "\t"
        return try await store.entries(in: ListStore.segmentsCollection, prefix: prefix).map {
            .init(name: $0.key.removing(prefix: prefix) ?? "", filter: String(decoding: $0.value, as: UTF8.self))
        }
    }

    /// An empty filter removes the segment.
    func setSegment(_ name: String, of list: ListID, filter: String) async throws(ServiceError) -> RecordOutcome {
        try await store.save([
            StoreEntry(
                collection: ListStore.segmentsCollection, key: "\(list.entryKey)\t\(name)", value: Array(filter.utf8))
        ])
    }

    // MARK: Contacts

    /// Adds contacts or merges their attributes, on this node. Counts the result in `change`.
    ///
    /// - Parameter rows: The contacts, each with its index in the request.
    func merge(
        _ rows: [(index: Int, contact: Contact, attributes: [Contact.Attribute])], into list: ListID,
        _ change: ContactsChange, dryRun: Bool
    ) async throws(ServiceError) -> ContactsChange {
        // Hashing here keeps it off the store's thread.
        let ids = rows.map { list.contactID(of: $0.contact.address) }
        return try await store.updateAtomically { [collection = list.collection] file throws(DatabaseError) in
            var (change, known, changed) = (change, [String: Contact](), Set<String>())
            for entry in try file.entries(ids, in: collection) { known[entry.key] = try entry.contact() }
            for (id, row) in zip(ids, rows) {
                let old = known[id]
                var contact = old ?? row.contact
                do throws(ContactError) { try contact.merge(row.attributes) } catch {
                    change.refused.append(.init(index: row.index, text: error.description))
                    continue
                }
                if old == nil {
                    change.added += 1
                } else if old == contact {
                    change.unchanged += 1
                } else {
                    change.updated += 1
                }
                guard old != contact else { continue }
                known[id] = contact
                changed.insert(id)
            }
            let entries = changed.sorted().map {
                StoreEntry(collection: collection, key: $0, value: known[$0]?.encoded ?? [])
            }
            return (dryRun ? [] : entries, change)
        }
    }

    /// Removes these contacts from this node's store, and returns how many of them existed.
    func remove(_ ids: [String], from collection: String, dryRun: Bool = false) async throws(ServiceError) -> Int {
        try await store.updateAtomically { file throws(DatabaseError) in
            let existing = try file.entries(Array(Set(ids)), in: collection).filter { !$0.value.isEmpty }
            return (dryRun ? [] : existing.map { StoreEntry(removing: $0.key, in: collection) }, existing.count)
        }
    }

    /// Removes an address from all lists, with the times of its opens and clicks.
    func erase(_ address: String) async throws(ServiceError) {
        for list in locallyStoredLists { _ = try await remove(list.contactIDs(of: address), from: list.collection) }
        for collection in store.status.entryCounts.keys {
            guard let key = ContactActivity.apiKeyName(ofCollection: collection) else { continue }
            _ = try await remove(Contact.currentAndLegacyIDs(of: address, key: key), from: collection)
        }
    }

    /// The contacts by id. A removed contact maps to nil. An id is absent if this node has never had its contact.
    func contacts(_ ids: [String], in list: ListID) async throws(ServiceError) -> [String: Contact?] {
        try await store.query { file throws(DatabaseError) in
            var found: [String: Contact?] = [:]
            for entry in try file.entries(ids, in: list.collection) { found[entry.key] = .some(try entry.contact()) }
            return found
        }
    }

    /// The next contacts in the order of their ids. There may be few or none, even if `next` is not nil.
    func page(of list: ListID, after: String, limit: Int) async throws(ServiceError) -> (
        contacts: [Contact], next: String?
    ) {
        try await store.query { file throws(DatabaseError) in
            let page = try file.scan(list.collection, after: after, limit: limit, at: Clock.wall())
            return (
                try page.entries.map { entry throws(DatabaseError) in try entry.contact() }.compactMap(\.self),
                page.next
            )
        }
    }

    /// When and how each of these addresses unsubscribed from the list, or from all lists of its key.
    func optOuts(_ addresses: [String], from list: ListID) async throws(ServiceError) -> [OptOut?] {
        let subjects = addresses.map { address in
            [list.name, MailingList.wildcardName].map { Unsubscription(user: list.key, list: $0, address: address) }
        }
        let found: [Unsubscription: OptOut]
        do { found = try await Unsubscriptions(store: store).find(subjects.flatMap(\.self)) } catch {
            throw ServiceError(error)
        }
        return subjects.map { $0.compactMap { found[$0] }.sorted { $0.at < $1.at }.reduce(nil) { $1.merged($0) } }
    }

    func describe(_ contacts: [Contact], in list: ListID) async throws(ServiceError) -> [ContactAnswer] {
        let ids = contacts.map { list.contactID(of: $0.address) }
        let opens = try await ContactActivity.opened.times(of: ids, key: list.key, in: store)
        let clicks = try await ContactActivity.clicked.times(of: ids, key: list.key, in: store)
        let unsubscribed = try await optOuts(contacts.map(\.address), from: list)
        return contacts.enumerated().map { index, contact in
            ContactAnswer(
                email: contact.address, attributes: Dictionary(contact.attributes.map { ($0.name, $0.value) }) { $1 },
                added: contact.addedAt.rfc3339, opened: opens[ids[index]]?.rfc3339,
                clicked: clicks[ids[index]]?.rfc3339,
                unsubscribed: unsubscribed[index]?.at.rfc3339, origin: unsubscribed[index]?.origin.rawValue)
        }
    }
}

extension StoreEntry {
    /// Nil for a removal marker.
    fileprivate func contact() throws(DatabaseError) -> Contact? {
        do { return value.isEmpty ? nil : try Contact(encoded: value) } catch {
            throw DatabaseError(unreadableContact: error)
        }
    }
}

extension DatabaseError {
    init(unreadableContact error: MalformedBytes) {
        self = .invalid("a contact in the store cannot be read: \(error.reason)")
    }
}
