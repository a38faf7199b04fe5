internal import Authentication
internal import Configuration
internal import NodeServices
internal import Platform
internal import Primitives
internal import Routing
internal import Submission

/// Secret rotation and updates of settings, shared by API keys and SMTP users.
extension Credential {
    private static var maximumOldSecrets: Int { 3 }

    mutating func apply(_ asked: CredentialRequest, at now: WallTime) throws(ServiceError) {
        senders = asked.senders ?? senders
        messagesPerHour = asked.messagesPerHour == 0 ? nil : asked.messagesPerHour ?? messagesPerHour
        recipientsPerHour = asked.recipientsPerHour == 0 ? nil : asked.recipientsPerHour ?? recipientsPerHour
        try CredentialService.validate(
            name: name, senders: senders, messages: messagesPerHour, recipients: recipientsPerHour)
        priority = asked.priority == "default" ? nil : asked.priority ?? priority
        if let priority, Route.Priority(rawValue: priority) == nil {
            throw ServiceError("priority: expected low, normal or high, got \(priority)")
        }
        var new = terms ?? CredentialOptions()
        if let networks = asked.networks {
            new.networks = networks == ["*"] ? nil : networks
            if let wrong = networks.isEmpty ? "none" : new.networks?.first(where: { AddressRange($0) == nil }) {
                throw ServiceError("networks: expected networks such as 10.0.0.0/8, or only * for any; got \(wrong)")
            }
        }
        if let text = asked.expires {
            new.expires = TimeText.futureTime(text, from: now)?.milliseconds
            guard new.expires != nil || text == "never" else {
                throw ServiceError("expires: expected never, \(TimeText.expectedFormats), in the future; got \(text)")
            }
        }
        if let word = asked.tracking {
            guard let tracked = CredentialAnswer.trackingOptionsByName[word] else {
                throw ServiceError("tracking: expected all, opens, clicks, none or default, got \(word)")
            }
            (new.trackOpens, new.trackClicks) = tracked
        }
        if let smtp = asked.smtp, self is SendingKey { new.smtp = smtp ? true : nil }
        if let word = asked.bounceMail, self is SendingKey {
            guard ["on", "off", "default"].contains(word) else {
                throw ServiceError("bounceMail: expected on, off or default, got \(word)")
            }
            new.bounceMail = word == "default" ? nil : word == "on"
        }
        terms = new == CredentialOptions() ? nil : new
    }

    /// Makes `secret` the current secret, if it is given. The old secrets expire after `asked.keep` at the latest.
    mutating func rotate(to secret: StoredSecret?, _ asked: CredentialRequest, at now: WallTime) throws(ServiceError) {
        let text = asked.keep ?? (secret == nil ? "0" : "7d")
        guard let keep = text == "0" ? .zero : Duration(text: text), keep <= .days(365) else {
            throw ServiceError("keep: expected 0, or a duration of up to 365d such as 24h; got \(text)")
        }
        guard secret != nil || keep == .zero else {
            throw ServiceError("finish ends the old secrets now, so it excludes keep; nothing was changed")
        }
        guard secret != nil || asked.key == nil && asked.password == nil else {
            throw ServiceError("finish sets no new secret, so it excludes key and password; nothing was changed")
        }
        var expiring = CredentialRequest(name)
        expiring.expires = asked.expires
        // Old secrets expire no later than the credential's current expiry, so that extending the credential does not revive them.
        let end = min((now + keep).milliseconds, terms?.expires ?? .max)
        try apply(expiring, at: now)
        var old = terms?.oldSecrets ?? []
        if let secret {
            guard !copiesPerSecret.contains(where: { $0.currentSecret.hash == secret.hash }) else {
                throw ServiceError("\(name) has had this secret already; choose a new one", .conflict)
            }
            guard expiry.map({ now < $0 }) ?? true else {
                throw ServiceError("\(name) has expired; add --expires with a later time, or never", .conflict)
            }
            old.insert(exchange(&currentSecret, with: secret), at: 0)
        }
        for index in old.indices { old[index].until = min(old[index].until ?? end, end) }
        guard old.dropFirst(Self.maximumOldSecrets).allSatisfy({ $0.until ?? 0 <= now.milliseconds }) else {
            throw ServiceError(
                "\(Self.maximumOldSecrets) old secrets are still valid; end them: baton \(Self.kind) rotate \(name.shellQuoted) --finish",
                .conflict)
        }
        terms = terms ?? CredentialOptions()
        terms?.oldSecrets = Array(old.prefix(Self.maximumOldSecrets))
    }
}

extension StoredPassword {
    /// Reuses the salt of `old`, because SCRAM announces one salt before the client reveals which password it has.
    init?(_ password: String, after old: String?) {
        let old = old.flatMap(StoredPassword.init(text:))
        self.init(password, salt: old?.salt ?? randomBytes(16), iterations: old?.iterations ?? Self.defaultIterations)
    }
}

extension CredentialService {
    func describe(_ credentials: [some Credential]) async -> [CredentialAnswer] {
        let uses = await SenderActivityLog(services).lastUses(
            of: credentials.flatMap(\.copiesPerSecret).map(\.currentSecret.hash))
        let now = await services.state.time()
        return credentials.map { CredentialAnswer($0, uses, at: now) }.sorted { $0.name < $1.name }
    }

    /// - Parameter isNew: Whether to warn about mail and data left by an earlier credential of the same name.
    func save(_ credential: some Credential, isNew: Bool = false) async throws(ServiceError) -> SavedCredential {
        var credential = credential
        let (terms, isUser) = (credential.terms, credential is StoredUser)
        (credential.by, credential.at) = (caller.name, await services.state.time().rfc3339)
        var warnings = isNew ? await inheritedDataWarnings(of: credential.name) : []
        try await activateRecords([credential.recordWrite], as: credential.name)
        let configuration = services.process.currentConfiguration
        if isUser || terms?.smtp == true, configuration.smtp.listeners.allSatisfy({ $0.authentication == .off }) {
            warnings.append(
                "no listener of this node offers AUTH; set authentication in smtp.listeners, then: baton reload")
        }
        if terms?.smtp == true, credential.currentSecret.password == nil {
            warnings.append("until it is rotated, this key can log in with PLAIN and LOGIN, but not with SCRAM")
        }
        if terms?.trackOpens == true || terms?.trackClicks == true, configuration.tracking.url == nil {
            warnings.append("nothing is tracked until the configuration has a tracking section")
        }
        var saved = SavedCredential(
            name: credential.name, warning: warnings.isEmpty ? nil : warnings.joined(separator: "; "))
        if terms?.oldSecrets != nil { saved.secrets = await describe([credential]).first?.secrets }
        return saved
    }
}
