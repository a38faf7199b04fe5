internal import AdminTypes
internal import Cluster
internal import ClusterStatus
internal import HTTP
internal import Node
internal import NodeServices
internal import Primitives

/// The routes for rules on future mail: suspended senders, and held or redirected destinations. Every node has all rules.
extension AdminAPI {
    func rules() async -> RulesAnswer { RulesAnswer(rules: await services.state.status().rules.map(RuleAnswer.init)) }

    func setRule(_ request: HTTPRequest) async throws(ServiceError) -> DoneAnswer {
        let asked = try AdminAPI.rule(request)
        let status = await services.state.status()
        let subject = try AdminAPI.subject(asked)
        var action: MailRule.Action
        switch (asked.action, subject) {
        case ("reject", .userAt), ("reject", .clientAt):
            throw ServiceError("provider: mail to a single provider can be held, but not rejected")
        case ("reject", _): action = .reject
        case ("hold", _): action = .hold
        case ("redirect", .toDomain):
            guard let upstream = asked.upstream, !upstream.isEmpty else {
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
        default: throw ServiceError("action: expected reject, hold or redirect, got \(asked.action)")
        }
        let until = try Parse.end(asked.until, from: status.time)
        let rule = MailRule(
            subject, action, by: request.person(asked.by), reason: asked.reason ?? "", at: status.time, until: until)
        guard rule.key.utf8.count <= ClusterRecords.maximumKey else { throw ServiceError("value: too long") }
        let old = status.rules.first { $0.key == rule.key }
        if Ensure.isRequested, let old,
            (old.action, old.reason, old.until) == (action, String(rule.reason.prefix(400)), until)
        {
            return DoneAnswer(text: AdminAPI.words(rule))
        }
        guard old != nil || status.rules.count < MailRule.maximumCount else {
            throw ServiceError("the limit of \(MailRule.maximumCount) rules is reached; remove one first", .conflict)
        }
        var change = AuditedChange(
            "\(asked.auditSubject) \(asked.action)", verb: asked.action == "redirect" ? "redirect" : "suspend")
        if case .redirect(let upstream) = action { change.subject += " via \(upstream)" }
        if let until { change.subject += " until \(until.rfc3339)" }
        try await confirm(services.records.write([rule.write], by: rule.by), as: change, request)
        return DoneAnswer(text: AdminAPI.words(rule))
    }

    func removeRule(_ request: HTTPRequest) async throws(ServiceError) -> DoneAnswer {
        let asked = try AdminAPI.rule(request)
        let subject = try AdminAPI.subject(asked)
        let isRedirect = asked.action == "redirect"
        let key = isRedirect ? MailRule.key(redirecting: subject) : MailRule.key(suspending: subject)
        let what = "mail \(subject.words)"
        guard await services.state.status().rules.contains(where: { $0.key == key }) else {
            throw ServiceError("\(what) is not \(isRedirect ? "redirected" : "suspended or held")", .notFound)
        }
        try await confirm(
            services.records.write([RecordWrite(key: key, value: nil)], by: request.person(asked.by)),
            as: .init(asked.auditSubject), request)
        return DoneAnswer(text: isRedirect ? "\(what) follows its route again" : "\(what) is accepted again")
    }

    private static func words(_ rule: MailRule) -> String {
        let what = "mail \(rule.subject.words)"
        let end = rule.until.map { " until \($0.rfc3339)" } ?? ", until the rule is removed"
        switch rule.action {
        case .reject: return "\(what) is rejected from now on\(end) (\(rule.until == nil ? "550" : "450"))"
        case .hold: return "\(what) is held from now on\(end)"
        case .redirect(let upstream): return "\(what) is sent via \(upstream) from now on\(end)"
        }
    }

    private static func rule(_ request: HTTPRequest) throws(ServiceError) -> RuleRequest {
        let asked: RuleRequest = try request.json(
            like: #"{"mail": "user", "value": "shop", "action": "reject", "until": "7d"}"#)
        return asked
    }

    /// Normalises the subject to the spelling that lookups use.
    private static func subject(_ asked: RuleRequest) throws(ServiceError) -> MailRule.Subject {
        let value = asked.value.lowercased()
        if let provider = asked.provider?.lowercased() {
            guard !provider.isEmpty, !provider.contains(bytes: "/"), !asked.value.isEmpty,
                let subject = MailRule.Subject(asked.mail, asked.value, at: provider)
            else { throw ServiceError("provider: valid only with a user or client") }
            return subject
        }
        switch asked.mail {
        case "user":
            guard !asked.value.isEmpty else { throw ServiceError("user: expected a name") }
            return .user(asked.value)
        case "from":
            if value == "<>" { return .from(value) }
            let domain = value.removing(prefix: "@") ?? value
            if domain.contains(bytes: "@") {
                return .from(try Parse.mailbox(value, "from"))
            }
            return .from("@" + (try Parse.domain(domain, "from")))
        case "toDomain":
            return .toDomain(try Parse.domain(value.removing(prefix: "@") ?? value, "toDomain"))
        default: throw ServiceError("mail: expected user, from or toDomain, or client with provider, got \(asked.mail)")
        }
    }
}

extension RuleRequest {
    fileprivate var auditSubject: String { "\(mail) \(value)" + (provider.map { " at \($0)" } ?? "") }
}
