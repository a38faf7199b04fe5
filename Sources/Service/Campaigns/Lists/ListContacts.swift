internal import Contacts
internal import Node
package import NodeServices
internal import Primitives
internal import SQLiteDatabase
internal import Submission
internal import Suppressions

extension CampaignService {
    private static let maximumLists = 100
    private static let maximumPageSize = 2000

    struct ContactRow {
        var address: String
        var attributes: [Contact.Attribute]
        /// `true`, or the time of the unsubscribe.
        var unsubscribed: String?
        var origin: OptOut.Origin?
        var hasOptedIn = false
    }

    /// Returns one page of the list's contacts or, if `address` is given, only that contact.
    func contacts(of listName: String, key: String?, address: String?, after: String, limit: Int)
        async throws(ServiceError) -> ContactsAnswer
    {
        let store = listStore
        let list = try await existingList(listName, key: key, store).id
        if let address {
            let found = try await store.contacts(list.contactIDs(of: address), in: list).values.compactMap(\.self)
            return ContactsAnswer(contacts: try await store.describe(found, in: list))
        }
        let page = try await store.page(of: list, after: after, limit: min(limit, Self.maximumPageSize))
        return ContactsAnswer(contacts: try await store.describe(page.contacts, in: list), next: page.next)
    }

    /// Creates the list if it does not exist.
    func addContacts(_ rows: [ContactRow], to listName: String, key: String?, dryRun: Bool) async throws(ServiceError)
        -> ContactsChange
    {
        try Self.checkContactsPerRequest(rows.count, "contacts")
        let dryRun = dryRun || EnsureMode.isDryRunRequested
        try await services.requireStoreCaughtUp()
        let (store, now) = (listStore, await services.state.time())
        let existing = try await findList(listName, key: key, store)?.id
        let list = if let existing { existing } else { try await newList(listName, key: key, store) }
        var change = ContactsChange(key: list.key, created: existing == nil)
        var valid: [(index: Int, contact: Contact, attributes: [Contact.Attribute])] = []
        var consent = ConsentChange(list)
        for (index, row) in rows.enumerated() {
            do throws(ContactError) {
                let contact = try Contact(address: row.address, addedAt: now)
                valid.append((index, contact, row.attributes))
                let origin = row.origin ?? (apiKey == nil ? .operator : .application)
                let optOut = row.unsubscribed.map { OptOut(origin, at: WallTime(rfc3339: $0) ?? now) }
                consent.add(contact.address, optOut, hasOptedIn: row.hasOptedIn)
            } catch {
                change.refused.append(.init(index: index, text: error.description))
            }
        }
        try await checkListCapacity(for: valid.map(\.contact), in: list, store)
        if change.created, !dryRun {
            try await auditAndRequireMajority(
                try await store.create(list, at: now), as: .init("the new list \(list.auditSubject)"))
        }
        // Record the unsubscribes before adding the contacts, so that none of them is briefly subscribed.
        try await services.withEventServices { events throws(DatabaseError) in
            try await consent.apply(to: events.unsubscriptions, dryRun: dryRun, counting: &change)
        }
        change = try await store.merge(valid, into: list, change, dryRun: dryRun)
        change.refused.sort { $0.index < $1.index }
        let count = change.added + change.updated + change.unsubscribed + (change.optedIn ?? 0)
        if change.created || count > 0 { EnsureMode.markChangedIfDryRun() }
        if !dryRun { try await awaitMajorityAndAudit(count, in: list, store) }
        return change
    }

    func removeContacts(_ addresses: [String], from listName: String, key: String?, dryRun: Bool)
        async throws(ServiceError) -> ContactsChange
    {
        try Self.checkContactsPerRequest(addresses.count, "emails")
        let dryRun = dryRun || EnsureMode.isDryRunRequested
        try await services.requireStoreCaughtUp()
        let store = listStore
        let list = try await existingList(listName, key: key, store).id
        let ids = try addresses.map { text throws(ServiceError) in
            list.contactIDs(of: try Parse.mailbox(text, "emails"))
        }
        .flatMap(\.self)
        var change = ContactsChange(key: list.key)
        change.removed = try await store.remove(ids, from: list.collection, dryRun: dryRun)
        change.unchanged = max(0, addresses.count - change.removed)
        if change.removed > 0 { EnsureMode.markChangedIfDryRun() }
        if !dryRun { try await awaitMajorityAndAudit(change.removed, in: list, store) }
        return change
    }

    /// Removes an address from all lists on this node.
    package func erase(_ address: String) async throws(ServiceError) {
        try await listStore.erase(address)
    }

    private static func checkContactsPerRequest(_ count: Int, _ field: String) throws(ServiceError) {
        guard count > ContactsChange.maximumContactsPerRequest else { return }
        throw ServiceError(
            "\(field): expected at most \(ContactsChange.maximumContactsPerRequest) in one request", .tooLarge)
    }

    private func newList(_ name: String, key: String?, _ store: ListStore) async throws(ServiceError) -> ListID {
        guard TemplateStore.isValidName(name), name.utf8.count <= 100,
            ![MailingList.wildcardName, ".", ".."].contains(name)
        else {
            throw ServiceError(
                "\"\(name.prefix(200))\": expected a name of 1 to 100 bytes without slashes or control characters")
        }
        let keys = await services.recordValues(SendingKey.self).map(\.name)
        guard let owner = try effectiveAPIKey(key) ?? (keys.count == 1 ? keys[0] : nil) else {
            let remedy = keys.isEmpty ? "create one with baton key add NAME" : "select one with --key"
            throw ServiceError("the new list \(name) needs the API key that will send its mail; \(remedy)")
        }
        guard keys.contains(owner) else {
            throw ServiceError("no key is named \(owner); see baton key list", .notFound)
        }
        let others = try await store.all(of: owner).map(\.id.name)
        // Reject a name that differs only in case: its broadcasts would reach people who unsubscribed from the existing list.
        if let similar = others.first(where: { $0 != name && $0.lowercased() == name.lowercased() }) {
            throw ServiceError("there is no list named \(name), but one named \(similar); use that name", .conflict)
        }
        guard others.count < Self.maximumLists else {
            throw ServiceError("a key can have at most \(Self.maximumLists) lists; remove one first", .conflict)
        }
        return try await store.newID(key: owner, name: name)
    }

    private func checkListCapacity(for contacts: [Contact], in list: ListID, _ store: ListStore)
        async throws(ServiceError)
    {
        guard store.contactCount(list) + contacts.count > ContactsChange.maximumContactsPerList else { return }
        let ids = Set(contacts.map { list.contactID(of: $0.address) })
        let known = try await store.contacts(Array(ids), in: list).values.count { $0 != nil }
        guard store.contactCount(list) + ids.count - known > ContactsChange.maximumContactsPerList else { return }
        throw ServiceError(
            "a list can have at most \(ContactsChange.maximumContactsPerList) contacts; start another one", .conflict)
    }

    /// Waits for a majority even if nothing changed, because the request may repeat one that timed out. An application's
    /// own sign-ups are not audited.
    private func awaitMajorityAndAudit(_ count: Int, in list: ListID, _ store: ListStore)
        async throws(ServiceError)
    {
        let outcome = try await store.store.save([])
        if outcome == .done, count == 0 || apiKey != nil { return }
        try await auditAndRequireMajority(outcome, as: .init(list.auditSubject, count: count))
    }
}
