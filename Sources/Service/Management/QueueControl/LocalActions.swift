internal import EventLoop
internal import Node
internal import NodeServices
internal import Primitives

/// One node's part of an action: it walks over the selection, and gives commands for the messages that it owns.
extension QueueService {
    /// The number of commands that run concurrently. Each waits for the disk, and concurrent commands share one sync.
    private static let maximumConcurrentCommands = 64
    /// After this time a request starts no further page, so that it is answered within `PeerTimeout.command`.
    private static let timePerRequest = Duration.seconds(12)
    /// How long a cancelled message can be restored.
    private static let cancellationUndoPeriod = Duration.hours(24)

    func performLocally(_ asked: QueueActionRequest, _ verb: Command.Verb) async throws(ServiceError)
        -> QueueActionAnswer
    {
        let whole = try await walk(for: asked, verb)
        var walk = whole
        walk.filter.afterInJournal = try asked.reachedMessages()
        let deadline = Clock.instant() + Self.timePerRequest
        var answer = QueueActionAnswer(asked, matched: 0)
        repeat {
            let page = await walk.nextPage(withGroups: answer.dryRun)
            answer.add(await performOnPage(page, walk.filter, asked, verb))
        } while walk.continues(before: deadline)
        answer.matched += walk.remaining
        answer.remaining = walk.remaining
        answer.next = Dictionary(
            uniqueKeysWithValues: walk.filter.afterInJournal.map { ($0.description, $1.description) })
        // A dry run that is continued must count sent mail only once.
        if asked.coversSentMail, answer.dryRun ? asked.after == nil : answer.remaining == 0 {
            await performOnSentMail(whole, asked, verb, until: deadline, into: &answer)
        }
        return answer
    }

    private func walk(for asked: QueueActionRequest, _ verb: Command.Verb) async throws(ServiceError) -> QueueWalk {
        var walk = try await QueueWalk(asked.filter ?? .init(), ids: asked.ids ?? [], services)
        let isBulk = walk.filter.ids.isEmpty
        // Releasing everything after an outage must not send mail early that its sender scheduled.
        let keepsSendTimes = (verb == .retry || verb == .release) && isBulk && walk.filter.state == nil
        if keepsSendTimes, verb == .release, case .named = asked.releaseScope(filter: walk.filter) {
            // A rule holds scheduled mail only at its send time, but a release from that rule covers it now.
            walk.scheduledMailScope = asked.releaseScope(filter: walk.filter)
        } else {
            walk.filter.withoutScheduled = keepsSendTimes
        }
        (walk.filter.unfinishedOnly, walk.filter.includesDeferredKeptMail) = (isBulk, verb == .cancel)
        // Mail that was released from a rule is no longer the rule's, even if it is still queued.
        if verb != .release, let subjects = asked.rules {
            walk.filter.excludeMail(releasedFrom: subjects, await services.state.status().rules)
            // After the rules have ended, new mail can be held for other reasons.
            if verb == .cancel, walk.filter.state == .held { walk.filter.heldBy = subjects }
        }
        return walk
    }

    private func performOnPage(
        _ page: QueueWalk.Page, _ filter: QueueFilter, _ asked: QueueActionRequest, _ verb: Command.Verb
    ) async -> QueueActionAnswer {
        let counted = page.counted
        var answer = QueueActionAnswer(asked, matched: counted.count)
        answer.unchecked.addCount(page.unchecked)
        answer.groups = page.groups
        answer.samples = counted.prefix(3).map { message in
            var sample = MessageAnswer(message, at: page.context.time, owner: page.owners.owner(of: message))
            sample.matchedRecipients = message.matchingRecipientIndices?.map { message.recipients[$0].address }
            return sample
        }
        let scope = asked.releaseScope(filter: filter)
        if verb == .release { answer.stops = counted.reduce(into: StopReport()) { $0.add($1, releasedBy: scope) } }
        guard !answer.dryRun else { return answer }
        for (message, outcome) in await performOnOwned(page, verb, asked, scope) {
            // Whoever selects kept mail asks only for the discard, which is not too late.
            let isDiscard = verb == .cancel && filter.state == .unconfirmed && outcome == .sent
            answer.recordOutcome((isDiscard ? .done : outcome).rawValue, message.id.description)
            if isDiscard { answer.notResent.addCount(1) }
        }
        return answer
    }

    /// The outcome is `tryAgain` for the messages that have no owner.
    func performOnOwned(
        _ page: QueueWalk.Page, _ verb: Command.Verb, _ asked: QueueActionRequest, _ scope: ReleaseScope
    )
        async -> [(MessageStatus, CommandAnswer)]
    {
        let counted = page.counted
        let ownerless = counted.filter { page.owners.owner(of: $0) == nil }
        let mine = counted.filter { page.owners.owner(of: $0) != nil }
        return ownerless.map { ($0, .tryAgain) } + zip(mine, await perform(verb, mine, asked, scope))
    }

    /// Runs `maximumConcurrentCommands` commands at a time. The results are in the order of the messages.
    private func perform(
        _ verb: Command.Verb, _ messages: [MessageStatus], _ asked: QueueActionRequest, _ scope: ReleaseScope
    ) async -> [CommandAnswer] {
        let commands = messages.map { message in
            var command = Command(
                verb, message.id, by: asked.by ?? "admin", reason: asked.reason ?? "", upstream: asked.upstream ?? "")
            if verb == .cancel, asked.now != true { command.restorableFor = Self.cancellationUndoPeriod }
            if verb == .release {
                command.scope = scope
                command.keepsSendTime = (asked.ids ?? []).isEmpty && asked.filter?.state == nil
            }
            if verb == .hold { command.replacedHolds = asked.rules.map(ReleaseScope.rules) }
            if asked.discardsKeptMail == true { command.discardsKeptCopies = true }
            command.recipients = Set(message.selectedRecipients)
            return command
        }
        return await withTaskGroup(of: (Int, CommandAnswer).self) { group in
            var answers = [CommandAnswer](repeating: .tryAgain, count: commands.count)
            var next = 0
            func begin() {
                guard next < commands.count else { return }
                let index = next
                next += 1
                group.addTask { (index, await services.queue.perform(commands[index])) }
            }
            for _ in 0..<Self.maximumConcurrentCommands { begin() }
            for await (index, answer) in group {
                answers[index] = answer
                begin()
            }
            return answers
        }
    }
}

extension QueueActionRequest {
    /// The last message of each journal that the previous request has reached.
    func reachedMessages() throws(ServiceError) -> [JournalID: ULID] {
        var reached: [JournalID: ULID] = [:]
        for (journal, message) in after ?? [:] {
            reached[JournalID(try Parse.id(journal, "after"))] = try Parse.id(message, "after")
        }
        return reached
    }
}
