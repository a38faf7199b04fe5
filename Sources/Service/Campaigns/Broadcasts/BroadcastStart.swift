internal import Contacts
internal import EventLoop
internal import Journal
internal import MailAPI
internal import NodeServices
internal import Primitives
internal import Relay
internal import SendingAPI
internal import Submission

/// Checking, testing and starting a broadcast.
extension CampaignService {
    private static let maximumUnfinishedBroadcasts = 50
    private static let maximumTestRecipients = 10

    /// A request with its names resolved and its audience selected.
    private struct Draft {
        var definition: Broadcast.Definition
        let content: BroadcastContent
        let selection: Selection
        let sender: BulkSender
        let warnings, missing: [String]
    }

    func startBroadcast(_ asked: BroadcastRequest) async throws(ServiceError) -> BroadcastAnswer {
        let store = try await broadcastStore()
        // The broadcast's own tag counts towards the limits on labels. It has no id yet, but all ids are equally long.
        let tag = Broadcast.tagPrefix + ULID(high: 0, low: 0).description
        let draft = try await draft(asked, tag: tag, keepingIDs: asked.dryRun != true, store)
        let list = draft.definition.list
        guard let claim = await host.relay.claim("broadcast \(list.entryKey)") else {
            throw ServiceError(
                "another broadcast to \(list.name) is being started; see baton broadcast list", .conflict)
        }
        defer { host.relay.release(claim) }
        // Catch up, so that the duplicate check sees any broadcast that the previous holder of the claim started.
        try await services.waitForStore()
        if asked.dryRun != true { try await cancelUnstarted(to: list, store) }
        let overlaps = try await checkAgainstOthers(draft.definition, isRepeatAllowed: asked.again == true, store)
        if let expected = asked.expectedContacts, expected != draft.definition.contacts {
            throw ServiceError(
                "the audience now has \(draft.definition.contacts) contacts instead of \(expected), so nothing was sent; try again",
                .conflict)
        }
        let (id, now) = await host.relay.read { ($0.allotJournalID(at: $1), $1.wall) }
        let broadcast = Broadcast(id: id, definition: draft.definition, updated: now, now: now)
        var answer = broadcast.answer
        (answer.unsubscribed, answer.missing) = (draft.selection.unsubscribed, draft.missing)
        answer.unsubscribedElsewhere = draft.selection.unsubscribedElsewhere
        answer.warnings = draft.warnings + overlaps
        guard asked.dryRun != true else {
            answer.id = nil
            return answer
        }
        try await start(broadcast, draft, isRepeatAllowed: asked.again == true, store)
        let subject = "\(id): \(draft.definition.template) to \(list.subject)"
        await audit(.init(subject, count: draft.definition.contacts))
        return answer
    }

    /// Cancels the list's broadcasts whose node died while starting them, so that a retry is not rejected as a duplicate. The
    /// caller must hold the claim on the list.
    private func cancelUnstarted(to list: ListID, _ store: BroadcastStore) async throws(ServiceError) {
        guard await host.relay.isActive(version: 3) else { return }
        for broadcast in try await store.unfinished(at: services.state.time())
        where broadcast.definition.list == list && !broadcast.isStarted && !broadcast.isCancelled {
            try await confirm(store.cancel(broadcast.id), as: .init("cancelled \(broadcast.id), which never started"))
            try await services.waitForStore()
            if try await hasQueuedNothing(broadcast.id, store) { continue }
            throw ServiceError(
                "the broadcast \(broadcast.id) seemed abandoned and was cancelled just as it started; to reach the "
                    + "other contacts, add --rest-of \(broadcast.id)", .conflict)
        }
    }

    /// Whether a cancelled broadcast has queued no mail. If it has started, waits up to 5 s for its final count.
    private func hasQueuedNothing(_ id: JournalID, _ store: BroadcastStore) async throws(ServiceError) -> Bool {
        for _ in 0..<50 {
            guard let found = try await store.find(id, at: services.state.time()), found.isStarted else { return true }
            if found.isFinished { return found.progress.cursor.queued == 0 }
            guard (try? await Task.sleep(for: .milliseconds(100))) != nil else { break }
        }
        return false
    }

