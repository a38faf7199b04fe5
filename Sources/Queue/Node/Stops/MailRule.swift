package import Cluster
package import Primitives
internal import SMTP

/// Administrative rules for future mail: a cluster record `rule/…`.
package struct MailRule: Hashable, Sendable {
    /// The mail that a rule applies to. Addresses and domains are in lower case.
    package enum Subject: Hashable, Codable, Sendable {
        case user(String)
        /// The sender: `ann@example.net`, `@example.net` for a whole domain, `<>` for bounces.
        case from(String)
        case toDomain(String)
        /// An authenticated user's mail to one mailbox provider, or to a domain without a known provider.
        case userToProvider(String, provider: String)
        /// Like `userToProvider`, for an unauthenticated client's IP address.
        case clientToProvider(String, provider: String)
        /// Mail that is held for its sender's reputation, including queued mail.
        case sender(SenderScope)
    }

    package enum Action: Hashable, Sendable {
        /// Reject the mail at MAIL, or at RCPT if the subject is a destination.
        case reject
        /// Accept the mail, but hold it before its first try. A rule for a destination also holds mail before a retry.
        case hold
        /// Use this upstream instead of the route, at each try.
        case redirect(upstream: String)
    }

    package static let prefix = "rule/"
    /// The most rules in the cluster. The limit keeps the list short enough for an operator to read.
    package static let maximumCount = 1000

    package var subject: Subject
    package var action: Action
    package var by: String
    /// Whether Baton set it by itself. `by` does not tell, because an operator's account may be named `baton` too.
    package private(set) var isAutomatic = false
    package var reason: String
    package var at: WallTime
    /// When the rule expires; nil if it never does.
    package var until: WallTime?

    package init(
        _ subject: Subject, _ action: Action, by: String, reason: String, at: WallTime, until: WallTime? = nil
    ) {
        self.subject = subject
        self.action = action
        self.by = by
        self.reason = reason
        self.at = at
        self.until = until
    }

    init(automaticHoldOn subject: Subject, reason: String, at: WallTime) {
        self.init(subject, .hold, by: Node.systemActorName, reason: reason, at: at)
        isAutomatic = true
    }

    /// The record's key. A subject can have one suspension, and a destination also one redirection.
    package var key: String {
        if case .redirect = action { return MailRule.redirectionKeyPrefix + subject.key }
        return MailRule.suspensionKeyPrefix + subject.key
    }

    private static let suspensionKeyPrefix = "rule/suspend/"
    private static let redirectionKeyPrefix = "rule/redirect/"

    package static func key(suspending subject: Subject) -> String { suspensionKeyPrefix + subject.key }
    package static func key(redirecting subject: Subject) -> String { redirectionKeyPrefix + subject.key }

    /// Nil for a record that this version does not understand.
    package init?(_ record: ClusterRecord) {
        guard let texts = RecordFields(record.value) else { return nil }
        let isRedirection = record.key.hasPrefix(bytes: MailRule.redirectionKeyPrefix)
        guard isRedirection || record.key.hasPrefix(bytes: MailRule.suspensionKeyPrefix) else { return nil }
        let prefix = isRedirection ? MailRule.redirectionKeyPrefix : MailRule.suspensionKeyPrefix
        guard
            let subject = texts.scope.map(Subject.sender)
                ?? record.key.removing(prefix: prefix).flatMap(Subject.init(key:))
        else { return nil }
        switch texts[.action] {
        case "reject" where !isRedirection: action = .reject
        case "hold" where !isRedirection: action = .hold
        case "redirect" where isRedirection && !texts[.upstream].isEmpty:
            action = .redirect(upstream: texts[.upstream])
        default: return nil
        }
        self.subject = subject
        by = texts[.by]
        // Releases up to 0.5.0 stored only the name.
        isAutomatic = Bool(texts[.automatic]) ?? (by == Node.systemActorName)
        reason = texts[.reason]
        at = texts.at
        until = record.expiry
    }

    package var write: RecordWrite {
        var texts = RecordFields()
        texts[.action] = action.keyword
        if case .redirect(let upstream) = action { texts[.upstream] = upstream }
        if case .sender(let scope) = subject { texts.set(scope) }
        texts[.by] = String(by.prefix(64))
        texts[.automatic] = String(isAutomatic)
        texts[.reason] = String(reason.prefix(400))
        texts.at = at
        return RecordWrite(key: key, value: texts.bytes, expiry: until)
    }

    package func isInForce(at now: WallTime) -> Bool { until.map { now < $0 } ?? true }

    /// The reply to a rejected client: temporary if the rule expires, otherwise permanent. It omits the reason, so that
    /// an attacker with a stolen account does not learn what was noticed.
    var refusal: Reply {
        let what = "Mail \(subject.descriptionPhrase) is suspended here"
        if let until {
            return Reply(450, 4, 7, 1, "\(what) until \(until.rfc3339); ask the administrator".printableASCII(400))
        }
        return Reply(550, 5, 7, 1, "\(what); ask the administrator".printableASCII(400))
    }
}

