internal import Contacts
internal import HTTP
internal import Journal
internal import MailAPI
internal import Node
internal import Primitives
internal import Relay
internal import SendingAPI
internal import Submission
internal import Synchronization
internal import Templates

/// Checking, testing and starting a broadcast.
extension AdminAPI {
    private static let maximumUnfinishedBroadcasts = 50
    private static let maximumTestRecipients = 10

    /// A request with its names resolved and its audience selected.
    private struct Draft {
        var definition: Broadcast.Definition
        let content: BroadcastContent
        let selection: Selection
        let sender: BulkSender
        let missing: [String]
    }

    func startBroadcast(_ request: HTTPRequest) async throws(BadRequest) -> BroadcastAnswer {
        let asked = try request.fields { fields throws(RequestError) in try BroadcastRequest(&fields, isTest: false) }
        let (store, host) = (try await broadcastStore(), try broadcastHost())
        let draft = try await draft(asked, keepingIDs: asked.dryRun != true, request, store)
        let list = draft.definition.list
        guard host.starting.withLock({ $0.insert(list).inserted }) else {
            throw BadRequest(
                "another broadcast to \(list.name) is being started; see baton broadcast list", status: 409)
        }
        defer { host.starting.withLock { _ = $0.remove(list) } }
        try await checkAgainstOthers(draft.definition, isRepeatAllowed: asked.again == true, store)
        if let expected = asked.expectedContacts, expected != draft.definition.contacts {
            throw BadRequest(
                "the audience now has \(draft.definition.contacts) contacts instead of \(expected), so nothing was sent; try again",
                status: 409)
        }
        let (id, now) = await host.relay.read { ($0.allotJournalID(at: $1), $1.wall) }
        let broadcast = Broadcast(id: id, definition: draft.definition, updated: now, now: now)
        var answer = broadcast.answer
        (answer.unsubscribed, answer.missing) = (draft.selection.unsubscribed, draft.missing)
        answer.warnings = draft.selection.warnings
        guard asked.dryRun != true else {
            answer.id = nil
            return answer
        }
        try await start(broadcast, draft, store, host)
        let subject = "\(id): \(draft.definition.template) to \(list.subject)"
        await audit(.init(subject, count: draft.definition.contacts), request)
        return answer
    }

    /// The journal is opened last, and only here. So a broadcast has at most one, and its owner finds all that it needs.
    private func start(_ broadcast: Broadcast, _ draft: Draft, _ store: BroadcastStore, _ host: BroadcastHost)
        async throws(BadRequest)
    {
        var outcome = try await store.create(broadcast, draft.content, audience: draft.selection.ids)
        if outcome == .done {
            outcome = await host.relay.produce(.open(broadcast.id, CursorRecord(BroadcastCursor().encoded)))
        }
        guard outcome != .done else { return host.wake() }
        // The journal may still be opened. The cancellation then reaches its owner, with or without a majority now.
        _ = try await store.cancel(broadcast.id)
        let reason = if case .refused(let text) = outcome { text } else { "too few nodes responded" }
        throw BadRequest(
            "the broadcast could not be started, and is cancelled: \(reason); see baton status", status: 503)
    }

