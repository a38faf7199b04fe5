internal import Contacts
internal import MailAPI
internal import NodeServices
internal import Primitives
internal import SendingAPI
internal import Submission

/// Checking, testing and starting a broadcast.
extension CampaignService {
    private static let maximumTestRecipients = 10

    /// A request with its names resolved and its audience selected.
    struct Draft {
        var definition: Broadcast.Definition
        let content: BroadcastContent
        let selection: ContactSelection
        let sender: BulkSender
        let warnings, missingVariables: [String]
    }

    func startBroadcast(_ asked: BroadcastRequest) async throws(ServiceError) -> BroadcastAnswer {
        let store = broadcastStore
        // The broadcast's own tag counts towards the limits on labels. It has no id yet, but all ids are equally long.
        let tag = broadcastTag(of: .zero)
        let draft = try await draft(asked, tag: tag, keepingIDs: asked.dryRun != true, store)
        let list = draft.definition.list
        guard
            let claim = await broadcastHost.services.requestClaims.claimRequest(
                "broadcast \(list.entryKey)", among: nil)
        else {
            throw ServiceError(
                "another broadcast to \(list.name) is being started; see baton broadcast list", .conflict)
        }
        defer { broadcastHost.services.requestClaims.release(claim) }
        var launcher = await BroadcastLauncher(self, store, asked, draft)
        try await launcher.run()
        var answer = launcher.broadcast.answer
        (answer.unsubscribed, answer.missing) = (draft.selection.unsubscribedCount, draft.missingVariables)
        answer.unsubscribedElsewhere = draft.selection.unsubscribedElsewhereCount
        answer.warnings = draft.warnings + launcher.warnings
        guard asked.dryRun != true else {
            answer.id = nil
            return answer
        }
        broadcastHost.wake()
        let subject = "\(launcher.broadcast.id): \(draft.definition.template) to \(list.auditSubject)"
        await audit(.init(subject, count: draft.definition.contacts))
        return answer
    }

    func testBroadcast(_ asked: BroadcastRequest) async throws(ServiceError) -> BroadcastTest {
        let addresses = try (asked.to ?? []).map { text throws(ServiceError) in try Parse.mailbox(text, "to") }
        guard (1...Self.maximumTestRecipients).contains(addresses.count) else {
            throw ServiceError("to: expected 1 to \(Self.maximumTestRecipients) addresses")
        }
        let store = broadcastStore
        let draft = try await draft(asked, tag: nil, keepingIDs: false, store)
        let (list, lists) = (draft.definition.list, ListStore(store: store.store))
        var answer = BroadcastTest(messages: [], missing: draft.missingVariables, warnings: draft.warnings)
        for address in addresses {
            guard try await lists.optOuts([address], from: list) == [nil] else {
                throw ServiceError(
                    "\(address) has unsubscribed from this list; see baton unsubscribes remove", .conflict)
            }
            let own = try await lists.contacts([list.contactID(of: address)], in: list).values.first ?? nil
            let contact = own ?? draft.selection.sample[0]
            do {
                let id = try await draft.sender.sendTest(to: .init(contact, as: address))
                answer.messages.append(.init(id: id.description, to: address, contact: contact.address))
            } catch {
                throw ServiceError("\(address): \(error.textWithField)", ServiceError(error).kind)
            }
        }
        await audit(.init("\(draft.definition.template) for \(list.auditSubject)", count: addresses.count))
        return answer
    }

    // MARK: Resolving a request

