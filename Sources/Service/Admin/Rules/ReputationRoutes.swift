internal import AdminTypes
internal import Campaigns
internal import Cluster
internal import MailAPI
internal import Node
internal import NodeServices
internal import Primitives
internal import QueueControl
internal import SMTP

/// Holds on a sender's queued and future mail (ops/docs/reference/reputation.md).
extension AdminAPI {
    func holdSender(_ request: RoutedRequest, _ body: SenderHoldRequest) async throws(ServiceError) -> DoneAnswer {
        let (scope, status, caller) = (try body.senderScope(), await services.state.status(), caller(request))
        guard status.rules.count < MailRule.maximumCount else {
            throw ServiceError("the limit of \(MailRule.maximumCount) rules is reached; remove one first", .conflict)
        }
        let rule = MailRule(.sender(scope), .hold, by: caller.name, reason: caller.reason, at: status.time)
        try await auditAndRequireMajority(
            services.records.write([rule.write]), as: .init("mail \(scope.descriptionPhrase)"), request)
        var text = "queued and new mail \(scope.descriptionPhrase) is held"
        // Only warn about an unknown sender, because a removed sender may still have queued mail.
        if let name = scope.user, let warning = await unknownSenderWarning(name) {
            text += "; warning: \(warning). To undo the hold: baton reputation release \(scope.commandLineOptions)"
        }
        return DoneAnswer(text: text)
    }

    /// Releases or cancels the mail of each hold within the request's scope, and ends these holds.
    func endSenderHolds(_ verb: Command.Verb, _ request: RoutedRequest, _ body: SenderHoldRequest)
        async throws(ServiceError)
        -> EndSenderHoldsAnswer
    {
        let asked = try body.senderScope()
        let isDryRun = body.dryRun == true
        let holds: [(scope: SenderScope, rule: MailRule)] = await services.state.status().rules.compactMap { rule in
            if case .sender(let scope) = rule.subject, asked.contains(scope) { (scope, rule) } else { nil }
        }
        guard !holds.isEmpty else {
            throw ServiceError("no hold is for mail \(asked.descriptionPhrase); see baton status", .notFound)
        }
        let scopes = holds.contains { $0.scope == asked } ? [asked] : holds.map(\.scope)
        var answer = EndSenderHoldsAnswer(
            holds: holds.map {
                "mail \($0.descriptionPhrase) is held by \($1.by)\($1.reason.isEmpty ? "" : ": ")\($1.reason)"
            })
        var isComplete = true
        var broadcasts = 0
        if verb == .cancel {
            let ids = try await campaignService(request).cancelBroadcasts(in: scopes, isDryRun: isDryRun)
            broadcasts = ids.count
            answer.holds += ids.map { "this includes the rest of the broadcast \($0)" }
            if scopes.contains(where: { $0.to != nil && $0.content == nil }) {
                answer.holds.append("after a loop, this also cancels unrelated mail to that recipient")
            }
            for scope in scopes where !isDryRun {
                let kept = try await QueueService(services, reach: .cluster).cancelUnconfirmedMail(
                    of: scope, for: caller(request))
                if kept.outcomes["done", default: 0] < kept.matched { isComplete = false }
            }
        }
        // Remove the hold rules only after acting on their mail, so that `status` still shows the problem after a failure. Cancel
        // deferred mail as well as held mail, because a rule holds a deferred message only at its next attempt.
        isComplete =
            try await performQueueAction(
                verb, on: scopes, onlyHeld: verb == .release, isDryRun: isDryRun, request, &answer) && isComplete
        guard isComplete, !isDryRun else {
            answer.text =
                isDryRun ? "nothing was changed" : "some messages remain, and so does the hold; repeat the action"
            return answer
        }
        let removals = holds.map { RecordWrite(key: $0.rule.key, value: nil) }
        try await auditAndRequireMajority(
            services.records.write(removals), as: .init("mail \(asked.descriptionPhrase)"),
            request)
        // Nodes keep holding mail until they see the removal, so wait and repeat. Sleep fails only on cancellation.
        try? await Task.sleep(for: .seconds(1))
        answer.done = try await performQueueAction(verb, on: scopes, onlyHeld: true, isDryRun: false, request, &answer)
        answer.text =
            "the hold has ended; messages \(verb == .cancel ? "cancelled" : "released"): \(answer.matched)"
            + (answer.done ? "" : "; some may still be held: baton queue list --state held")
        // A broadcast cancels its own messages, so `matched` may lack them.
        if broadcasts > 0 { answer.text += "; broadcasts cancelled, with all their remaining mail: \(broadcasts)" }
        return answer
    }

