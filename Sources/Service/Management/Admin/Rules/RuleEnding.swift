internal import Campaigns
internal import Cluster
internal import Node
internal import NodeServices
internal import Primitives
internal import QueueControl

/// Ends hold rules together with an action on their mail.
extension AdminAPI {
    /// Releases or cancels the mail of the rules, and then removes them. If some mail cannot be reached, the rules stay, so that
    /// `status` still shows them and the action can be repeated.
    func end(
        _ rules: [MailRule], by verb: Command.Verb, as change: AuditedChange, isDryRun: Bool,
        _ request: RoutedRequest
    ) async throws(ServiceError) -> (answer: QueueActionAnswer, hasEnded: Bool) {
        var action = QueueActionRequest(verb: verb.rawValue)
        (action.rules, action.dryRun) = (rules.map(\.subject), isDryRun)
        // A cancellation also covers deferred mail, which a rule holds only at its next try.
        var answer = try await performOnMail(action, state: verb == .release ? .held : nil, request)
        guard !isDryRun, await isComplete(answer) else { return (answer, false) }
        let removals = rules.map { RecordWrite(key: $0.key, value: nil) }
        try await auditAndRequireMajority(services.records.write(removals), as: change, request)
        // Nodes keep holding mail until they see the removal, so wait and repeat. Sleep fails only on cancellation.
        try? await Task.sleep(for: .seconds(1))
        answer.add(late: try await performOnMail(action, state: .held, request))
        return (answer, true)
    }

    /// Gives the mail of a rule a stop of its own, so that it stays stopped without the rule. Returns a sentence for each kind.
    func leaveHold(of rule: MailRule, _ request: RoutedRequest) async throws(ServiceError) -> [String] {
        var action = QueueActionRequest(verb: Command.Verb.hold.rawValue)
        action.rules = [rule.subject]
        action.reason = "left by the rule on mail \(rule.subject.descriptionPhrase)"
        guard case .sender(let scope) = rule.subject else {
            // Mail that this does not reach keeps the rule's hold.
            return try await performOnMail(action, state: .held, request).heldMailSentences
        }
        let broadcasts = try await campaignService(request).pauseBroadcasts(in: [scope])
        // A provider's late report would otherwise resend what the hold has stopped.
        action.discardsKeptMail = true
        let held = try await performOnMail(action, state: nil, request)
        guard await isComplete(held) else {
            throw ServiceError(
                "some of its mail could not be held, so the hold remains; repeat the action", .unavailable)
        }
        return held.heldMailSentences + broadcasts.map { "the broadcast \($0) is paused" }
    }

    /// Whether the action has reached every message. A dead node's journals are taken over, so only live nodes must respond.
    func isComplete(_ answer: QueueActionAnswer) async -> Bool {
        let isUnanswered = await services.otherNodes().contains { $0.status.isAlive && answer.silent.contains($0.name) }
        return !isUnanswered && answer.remaining == 0
            && answer.outcomes["tryAgain"] ?? answer.outcomes["undecided"] == nil
    }

    private func performOnMail(_ action: QueueActionRequest, state: MessageStatus.State?, _ request: RoutedRequest)
        async throws(ServiceError) -> QueueActionAnswer
    {
        let caller = caller(request)
        let auditor = Caller(
            name: caller.name, reason: caller.reason, clientAddress: caller.clientAddress, auditAction: "queue")
        let subjects = action.rules ?? []
        var all = QueueActionAnswer(action, matched: 0)
        for subject in subjects where !subjects.contains(where: { $0 != subject && $0.covers(subject) }) {
            var part = action
            part.filter = MailFilter(subject)
            part.filter?.state = state?.rawValue
            part.reason = action.reason ?? caller.reason
            all.add(try await QueueService(services, reach: .cluster).performAction(part, for: auditor))
        }
        (all.affected, all.next) = (nil, nil)
        return all
    }
}

extension MailRule.Subject {
    fileprivate func covers(_ other: MailRule.Subject) -> Bool {
        if case (.sender(let wider), .sender(let narrower)) = (self, other) { wider.contains(narrower) } else { false }
    }
}

extension MailFilter {
    /// Selects the mail that a rule with this subject covers.
    fileprivate init(_ subject: MailRule.Subject) {
        self.init()
        switch subject {
        case .user(let name): user = name
        case .from(let address): from = address
        case .toDomain(let domain): to = "@" + domain
        case .userToProvider(let name, let place): (user, provider) = (name, place)
        case .clientToProvider(let address, let place): (client, provider) = (address, place)
        case .sender(let scope): (sender, user, client) = (scope, scope.user, scope.client)
        }
    }
}

extension QueueActionAnswer {
    fileprivate var heldMailSentences: [String] {
        matched == 0 ? [] : ["its queued mail stays held: baton queue list --state held"]
    }

    /// Adds a second pass over the same mail. What stays stopped was counted in the first.
    fileprivate mutating func add(late: QueueActionAnswer) {
        var news = late
        news.matched -= news.outcomes.removeValue(forKey: CommandAnswer.stopped.rawValue) ?? 0
        news.messages.removeAll { $0.outcome == CommandAnswer.stopped.rawValue }
        news.stops = nil
        add(news)
    }
}