    private func draft(_ asked: BroadcastRequest, tag: String?, keepingIDs: Bool, _ store: BroadcastStore)
        async throws(ServiceError) -> Draft
    {
        guard let listName = asked.list, let templateName = asked.template else {
            throw ServiceError("expected list and template")
        }
        // Wait for lists and templates that were just saved through another node.
        try await services.requireStoreCaughtUp()
        let (lists, now) = (ListStore(store: store.store), await services.state.time())
        let list = try await existingList(listName, key: asked.key, lists).id
        let (version, content) = try await template(templateName, version: asked.templateVersion, for: list.key, store)
        let from = if let from = asked.from { from } else { try await defaultSender(of: list, at: now, store) }
        var definition = Broadcast.Definition(
            list: list, filter: try await filter(of: asked.segment, in: list, lists), template: version.name,
            templateVersion: version.version, from: from, replyTo: asked.replyTo, tags: asked.tags,
            trackOpens: asked.trackOpens,
            trackClicks: asked.trackClicks, sendAt: try Self.sendTime(asked.sendAt, now: now), contacts: 0,
            by: caller.name)
        let sender = try await broadcastHost.sender(of: content.mail(definition, tag: tag), key: list.key)
        var rest: RemainingAudience?
        if let id = asked.restOf {
            let earlier = try await find(id, store)
            guard earlier.definition.list == list else {
                throw ServiceError(
                    "the broadcast \(earlier.id) went to another list, \(earlier.definition.list.auditSubject)")
            }
            (definition.restOf, rest) = (earlier.id.description, try await self.remainingAudience(of: earlier, store))
        }
        let selection = try await ContactSelection(
            of: list, filter: definition.filter, rest: rest, survey: AudienceContentCheck(content),
            otherLists: asked.excludeUnsubscribed == true ? .exclude : .count, keepingIDs: keepingIDs,
            at: now, store.store)
        guard let survey = selection.contentCheck, !selection.sample.isEmpty else {
            let reason = selection.contactCount == 0 ? "is empty" : "has no subscribed contact that matches"
            throw ServiceError("the list \(list.name) \(reason), so there is nobody to send to", .conflict)
        }
        definition.contacts = selection.matchedCount
        do {
            let (warnings, missing) = try await survey.check(with: sender)
            return Draft(
                definition: definition, content: content, selection: selection, sender: sender,
                warnings: selection.warnings + (rest?.warnings ?? []) + warnings, missingVariables: missing)
        } catch {
            throw ServiceError(error)
        }
    }

    private func template(_ name: String, version: String?, for key: String, _ store: BroadcastStore)
        async throws(ServiceError) -> (TemplateVersion, BroadcastContent)
    {
        let templates = TemplateStore(store: store.store)
        guard let entry = try await templates.find(name, version: version, for: key) else {
            let wanted = name + (version.map { " with the version \($0)" } ?? "")
            throw ServiceError("the key \(key) has no template \(wanted); see baton template list", .notFound)
        }
        var content = BroadcastContent(template: try await templates.content(of: entry))
        guard content.template.subject?.isEmpty == false else {
            throw ServiceError("the template \(name) has no subject; save it again with --subject")
        }
        if let layout = content.template.layout {
            content.layout = try await templates.content(of: layout, version: nil, for: key)
        }
        if let tag = ([content.template, content.layout].lazy.compactMap { $0.flatMap(BulkMail.foreignMergeTag) }).first
        {
            throw ServiceError(
                "the template \(name) contains \(tag), which a broadcast does not fill in; write {{NAME}} or {{unsubscribe_url}}"
            )
        }
        return (entry.version, content)
    }

    /// The sender of the list's last broadcast, or else the API key's only permitted address.
    private func defaultSender(of list: ListID, at now: WallTime, _ store: BroadcastStore) async throws(ServiceError)
        -> String
    {
        var last: String?
        try await store.forEach(of: list.key, at: now) { broadcast in
            if broadcast.definition.list.name == list.name { last = broadcast.definition.from }
            return last == nil
        }
        if let last { return last }
        let senders = await services.recordValues(SendingKey.self).first { $0.name == list.key }?.senders ?? []
        guard senders.count == 1, senders[0].contains(bytes: "@"), !senders[0].contains(bytes: "*") else {
            throw ServiceError(
                "from: the first broadcast to a list needs a sender, such as --from 'News <news@example.com>'")
        }
        return senders[0]
    }

    private static func sendTime(_ text: String?, now: WallTime) throws(ServiceError) -> String? {
        guard let text else { return nil }
        guard let time = WallTime(rfc3339: text) else {
            throw ServiceError(
                "sendAt: expected a time with its zone, such as 2027-01-15T08:00:00Z, got \(text.prefix(100))")
        }
        guard time >= now + .minutes(-5) else { throw ServiceError("the start time \(time.rfc3339) is in the past") }
        guard time <= now + Broadcast.maximumScheduleDelay else {
            throw ServiceError(
                "the start time \(time.rfc3339) is more than \(Broadcast.maximumScheduleDelay.shortDescription) away")
        }
        return time.rfc3339
    }
}
