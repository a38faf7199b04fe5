internal import QueueControl
internal import AdminTypes
internal import Cluster
internal import ClusterStatus
internal import Node
internal import NodeServices
internal import Primitives

/// The routes for rules on future mail: suspended senders, and held or redirected destinations. Every node has all rules.
extension AdminAPI {
    func rules() async -> RulesAnswer { RulesAnswer(rules: await services.state.status().rules.map(RuleAnswer.init)) }

    func setRule(_ request: RoutedRequest, _ body: RuleRequest) async throws(ServiceError) -> DoneAnswer {
        let status = await services.state.status()
        let subject = try AdminAPI.parseRuleSubject(body)
        var action: MailRule.Action
        switch (body.action, subject) {
        case ("reject", .userToProvider), ("reject", .clientToProvider):
            throw ServiceError("provider: mail to a single provider can be held, but not rejected")
        case ("reject", _): action = .reject
        case ("hold", _): action = .hold
        case ("redirect", .toDomain):
            guard let upstream = body.upstream, !upstream.isEmpty else {
                throw ServiceError("upstream: expected the name of an upstream")
            }
            let names = status.upstreams.map(\.name)
            guard names.contains(upstream) else {
                throw ServiceError(
                    "no upstream is named \(upstream); known: \(names.joined(separator: ", "))", .notFound)
            }
            action = .redirect(upstream: upstream)
        case ("redirect", _):
            throw ServiceError("redirect: only mail to a recipient domain (toDomain) can be redirected")
        default: throw ServiceError("action: expected reject, hold or redirect, got \(body.action)")
        }
        let until = try Parse.futureTime(body.until, from: status.time)
        let rule = MailRule(
            subject, action, by: request.callerName, reason: body.reason ?? "", at: status.time, until: until)
        guard rule.key.utf8.count <= ClusterRecords.maximumKeyBytes else { throw ServiceError("value: too long") }
        let old = status.rules.first { $0.key == rule.key }
        if EnsureMode.isRequested, let old,
            (old.action, old.reason, old.until) == (action, String(rule.reason.prefix(400)), until)
        {
            return DoneAnswer(text: AdminAPI.confirmationText(rule))
        }
        guard old != nil || status.rules.count < MailRule.maximumCount else {
            throw ServiceError("the limit of \(MailRule.maximumCount) rules is reached; remove one first", .conflict)
        }
        try EnsureMode.endIfDryRun()
        var change = AuditedChange(
            "\(body.auditSubject) \(body.action)", actionSuffix: body.action == "redirect" ? "redirect" : "suspend")
        if case .redirect(let upstream) = action { change.subject += " via \(upstream)" }
        if let until { change.subject += " until \(until.rfc3339)" }
        try await auditAndRequireMajority(services.records.write([rule.write]), as: change, request)
        return DoneAnswer(text: AdminAPI.confirmationText(rule))
    }

    /// Ends a hold rule, and releases the mail that nothing else stops.
    func releaseRule(_ request: RoutedRequest, _ body: RuleRequest) async throws(ServiceError) -> QueueActionAnswer {
        guard body.action == "hold" else { throw ServiceError("action: expected hold, got \(body.action)") }
        let (rule, isDryRun) = (try await existingRule(body), body.dryRun == true)
        try EnsureMode.endIfDryRun()
        var (answer, hasEnded) = try await end(
            [rule], by: .release, as: .init(body.auditSubject), isDryRun: isDryRun, request)

        let unfinished =
            isDryRun ? "nothing was changed" : "some messages remain, and so does the rule; repeat the action"
        answer.done = await isComplete(answer) && hasEnded
        answer.text = hasEnded ? AdminAPI.removalText(rule) : unfinished
        return answer
    }

    func removeRule(_ request: RoutedRequest, _ body: RuleRequest) async throws(ServiceError) -> DoneAnswer {
        let rule = try await existingRule(body)
        try EnsureMode.endIfDryRun()
        let left = rule.action == .hold ? try await leaveHold(of: rule, request) : []
        try await auditAndRequireMajority(
            services.records.write([RecordWrite(key: rule.key, value: nil)]),
            as: .init(body.auditSubject), request)
        let others = await services.state.status().rules
            .filter { $0.key != rule.key && $0.subject.sender != nil && $0.subject.sender == rule.subject.sender }
            .map { "mail \($0.subject.descriptionPhrase) is still \($0.action == .hold ? "held" : "rejected")" }
        return DoneAnswer(text: ([AdminAPI.removalText(rule)] + left + others).joined(separator: "; "))
    }