    func testBroadcast(_ request: HTTPRequest) async throws(BadRequest) -> BroadcastTest {
        let asked = try request.fields { fields throws(RequestError) in try BroadcastRequest(&fields, isTest: true) }
        let addresses = try (asked.to ?? []).map { text throws(BadRequest) in try AdminAPI.mailbox(text, "to") }
        guard (1...AdminAPI.maximumTestRecipients).contains(addresses.count) else {
            throw BadRequest("to: expected 1 to \(AdminAPI.maximumTestRecipients) addresses")
        }
        let store = try await broadcastStore()
        let draft = try await draft(asked, keepingIDs: false, request, store)
        let (list, lists) = (draft.definition.list, ListStore(store: store.store))
        var answer = BroadcastTest(messages: [], missing: draft.missing)
        for address in addresses {
            guard try await lists.unsubscribed([address], from: list) == [nil] else {
                throw BadRequest(
                    "\(address) has unsubscribed from this list; see baton unsubscribes remove", status: 409)
            }
            let own = try await lists.contacts([list.id(of: address)], in: list).values.first ?? nil
            let contact = own ?? draft.selection.sample[0]
            do {
                let id = try await draft.sender.sendTest(to: .init(contact, as: address))
                answer.messages.append(.init(id: id.description, to: address, contact: contact.address))
            } catch {
                throw BadRequest("\(address): \(error.sentence)", status: error.status)
            }
        }
        await audit(.init("\(draft.definition.template) for \(list.subject)", count: addresses.count), request)
        return answer
    }

    private func broadcastHost() throws(BadRequest) -> BroadcastHost {
        guard let host = services.broadcasts else { throw BadRequest("this node sends no broadcasts", status: 404) }
        return host
    }

    // MARK: Resolving a request

    private func draft(_ asked: BroadcastRequest, keepingIDs: Bool, _ request: HTTPRequest, _ store: BroadcastStore)
        async throws(BadRequest) -> Draft
    {
        guard let listName = asked.list, let templateName = asked.template else {
            throw BadRequest("expected list and template")
        }
        // What was just saved through another node has to be here too.
        try await services.waitForStore()
        let (lists, now) = (ListStore(store: store.store), await services.state.time())
        let list = try await existingList(listName, key: asked.key, lists).id
        let (version, content) = try await template(templateName, version: asked.templateVersion, for: list.key, store)
        let from = if let from = asked.from { from } else { try await defaultSender(of: list, at: now, store) }
        var definition = Broadcast.Definition(
            list: list, filter: try await filter(of: asked.segment, in: list, lists), template: version.name,
            templateVersion: version.version, from: from, replyTo: asked.replyTo, tags: asked.tags,
            trackOpens: asked.trackOpens,
            trackClicks: asked.trackClicks, sendAt: try AdminAPI.sendTime(asked.sendAt, now: now), contacts: 0,
            by: request.person(asked.by))
        let sender = try await broadcastHost().sender(of: content.mail(definition, tag: nil), key: list.key)
        let selection = try await Selection(
            of: list, filter: definition.filter, keepingIDs: keepingIDs, at: now, store.store)
        guard !selection.sample.isEmpty else {
            let reason = selection.contacts == 0 ? "is empty" : "has no subscribed contact that matches"
            throw BadRequest("the list \(list.name) \(reason), so there is nobody to send to", status: 409)
        }
        definition.contacts = selection.matched
        do {
            let missing = try await sender.check(selection.sample.map { .init($0) })
            return Draft(
                definition: definition, content: content, selection: selection, sender: sender, missing: missing)
        } catch {
            throw BadRequest(error)
        }
    }

    private func template(_ name: String, version: String?, for key: String, _ store: BroadcastStore)
        async throws(BadRequest) -> (TemplateVersion, BroadcastContent)
    {
        let templates = TemplateStore(store: store.store)
        guard let entry = try await templates.find(name, version: version, for: key) else {
            let wanted = name + (version.map { " with the version \($0)" } ?? "")
            throw BadRequest("the key \(key) has no template \(wanted); see baton template list", status: 404)
        }
        var content = BroadcastContent(template: try await templates.content(of: entry))
        guard content.template.subject?.isEmpty == false else {
            throw BadRequest("the template \(name) has no subject; save it again with --subject")
        }
        if let layout = content.template.layout {
            content.layout = try await templates.content(of: layout, version: nil, for: key)
        }
        if let tag = ([content.template, content.layout].lazy.compactMap { $0.flatMap(BulkMail.foreignTag) }).first {
            throw BadRequest(
                "the template \(name) contains \(tag), which a broadcast does not fill in; write {{NAME}} or {{unsubscribe_url}}"
            )
        }
        return (entry.version, content)
    }