    /// Stores the broadcast, then opens its journal. No other code opens a broadcast's journal, so a broadcast has at most one
    /// journal, and a journal never exists without its stored broadcast.
    private func start(_ broadcast: Broadcast, _ draft: Draft, isRepeatAllowed: Bool, _ store: BroadcastStore)
        async throws(ServiceError)
    {
        var outcome = try await store.create(broadcast, draft.content, audience: draft.selection.ids)
        if outcome == .done {
            // Check again, because a paused node can lose its claim on the list. If two nodes have each stored a broadcast, at
            // least one of them sees the other's here.
            do throws(ServiceError) {
                try await services.waitForStore()
                try await checkAgainstOthers(
                    draft.definition, stored: broadcast.id, isRepeatAllowed: isRepeatAllowed, store)
            } catch {
                _ = try await store.cancel(broadcast.id)
                throw error
            }
            outcome = await host.relay.produce(.open(broadcast.id, CursorRecord(BroadcastCursor().encoded)))
        }
        guard outcome != .done else {
            // Set the flag while holding the claim, so that the next request does not cancel the broadcast as abandoned. If
            // this write fails, the journal's owner sets the flag.
            _ = try? await store.setStarted(broadcast.id)
            return host.wake()
        }
        // The journal may still open later, so cancel the broadcast. The cancellation replicates even without a majority now.
        _ = try await store.cancel(broadcast.id)
        let reason = if case .refused(let text) = outcome { text } else { "too few nodes responded" }
        throw ServiceError(
            "the broadcast could not be started, and is cancelled: \(reason); see baton status", .unavailable)
    }