    /// Returns whether the action reached every message.
    private func performQueueAction(
        _ verb: Command.Verb, on scopes: [SenderScope], onlyHeld: Bool, isDryRun: Bool, _ request: RoutedRequest,
        _ answer: inout EndSenderHoldsAnswer
    ) async throws(ServiceError) -> Bool {
        let (queue, caller) = (QueueService(services, reach: .cluster), caller(request))
        var isComplete = true
        for scope in scopes {
            var (action, filter) = (QueueActionRequest(verb: verb.rawValue), QueueActionRequest.Filter())
            (filter.sender, filter.user, filter.client, filter.state) = (
                scope, scope.user, scope.client, onlyHeld ? "held" : nil
            )
            (action.filter, action.dryRun, action.reason) = (filter, isDryRun, caller.reason)
            let result = try await queue.performAction(
                action,
                for: Caller(
                    name: caller.name, reason: caller.reason, clientAddress: caller.clientAddress, auditAction: "queue")
            )
            answer.matched += result.matched
            answer.remaining += result.remaining
            // Only live nodes must respond, because a dead node's journals are taken over by others.
            let isUnanswered = await services.otherNodes().contains {
                $0.status.isAlive && result.silent.contains($0.name)
            }
            if isUnanswered || result.remaining > 0
                || result.outcomes["tryAgain"] ?? result.outcomes["undecided"] != nil
            {
                isComplete = false
            }
            for sample in result.samples where isDryRun && answer.samples.count < 6 {
                let content = try? await queue.content(of: queue.message(sample.id))
                if content != nil { await auditContentAccess(of: [sample.id], as: "subject", request) }
                let subject = content.map(EncodedWordDecoder.subject) ?? "(cannot be read)"
                answer.samples.append(
                    "\(sample.id)  \(sample.sender) to \(sample.matchedRecipients?.first ?? ""): \(subject)")
            }
        }
        return isComplete
    }
}

extension SenderHoldRequest {
    fileprivate func senderScope() throws(ServiceError) -> SenderScope {
        try RequestLimits.check(user, "user", atMost: RequestLimits.maximumNameBytes)
        try RequestLimits.check(list, "list", atMost: RequestLimits.maximumReasonBytes)
        try RequestLimits.check(tag, "tag", atMost: RequestLimits.maximumReasonBytes)
        if let to { _ = try Parse.mailbox(to, "to") }
        let id = try broadcast.map { text throws(ServiceError) in try Parse.id(text, "broadcast").description }
        guard user == nil || client == nil, to == nil || id == nil,
            var scope = SenderScope(user: user ?? "", client: client ?? "", to: to ?? "", broadcast: id ?? "")
        else {
            throw ServiceError("expected either user or client (an IP address), and at most one of to and broadcast")
        }
        scope.list = list
        scope.tag = tag
        if let tags = scope.tag?.split(bytes: ","), !(1...MailCategories.maximumCategories).contains(tags.count) {
            throw ServiceError("tag: expected 1 to \(MailCategories.maximumCategories) tags with commas between them")
        }
        if let text = content {
            guard let hash = UInt32(text, radix: 16), hash != 0 else {
                throw ServiceError(
                    "content: expected the hash that baton status shows for a loop, got \(text.prefix(100))")
            }
            scope.content = String(hash, radix: 16)
        }
        if let text = traffic {
            scope.traffic = SenderScope.Traffic(rawValue: text)
            if scope.traffic == nil {
                throw ServiceError("traffic: expected bulk or repeated, got \(text.prefix(100))")
            }
        }
        return scope
    }
}