    /// That of the list's last broadcast, or else the key's only address.
    private func defaultSender(of list: ListID, at now: WallTime, _ store: BroadcastStore) async throws(BadRequest)
        -> String
    {
        var last: String?
        try await store.forEach(of: list.key, at: now) { broadcast in
            if broadcast.definition.list.name == list.name { last = broadcast.definition.from }
            return last == nil
        }
        if let last { return last }
        let senders = await stored(SendingKey.self).first { $0.name == list.key }?.senders ?? []
        guard senders.count == 1, senders[0].contains(bytes: "@"), !senders[0].contains(bytes: "*") else {
            throw BadRequest(
                "from: the first broadcast to a list needs a sender, such as --from 'News <news@example.com>'")
        }
        return senders[0]
    }

    private static func sendTime(_ text: String?, now: WallTime) throws(BadRequest) -> String? {
        guard let text else { return nil }
        guard let time = WallTime(rfc3339: text) else {
            throw BadRequest(
                "sendAt: expected a time with its zone, such as 2027-01-15T08:00:00Z, got \(text.prefix(100))")
        }
        guard time >= now + .minutes(-5) else { throw BadRequest("the start time \(time.rfc3339) is in the past") }
        guard time <= now + Broadcast.longestDelay else {
            throw BadRequest("the start time \(time.rfc3339) is more than \(Broadcast.longestDelay.short) away")
        }
        return time.rfc3339
    }

    /// A client that has missed the response may repeat its request, which must not mail everyone twice.
    private func checkAgainstOthers(_ new: Broadcast.Definition, isRepeatAllowed: Bool, _ store: BroadcastStore)
        async throws(BadRequest)
    {
        let now = await services.state.time()
        var others = try await store.unfinished(at: now).filter { $0.definition.list.key == new.list.key }
        guard others.count < AdminAPI.maximumUnfinishedBroadcasts else {
            throw BadRequest(
                "a key can have at most \(AdminAPI.maximumUnfinishedBroadcasts) unfinished broadcasts; wait, or cancel one",
                status: 409)
        }
        guard !isRepeatAllowed else { return }
        try await store.forEach(at: now) { broadcast in
            others.append(broadcast)
            return now - broadcast.id.ulid.time < .days(1)
        }
        let start = new.sendAt.flatMap { WallTime(rfc3339: $0) } ?? now
        for other in others where !other.isCancelled || other.progress.cursor.queued > 0 {
            let old = other.definition
            guard
                (old.list, old.template, old.templateVersion) == (new.list, new.template, new.templateVersion),
                old.filter.map({ try? Filter($0) }) == new.filter.map({ try? Filter($0) }),
                max(start - other.start, other.start - start) < .hours(12) || other.state == .sending
                    || other.state == .paused
            else { continue }
            throw BadRequest(
                "the broadcast \(other.id) (\(other.state.rawValue)) has the same audience and template; to repeat it, add --again",
                status: 409)
        }
    }
}

extension BroadcastRequest {
    fileprivate init(_ fields: inout ObjectReader, isTest: Bool) throws(RequestError) {
        self.init()
        (list, key, segment) = try (fields.text("list"), fields.nonEmptyText("key"), fields.nonEmptyText("segment"))
        (template, templateVersion) = try (fields.text("template"), fields.scalar("templateVersion"))
        (from, replyTo, tags) = try (fields.text("from"), fields.texts("replyTo"), fields.texts("tags"))
        (trackOpens, trackClicks) = try (fields.boolean("trackOpens"), fields.boolean("trackClicks"))
        (sendAt, again) = try (fields.nonEmptyText("sendAt"), fields.boolean("again"))
        (expectedContacts, by) = try (fields.integer("expectedContacts"), fields.text("by"))
        if isTest { to = try fields.texts("to") } else { dryRun = try fields.boolean("dryRun") }
    }
}
