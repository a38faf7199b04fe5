internal import Contacts
internal import HTTP
internal import MailAPI
internal import Primitives
internal import Relay
internal import Store

/// Lists and their segments. Every node has all of them, so no other node is asked.
extension AdminAPI {
    private static let maximumSegments = 100

    func lists(_ request: HTTPRequest) async throws(BadRequest) -> ListsAnswer {
        guard let store = await services.store().map(ListStore.init) else { return ListsAnswer(lists: []) }
        var lists: [ListAnswer] = []
        for (id, created) in try await store.all(of: owner(request.value("key"))) {
            lists.append(
                ListAnswer(
                    name: id.name, key: id.key, contacts: store.count(id), created: created,
                    segments: try await store.segments(of: id)))
        }
        return ListsAnswer(lists: lists)
    }

    func contactList(_ request: HTTPRequest) async throws(BadRequest) -> ListAnswer {
        let store = try await listStore()
        let (id, created) = try await existingList(request.parameter, key: request.value("key"), store)
        return ListAnswer(
            name: id.name, key: id.key, contacts: store.count(id), created: created,
            segments: try await store.segments(of: id))
    }

    func removeList(_ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let key = try request.fields { fields throws(RequestError) in try fields.nonEmptyText("key") }
        let store = try await listStore()
        let list = try await existingList(request.parameter, key: key, store).id
        let unfinished = try await BroadcastStore(store: store.store).unfinished(at: services.state.time())
        if let user = unfinished.first(where: { $0.definition.list == list && $0.needsList }) {
            throw BadRequest(
                "a broadcast still uses this list; first run: baton broadcast cancel \(user.id)", status: 409)
        }
        let count = store.count(list)
        try await confirm(try await store.remove(list), as: .init(list.subject, count: count), request)
        return DoneAnswer(
            done: true, text: "the list \(list.subject) is removed; its unsubscribes stay in force", silent: [])
    }

    func addSegment(_ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let (key, name, filter) = try request.fields { fields throws(RequestError) in
            try (fields.nonEmptyText("key"), fields.text("name") ?? "", fields.text("filter") ?? "")
        }
        // Wherever a segment is expected, a filter can be given instead.
        guard AdminAPI.isSegmentName(name) else {
            throw BadRequest(
                "\"\(name.prefix(100))\": expected a name of 1 to 100 letters, digits, hyphens or underscores, other than added, opened and clicked"
            )
        }
        _ = try Filter(segment: filter)
        let store = try await listStore()
        let list = try await existingList(request.parameter, key: key, store).id
        guard try await store.segments(of: list).count(where: { $0.name != name }) < AdminAPI.maximumSegments else {
            throw BadRequest(
                "a list can have at most \(AdminAPI.maximumSegments) segments; remove one first", status: 409)
        }
        try await confirm(
            try await store.setSegment(name, of: list, filter: filter), as: .init("\(name) in \(list.subject)"), request
        )
        return DoneAnswer(done: true, text: "the segment \(name) of \(list.name) is saved", silent: [])
    }

    func removeSegment(_ request: HTTPRequest) async throws(BadRequest) -> DoneAnswer {
        let (key, name) = try request.fields { fields throws(RequestError) in
            try (fields.nonEmptyText("key"), fields.text("name") ?? "")
        }
        let store = try await listStore()
        let list = try await existingList(request.parameter, key: key, store).id
        guard try await store.segments(of: list).contains(where: { $0.name == name }) else {
            throw AdminAPI.noSegment(name, in: list)
        }
        try await confirm(
            try await store.setSegment(name, of: list, filter: ""), as: .init("\(name) in \(list.subject)"), request)
        return DoneAnswer(done: true, text: "the segment \(name) of \(list.name) is removed", silent: [])
    }

