internal import AdminTypes
internal import Campaigns
internal import Cluster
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
        if let id = scope.broadcast, let key = try? await campaignService(request).broadcast(id).key, key != scope.user
        {
            throw ServiceError("broadcast: it belongs to the key \(key); give that as the user")
        }
        let rule = MailRule(.sender(scope), .hold, by: caller.name, reason: caller.reason, at: status.time)
        try await auditAndRequireMajority(
            services.records.write([rule.write]), as: .init("mail \(scope.descriptionPhrase)"), request)
        var text = "queued and new mail \(scope.descriptionPhrase) is held"
        // Only warn about an unknown sender, because a removed sender may still have queued mail.
        if let name = scope.user, let warning = await unknownSenderWarning(name) {
            text += "; warning: \(warning). To undo the hold: baton reputation release \(scope.commandLineOptions)"
        }
        if let list = scope.list, list != list.lowercased() {
            text += "; warning: a List-Id is recorded in lower case, so this holds only a list with exactly this name"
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
        let rules = await services.state.status().rules
        var holds: [(scope: SenderScope, rule: MailRule)] = rules.compactMap { rule in
            if case .sender(let scope) = rule.subject, asked.contains(scope) { (scope, rule) } else { nil }
        }
        // Otherwise the hold may be one of `queue suspend --hold`.
        if holds.isEmpty, asked == asked.wholeSenderScope, let user = asked.user, verb == .release {
            holds = rules.filter { $0.subject == .user(user) && $0.action == .hold }.map { (asked, $0) }
        }
        guard !holds.isEmpty else {
            throw ServiceError(
                "no hold is for mail \(asked.descriptionPhrase); see baton rule list. To act on a part of a held sender's mail, use baton queue \(verb.rawValue)",
                .notFound)
        }
        let scopes = holds.contains { $0.scope == asked } ? [asked] : holds.map(\.scope)
        var answer = EndSenderHoldsAnswer(
            holds: holds.map {
                "mail \($0.descriptionPhrase) is held by \($1.by)\($1.reason.isEmpty ? "" : ": ")\($1.reason)"
            })
        var broadcasts = 0
        if verb == .cancel {
            let ids = try await campaignService(request).cancelBroadcasts(in: scopes, isDryRun: isDryRun)
            broadcasts = ids.count
            answer.holds += ids.map { "this includes the rest of the broadcast \($0)" }
            if scopes.contains(where: { $0.to != nil && $0.content == nil }) {
                answer.holds.append("after a loop, this also cancels unrelated mail to that recipient")
            }
        }
        let (result, hasEnded) = try await end(
            holds.map(\.rule), by: verb, as: .init("mail \(asked.descriptionPhrase)"), isDryRun: isDryRun, request)
        (answer.matched, answer.remaining, answer.stops) = (result.matched, result.remaining, result.stops)

        if isDryRun { (answer.samples, answer.groups) = (await describe(result.samples, request), result.groups) }
        guard hasEnded else {
            answer.text =
                isDryRun ? "nothing was changed" : "some messages remain, and so does the hold; repeat the action"
            return answer
        }
        answer.done = await isComplete(result)
        let count = result.matched - (result.stops?.stoppedMessages ?? 0)
        answer.text =
            "the hold has ended; messages \(verb == .cancel ? "cancelled" : "released"): \(count)"
            + (answer.done ? "" : "; some may still be held: baton queue list --state held")
        if let count = result.notResent { answer.text += "; sent messages that will not be resent: \(count)" }
        // A broadcast cancels its own messages, so `matched` may lack them.
        if broadcasts > 0 { answer.text += "; broadcasts cancelled, with all their remaining mail: \(broadcasts)" }
        return answer
    }

    /// A line for each message, with its subject.
    private func describe(_ samples: [MessageAnswer], _ request: RoutedRequest) async -> [String] {
        let queue = QueueService(services, reach: .cluster)
        var lines: [String] = []
        for sample in samples {
            let content = try? await queue.content(of: queue.message(sample.id))
            if content != nil { await auditContentAccess(of: [sample.id], as: "subject", request) }
            let subject = content.map(EncodedWordDecoder.subject) ?? "(cannot be read)"
            lines.append("\(sample.id)  \(sample.sender) to \(sample.matchedRecipients?.first ?? ""): \(subject)")
        }
        return lines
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