    func testBroadcast(_ asked: BroadcastRequest) async throws(ServiceError) -> BroadcastTest {
        let addresses = try (asked.to ?? []).map { text throws(ServiceError) in try Parse.mailbox(text, "to") }
        guard (1...Self.maximumTestRecipients).contains(addresses.count) else {
            throw ServiceError("to: expected 1 to \(Self.maximumTestRecipients) addresses")
        }
        let store = try await broadcastStore()
        let draft = try await draft(asked, tag: nil, keepingIDs: false, store)
        let (list, lists) = (draft.definition.list, ListStore(store: store.store))
        var answer = BroadcastTest(messages: [], missing: draft.missing, warnings: draft.warnings)
        for address in addresses {
            guard try await lists.unsubscribed([address], from: list) == [nil] else {
                throw ServiceError(
                    "\(address) has unsubscribed from this list; see baton unsubscribes remove", .conflict)
            }
            let own = try await lists.contacts([list.id(of: address)], in: list).values.first ?? nil
            let contact = own ?? draft.selection.sample[0]
            do {
                let id = try await draft.sender.sendTest(to: .init(contact, as: address))
                answer.messages.append(.init(id: id.description, to: address, contact: contact.address))
            } catch {
                throw ServiceError("\(address): \(error.sentence)", ServiceError(error).kind)
            }
        }
        await audit(.init("\(draft.definition.template) for \(list.subject)", count: addresses.count))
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
        try await services.waitForStore()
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
        let sender = try await host.sender(of: content.mail(definition, tag: tag), key: list.key)
        var rest: RemainingAudience?
        if let id = asked.restOf {
            let earlier = try await find(id, store)
            guard earlier.definition.list == list else {
                throw ServiceError(
                    "the broadcast \(earlier.id) went to another list, \(earlier.definition.list.subject)")
            }
            (definition.restOf, rest) = (earlier.id.description, try await self.rest(of: earlier, store))
        }
        let selection = try await Selection(
            of: list, filter: definition.filter, rest: rest, survey: AudienceSurvey(content),
            otherLists: asked.excludeUnsubscribed == true ? .exclude : .count, keepingIDs: keepingIDs,
            at: now, store.store)
        guard let survey = selection.survey, !selection.sample.isEmpty else {
            let reason = selection.contacts == 0 ? "is empty" : "has no subscribed contact that matches"
            throw ServiceError("the list \(list.name) \(reason), so there is nobody to send to", .conflict)
        }
        definition.contacts = selection.matched
        do {
            let (warnings, missing) = try await survey.check(with: sender)
            return Draft(
                definition: definition, content: content, selection: selection, sender: sender,
                warnings: selection.warnings + (rest?.warnings ?? []) + warnings, missing: missing)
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
        if let tag = ([content.template, content.layout].lazy.compactMap { $0.flatMap(BulkMail.foreignTag) }).first {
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
        let senders = await services.stored(SendingKey.self).first { $0.name == list.key }?.senders ?? []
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
        guard time <= now + Broadcast.longestDelay else {
            throw ServiceError("the start time \(time.rfc3339) is more than \(Broadcast.longestDelay.short) away")
        }
        return time.rfc3339
    }

    /// Rejects a duplicate of a recent broadcast, so that a client that retries its request does not mail everyone twice.
    ///
    /// - Returns: Warnings about broadcasts that this one may be meant to correct.
    @discardableResult
    private func checkAgainstOthers(
        _ new: Broadcast.Definition, stored id: JournalID? = nil, isRepeatAllowed: Bool, _ store: BroadcastStore
    ) async throws(ServiceError) -> [String] {
        let now = await services.state.time()
        var others = try await store.unfinished(at: now).filter {
            $0.definition.list.key == new.list.key && $0.id != id
        }
        guard others.count < Self.maximumUnfinishedBroadcasts else {
            throw ServiceError(
                "a key can have at most \(Self.maximumUnfinishedBroadcasts) unfinished broadcasts; wait, or cancel one",
                .conflict)
        }
        guard !isRepeatAllowed else { return [] }
        let unfinished = Set(others.map(\.id))
        // While the clocks disagree, any of the latest broadcasts may have started a moment ago.
        let isTimeAgreed = Clock.agreedWall(grace: .zero) != nil
        try await store.forEach(at: now) { broadcast in
            if broadcast.id != id, !unfinished.contains(broadcast.id) { others.append(broadcast) }
            return now - broadcast.id.ulid.time < .days(1) || broadcast.id.description > new.restOf ?? "~"
                || !isTimeAgreed && others.count < 200
        }
        let start = new.sendAt.flatMap { WallTime(rfc3339: $0) } ?? (isTimeAgreed ? now : nil)
        // A real request first cancels broadcasts that never started. A dry run cannot, so it must not count them as
        // duplicates.
        let mayBeAbandoned = await host.relay.isActive(version: 3)
        var warnings: [String] = []
        for other in others where other.definition.list == new.list && (other.isStarted || id != nil || !mayBeAbandoned)
        {
            if let warning = try other.overlap(with: new, starting: start ?? other.start) { warnings.append(warning) }
        }
        return warnings
    }
}

extension Broadcast {
    /// Throws if a new broadcast to the same list would repeat this one, and returns a warning if it might.
    fileprivate func overlap(with new: Definition, starting newStart: WallTime) throws(ServiceError) -> String? {
        let (old, subject) = (definition, "the broadcast \(id) (\(state.rawValue))")
        if let earlier = new.restOf, earlier == old.restOf {
            throw ServiceError("\(subject) already has the rest of \(earlier); to repeat it, add --again", .conflict)
        }
        guard !isCancelled || progress.cursor.queued > 0 && new.restOf == nil else { return nil }
        let isPending = [.scheduled, .sending, .paused].contains(state)
        let isNear = max(newStart - start, start - newStart) < .hours(12) || state == .sending || state == .paused
        let hasAudience = old.filter.map { try? Filter($0) } == new.filter.map { try? Filter($0) }
        let remedy =
            isCancelled
            ? "to reach only the other contacts, add --rest-of \(id)"
            : "to replace it, run baton broadcast cancel \(id)"
        let content = "version \(old.templateVersion) of \(old.template)"
        if hasAudience, isNear, old.template == new.template, isPending || old.templateVersion == new.templateVersion {
            throw ServiceError(
                "\(subject) has the same audience and template (\(content)); "
                    + (isPending || isCancelled ? "\(remedy); " : "") + "to send both, add --again", .conflict)
        }
        let isSimilar = hasAudience && isNear || old.template == new.template && isPending
        return isSimilar && (isPending || isCancelled) ? "\(subject) has \(content) for the same list; \(remedy)" : nil
    }
}
