internal import Contacts
internal import HTTP
internal import MailAPI
internal import Node
internal import Primitives
internal import Relay
internal import SQLiteDatabase
internal import Store
internal import Submission

/// The contacts of a list.
extension AdminAPI {
    private static let maximumLists = 100
    private static let maximumPage = 2000

    private struct Row {
        var address: String
        var attributes: [Contact.Attribute]
        /// `true`, or the time.
        var unsubscribed: String?
    }

    func contacts(_ request: HTTPRequest) async throws(BadRequest) -> ContactsAnswer {
        try request.checkQuery("key", "email", "after", "limit")
        let store = try await listStore()
        let list = try await existingList(request.parameter, key: request.value("key"), store).id
        if let address = request.value("email") {
            let found = try await store.contacts([list.id(of: address)], in: list).values.compactMap(\.self)
            return ContactsAnswer(contacts: try await store.describe(found, in: list))
        }
        let limit = min(try limit(request, otherwise: 100), AdminAPI.maximumPage)
        let page = try await store.page(of: list, after: request.value("after") ?? "", limit: limit)
        return ContactsAnswer(contacts: try await store.describe(page.contacts, in: list), next: page.next)
    }

    /// Creates the list if it does not exist.
    func addContacts(_ request: HTTPRequest) async throws(BadRequest) -> ContactsChange {
        let (key, dryRun, rows) = try request.fields { fields throws(RequestError) in
            try (
                fields.nonEmptyText("key"), fields.boolean("dryRun") == true,
                fields.objects("contacts").map(AdminAPI.row)
            )
        }
        try AdminAPI.checkCount(rows.count, "contacts")
        let (store, now) = (try await listStore(), await services.state.time())
        let existing = try await findList(request.parameter, key: key, store)?.id
        let list = if let existing { existing } else { try await newList(request.parameter, key: key, store) }
        var change = ContactsChange(key: list.key, created: existing == nil)
        var valid: [(index: Int, contact: Contact, attributes: [Contact.Attribute])] = []
        var unsubscribes: [Unsubscription: WallTime] = [:]
        for (index, row) in rows.enumerated() {
            do throws(ContactError) {
                let contact = try Contact(address: row.address, added: now)
                valid.append((index, contact, row.attributes))
                guard let time = row.unsubscribed else { continue }
                let subject = Unsubscription(user: list.key, list: list.name, address: contact.address)
                unsubscribes[subject] = WallTime(rfc3339: time) ?? now
            } catch {
                change.refused.append(.init(index: index, text: error.description))
            }
        }
        try await checkRoom(for: valid.map(\.contact), in: list, store)
        if change.created, !dryRun {
            try await confirm(try await store.create(list, at: now), as: .init("the new list \(list.subject)"), request)
        }
        // First, so that nobody who has unsubscribed is a subscribed contact for a moment.
        change.unsubscribed = try await record(unsubscribes, of: valid.map(\.contact), in: list, dryRun: dryRun, store)
        change = try await store.merge(valid, into: list, change, dryRun: dryRun)
        change.refused.sort { $0.index < $1.index }
        if !dryRun { try await confirm(change.added + change.updated + change.unsubscribed, in: list, store, request) }
        return change
    }

    func removeContacts(_ request: HTTPRequest) async throws(BadRequest) -> ContactsChange {
        let (key, dryRun, addresses) = try request.fields { fields throws(RequestError) in
            try (fields.nonEmptyText("key"), fields.boolean("dryRun") == true, fields.texts("emails"))
        }
        try AdminAPI.checkCount(addresses.count, "emails")
        let store = try await listStore()
        let list = try await existingList(request.parameter, key: key, store).id
        let ids = try addresses.map { text throws(BadRequest) in list.id(of: try AdminAPI.mailbox(text, "emails")) }
        var change = ContactsChange(key: list.key)
        change.removed = try await store.remove(ids, from: list.collection, dryRun: dryRun)
        change.unchanged = addresses.count - change.removed
        if !dryRun { try await confirm(change.removed, in: list, store, request) }
        return change
    }