    func previewSegment(_ request: HTTPRequest) async throws(BadRequest) -> SegmentPreview {
        try request.checkQuery("key", "segment", "limit")
        let (store, limit) = (try await listStore(), try limit(request, otherwise: 10))
        let list = try await existingList(request.parameter, key: request.value("key"), store).id
        let filter = try await filter(of: request.value("segment"), in: list, store)
        let found = try await Selection(
            of: list, filter: filter, keepingIDs: false, at: services.state.time(), store.store)
        return SegmentPreview(
            filter: filter, contacts: found.contacts, matched: found.matched, unsubscribed: found.unsubscribed,
            sample: try await store.describe(Array(found.sample.prefix(limit)), in: list), warnings: found.warnings)
    }

    /// - Parameter segment: The name of a saved segment, or a filter.
    func filter(of segment: String?, in list: ListID, _ store: ListStore) async throws(BadRequest) -> String? {
        guard let segment, AdminAPI.isSegmentName(segment) else { return segment }
        guard let saved = try await store.segments(of: list).first(where: { $0.name == segment }) else {
            throw AdminAPI.noSegment(segment, in: list)
        }
        return saved.filter
    }

    private static func isSegmentName(_ text: String) -> Bool {
        (1...100).contains(text.utf8.count) && !["added", "opened", "clicked"].contains(text.lowercased())
            && text.unicodeScalars.allSatisfy { $0.properties.isXIDContinue || $0 == "-" }
    }

    private static func noSegment(_ name: String, in list: ListID) -> BadRequest {
        BadRequest(
            "the list \(list.name) has no segment \(name); see baton segment list \(list.name.shellQuoted)", status: 404
        )
    }

    // MARK: Finding a list

    func listStore() async throws(BadRequest) -> ListStore {
        ListStore(store: try await services.requireStore(for: "lists"))
    }

    /// The API key whose lists and broadcasts a request is limited to; nil for all.
    func owner(_ requested: String?) throws(BadRequest) -> String? {
        guard let apiKey else { return requested }
        guard requested ?? apiKey == apiKey else {
            throw BadRequest("key: an API key can use only its own lists", status: 403)
        }
        return apiKey
    }

    /// Nil only if the other nodes have no such list either.
    func findList(_ name: String, key: String?, _ store: ListStore) async throws(BadRequest) -> (
        id: ListID, created: String
    )? {
        let owner = try owner(key)
        var found = try await store.all(of: owner).filter { $0.id.name == name }
        if found.isEmpty {
            try await services.waitForStore()
            found = try await store.all(of: owner).filter { $0.id.name == name }
        }
        guard found.count <= 1 else {
            let keys = found.map(\.id.key).joined(separator: ", ")
            throw BadRequest("several keys have a list named \(name) (\(keys)); select one with --key")
        }
        return found.first
    }

    func existingList(_ name: String, key: String?, _ store: ListStore) async throws(BadRequest) -> (
        id: ListID, created: String
    ) {
        guard let found = try await findList(name, key: key, store) else {
            throw BadRequest(
                "there is no list named \(name)\(key.map { " for the key \($0)" } ?? ""); see baton list show",
                status: 404)
        }
        return found
    }
}

extension ListID {
    /// For the audit log.
    var subject: String { "\(name) of \(key)" }
}

extension HTTPRequest {
    /// Rejects other parameters, because a misspelt one would select the whole list.
    func checkQuery(_ names: String...) throws(BadRequest) {
        guard let unknown = query.first(where: { !names.contains($0.name) }) else { return }
        throw BadRequest("\(unknown.name.prefix(100)): unknown parameter; expected \(names.joined(separator: ", "))")
    }

    /// Reads a JSON body, and rejects the fields that `read` leaves: a misspelt one could send mail to the wrong people.
    func fields<Value>(_ read: (inout ObjectReader) throws(RequestError) -> Value) throws(BadRequest) -> Value {
        do throws(RequestError) {
            var fields = try ObjectReader(json: body)
            fields.ignore("by", "reason")
            let value = try read(&fields)
            try fields.end()
            return value
        } catch {
            throw BadRequest(error)
        }
    }
}

extension BadRequest {
    init(_ error: RequestError) { self.init(error.sentence, status: error.status) }
}