extension MailRule.Action {
    package var keyword: String {
        switch self {
        case .reject: "reject"
        case .hold: "hold"
        case .redirect: "redirect"
        }
    }
}

extension MailRule.Subject {
    init?(key: String) {
        let parts = key.split(bytes: "/", maxSplits: 1)
        guard parts.count == 2 else { return nil }
        let value = parts[1]
        switch parts[0] {
        case "user": self = .user(value)
        case "from": self = .from(value)
        case "to": self = .toDomain(value)
        case "userat", "clientat":
            let place = value.split(bytes: "/", maxSplits: 1)
            guard place.count == 2 else { return nil }
            self =
                parts[0] == "userat"
                ? .userToProvider(place[1], provider: place[0]) : .clientToProvider(place[1], provider: place[0])
        default: return nil
        }
    }

    var key: String {
        switch self {
        case .user(let name): "user/" + name
        case .from(let sender): "from/" + sender
        case .toDomain(let domain): "to/" + domain
        case .userToProvider(let name, let provider): "userat/\(provider)/\(name)"
        case .clientToProvider(let address, let provider): "clientat/\(provider)/\(address)"
        case .sender(let scope): "sender/" + scope.key
        }
    }

    /// The subjects that cover all mail of this user and sender.
    static func all(user: String, sender: Address?) -> [MailRule.Subject] {
        let senders = sender.map { [$0.description.lowercased(), "@" + $0.domainKey] } ?? ["<>"]
        return (user.isEmpty ? [] : [.user(user)]) + senders.map(MailRule.Subject.from)
    }

    /// The subject as a phrase, such as `of user shop`, `from ann@example.net` or `to example.org`.
    package var descriptionPhrase: String {
        switch self {
        case .user(let name): "of user \(name)"
        case .from(let sender): "from \(sender.removing(prefix: "@") ?? sender)"
        case .toDomain(let domain): "to \(domain)"
        case .userToProvider(let name, let provider): "of user \(name) to \(provider)"
        case .clientToProvider(let address, let provider): "from client \(address) to \(provider)"
        case .sender(let scope): scope.descriptionPhrase
        }
    }
}

struct MailRules: Sendable {
    private(set) var all: [String: MailRule] = [:]
    private var suspensions: [MailRule.Subject: MailRule] = [:]
    private var redirections: [MailRule.Subject: MailRule] = [:]
    private(set) var senders = SenderHolds()
    /// The earliest time at which a rule expires.
    private(set) var nextExpiry: WallTime?
    /// The `ClusterRecords.changeCount(ofKind:)` at which the rules were read.
    private(set) var recordChangeCount: UInt64 = 0

    init() {}

    init(_ rules: [MailRule], recordChangeCount: UInt64) {
        self.recordChangeCount = recordChangeCount
        for rule in rules {
            all[rule.key] = rule
            if case .redirect = rule.action {
                redirections[rule.subject] = rule
            } else if case .sender(let scope) = rule.subject {
                senders.add(rule, for: scope)
            } else {
                suspensions[rule.subject] = rule
            }
            if let until = rule.until { nextExpiry = nextExpiry.map { min($0, until) } ?? until }
        }
    }

    var isEmpty: Bool { all.isEmpty }

    func suspension(_ subject: MailRule.Subject, at now: WallTime) -> MailRule? {
        suspensions[subject].flatMap { $0.isInForce(at: now) ? $0 : nil }
    }

    /// The suspension that applies to this user or sender. A rejection takes precedence over a hold.
    func suspension(user: String, sender: Address?, at now: WallTime) -> MailRule? {
        guard !suspensions.isEmpty else { return nil }
        let all = MailRule.Subject.all(user: user, sender: sender).compactMap { suspension($0, at: now) }
        return all.first { $0.action == .reject } ?? all.first
    }

    func suspension(to recipient: Address, at now: WallTime) -> MailRule? {
        suspensions.isEmpty ? nil : suspension(.toDomain(recipient.domainKey), at: now)
    }

    /// The name of the upstream to use for this recipient instead of its route, if any.
    func redirection(to recipient: Address, at now: WallTime) -> String? {
        guard !redirections.isEmpty, let rule = redirections[.toDomain(recipient.domainKey)], rule.isInForce(at: now),
            case .redirect(let upstream) = rule.action
        else { return nil }
        return upstream
    }

    func suspensionReply(user: String, sender: Address?, at now: WallTime) -> Reply? {
        guard let rule = suspension(user: user, sender: sender, at: now), rule.action == .reject else { return nil }
        return rule.refusal
    }

    func suspensionReply(to recipient: Address, at now: WallTime) -> Reply? {
        guard let rule = suspension(to: recipient, at: now), rule.action == .reject else { return nil }
        return rule.refusal
    }
}