    private static func row(_ fields: ObjectReader) throws(RequestError) -> Row {
        var fields = fields
        var row = Row(
            address: try fields.text("email") ?? "",
            attributes: try fields.pairs("attributes", nullAsEmpty: true).map { Contact.Attribute($0, $1) })
        if let text = try fields.scalar("unsubscribed"), text != "false" {
            guard text == "true" || WallTime(rfc3339: text) != nil else {
                throw RequestError(.malformed, fields.path("unsubscribed"), "expected true, false or a time")
            }
            row.unsubscribed = text
        }
        // A response can be posted again.
        fields.ignore("added", "opened", "clicked")
        try fields.end()
        return row
    }

    private static func checkCount(_ count: Int, _ field: String) throws(BadRequest) {
        guard count > ContactsChange.maximumCount else { return }
        throw BadRequest("\(field): expected at most \(ContactsChange.maximumCount) in one request", status: 413)
    }

    private func newList(_ name: String, key: String?, _ store: ListStore) async throws(BadRequest) -> ListID {
        guard TemplateStore.isName(name), name.utf8.count <= 100, ![MailingList.all, ".", ".."].contains(name) else {
            throw BadRequest(
                "\"\(name.prefix(200))\": expected a name of 1 to 100 bytes without slashes or control characters")
        }
        let keys = await stored(SendingKey.self).map(\.name)
        guard let owner = try owner(key) ?? (keys.count == 1 ? keys[0] : nil) else {
            let remedy = keys.isEmpty ? "create one with baton key add NAME" : "select one with --key"
            throw BadRequest("the new list \(name) needs the API key that will send its mail; \(remedy)")
        }
        guard keys.contains(owner) else {
            throw BadRequest("no key is named \(owner); see baton key list", status: 404)
        }
        let others = try await store.all(of: owner).map(\.id.name)
        // Its broadcasts would reach those who have unsubscribed from the other list.
        if let similar = others.first(where: { $0 != name && $0.lowercased() == name.lowercased() }) {
            throw BadRequest("there is no list named \(name), but one named \(similar); use that name", status: 409)
        }
        guard others.count < AdminAPI.maximumLists else {
            throw BadRequest("a key can have at most \(AdminAPI.maximumLists) lists; remove one first", status: 409)
        }
        return try await store.newID(key: owner, name: name)
    }

    private func checkRoom(for contacts: [Contact], in list: ListID, _ store: ListStore) async throws(BadRequest) {
        guard store.count(list) + contacts.count > ContactsChange.maximumInList else { return }
        let ids = Set(contacts.map { list.id(of: $0.address) })
        let known = try await store.contacts(Array(ids), in: list).values.count { $0 != nil }
        guard store.count(list) + ids.count - known > ContactsChange.maximumInList else { return }
        throw BadRequest(
            "a list can have at most \(ContactsChange.maximumInList) contacts; start another one", status: 409)
    }

    /// Returns the number of new unsubscribes.
    private func record(
        _ unsubscribes: [Unsubscription: WallTime], of contacts: [Contact], in list: ListID, dryRun: Bool,
        _ store: ListStore
    ) async throws(BadRequest) -> Int {
        let all = Unsubscriptions(store: store.store)
        do throws(DatabaseError) {
            if !dryRun { try await all.reveal(contacts.map(\.address), user: list.key, list: list.name) }
            let present = try await all.find(Array(unsubscribes.keys))
            let new = unsubscribes.filter { present[$0.key] == nil }.map { (subject: $0.key, at: $0.value) }
            // The request waits for a majority at its end.
            if !dryRun, !new.isEmpty { _ = try await all.change(adding: new) }
            return new.count
        } catch {
            throw BadRequest(error.description, status: 500)
        }
    }

    /// Waits for a majority even if nothing changed, because the request may repeat one that timed out. An application's
    /// own sign-ups are not audited.
    private func confirm(_ count: Int, in list: ListID, _ store: ListStore, _ request: HTTPRequest)
        async throws(BadRequest)
    {
        let outcome = try await store.store.save([])
        if outcome == .done, count == 0 || apiKey != nil { return }
        try await confirm(outcome, as: .init(list.subject, count: count), request)
    }
}
