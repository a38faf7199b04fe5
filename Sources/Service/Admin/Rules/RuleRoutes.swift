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
        var change = AuditedChange(
            "\(body.auditSubject) \(body.action)", actionSuffix: body.action == "redirect" ? "redirect" : "suspend")
        if case .redirect(let upstream) = action { change.subject += " via \(upstream)" }
        if let until { change.subject += " until \(until.rfc3339)" }
        try await auditAndRequireMajority(services.records.write([rule.write]), as: change, request)
        return DoneAnswer(text: AdminAPI.confirmationText(rule))
    }

    func removeRule(_ request: RoutedRequest, _ body: RuleRequest) async throws(ServiceError) -> DoneAnswer {
        let subject = try AdminAPI.parseRuleSubject(body)
        let isRedirect = body.action == "redirect"
        let key = isRedirect ? MailRule.key(redirecting: subject) : MailRule.key(suspending: subject)
        let what = "mail \(subject.descriptionPhrase)"
        guard let rule = await services.state.status().rules.first(where: { $0.key == key }) else {
            throw ServiceError("\(what) is not \(isRedirect ? "redirected" : "suspended or held")", .notFound)
        }
        try await auditAndRequireMajority(
            services.records.write([RecordWrite(key: key, value: nil)]),
            as: .init(body.auditSubject), request)
        switch rule.action {
        case .reject: return DoneAnswer(text: "\(what) is accepted again")
        case .hold: return DoneAnswer(text: "new \(what) is no longer held")
        case .redirect: return DoneAnswer(text: "\(what) follows its route again")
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

extension RuleRequest {
    fileprivate var auditSubject: String { "\(mail) \(value)" + (provider.map { " at \($0)" } ?? "") }
}