    /// The rule that the request names. A user or client without a suspension stands for the hold on all its mail.
    private func existingRule(_ body: RuleRequest) async throws(ServiceError) -> MailRule {
        let held = body.sender.map(MailRule.Subject.sender) ?? body.wholeClient
        let subject = if let held { held } else { try AdminAPI.parseRuleSubject(body) }
        let isRedirect = body.action == "redirect"
        var keys = [isRedirect ? MailRule.key(redirecting: subject) : MailRule.key(suspending: subject)]
        if case .user = subject, !isRedirect, let sender = subject.sender {
            keys.append(MailRule.key(suspending: .sender(sender)))
        }
        let rules = await services.state.status().rules
        if let rule = keys.lazy.compactMap({ key in rules.first { $0.key == key } }).first { return rule }
        let what = "mail \(subject.descriptionPhrase)"
        guard !rules.contains(where: { $0.subject.sender != nil && $0.subject.sender == subject.sender }) else {
            throw ServiceError(
                "no rule is for exactly the \(what), but its sender has others: baton rule list", .notFound)
        }
        throw ServiceError("\(what) is not \(isRedirect ? "redirected" : "suspended or held")", .notFound)
    }

    private static func removalText(_ rule: MailRule) -> String {
        let what = "mail \(rule.subject.descriptionPhrase)"
        switch rule.action {
        case .reject: return "\(what) is accepted again"
        case .hold: return "new \(what) is no longer held"
        case .redirect: return "\(what) follows its route again"
        }
    }

    private static func confirmationText(_ rule: MailRule) -> String {
        let what = "mail \(rule.subject.descriptionPhrase)"
        let end = rule.until.map { " until \($0.rfc3339)" } ?? ", until the rule is removed"
        switch rule.action {
        case .reject: return "\(what) is rejected from now on\(end) (\(rule.until == nil ? "550" : "450"))"
        case .hold: return "\(what) is held from now on\(end)"
        case .redirect(let upstream): return "\(what) is sent via \(upstream) from now on\(end)"
        }
    }

    /// Normalises the subject to the spelling that lookups use.
    private static func parseRuleSubject(_ body: RuleRequest) throws(ServiceError) -> MailRule.Subject {
        let value = body.value.lowercased()
        if let provider = body.provider?.lowercased() {
            guard !provider.isEmpty, !provider.contains(bytes: "/"), !body.value.isEmpty,
                let subject = MailRule.Subject(body.mail, body.value, at: provider)
            else { throw ServiceError("provider: valid only with a user or client") }
            return subject
        }
        switch body.mail {
        case "user":
            guard !body.value.isEmpty else { throw ServiceError("user: expected a name") }
            return .user(body.value)
        case "from":
            if value == "<>" { return .from(value) }
            let domain = value.removing(prefix: "@") ?? value
            if domain.contains(bytes: "@") {
                return .from(try Parse.mailbox(value, "from"))
            }
            return .from("@" + (try Parse.domain(domain, "from")))
        case "toDomain":
            return .toDomain(try Parse.domain(value.removing(prefix: "@") ?? value, "toDomain"))
        default: throw ServiceError("mail: expected user, from or toDomain, or client with provider, got \(body.mail)")
        }
    }
}

extension MailRule.Subject {
    /// The user or client whose mail, or a part of it, this selects.
    fileprivate var sender: SenderScope? {
        switch self {
        case .user(let name), .userToProvider(let name, _): SenderScope(user: name)
        case .clientToProvider(let address, _): SenderScope(user: "", client: address)
        case .sender(let scope): scope.wholeSenderScope
        case .from, .toDomain: nil
        }
    }
}

extension RuleRequest {
    fileprivate var wholeClient: MailRule.Subject? {
        mail == "client" && provider == nil ? SenderScope(user: "", client: value).map(MailRule.Subject.sender) : nil
    }

    fileprivate var auditSubject: String { "\(mail) \(value)" + (provider.map { " at \($0)" } ?? "") }
}
