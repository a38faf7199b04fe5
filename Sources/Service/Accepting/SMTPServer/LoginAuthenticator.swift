internal import Authentication
internal import Configuration
internal import EventLoop
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission

/// Authenticates users and penalizes password guessing. Confined to the loop; passwords are checked on another thread, so a
/// flood of guesses delays only logins.
final class LoginAuthenticator {
    /// How many password checks may be pending. Further logins get a temporary failure.
    private static let maximumPendingChecks = 100
    private static let banDuration = Duration.hours(1)

    enum Verdict {
        case accepted(Login)
        /// An unknown user or a wrong password; the client does not learn which.
        case invalidCredentials
        case busy
    }

    /// The SASL mechanisms, as the EHLO reply lists them.
    static func mechanisms(of listener: Configuration.Listener) -> [String] {
        SASLServerExchange.Mechanism.allCases.filter { listener.channelBinding || $0 != .scramSHA256Plus }.map(
            \.rawValue)
    }

    private let node: any NodeGateway
    private let worker: WorkThread
    private var fileUsers: [String: User] = [:]
    /// The logins of the users in the users file. Each is created on first use, because the file can have 100,000 users.
    private var fileLogins: [String: [Login]] = [:]
    private(set) var reloadCount = 0
    /// The stored users' logins by user name, each list with the current secret first.
    private var storedUserLogins: [String: [Login]] = [:]
    private var keyLoginsByName: [String: [Login]] = [:]
    private var keyLoginsByHash: [String: Login] = [:]
    /// By the hash of their secret.
    private var namesOfKeysWithoutSMTP: [String: String] = [:]
    private(set) var hasHourlyLimits = false
    private let decoySecret: [UInt8]
    private var decoyGenerator: DecoyPasswordGenerator
    private var verifiedPasswords = VerifiedPasswordCache(key: randomBytes(32))
    private var failures = FailedLoginThrottle()
    /// The running checks by name and password, each with the further logins that wait for its result.
    private var pendingChecks: [[String]: [CheckedContinuation<StoredPassword?, Never>]] = [:]

    /// - Parameter decoySecret: Derives the decoy passwords of unknown users; the same on every node.
    init(decoySecret: [UInt8], node: any NodeGateway, worker: WorkThread) {
        self.node = node
        self.worker = worker
        self.decoySecret = decoySecret
        decoyGenerator = DecoyPasswordGenerator(secret: decoySecret)
    }

    func reload(_ fileUsers: [String: User], users: [Login], keys: [Login], keysWithoutSMTP: [SendingKey] = []) {
        namesOfKeysWithoutSMTP = Dictionary(keysWithoutSMTP.map { ($0.hash, $0.name) }) { first, _ in first }
        (self.fileUsers, fileLogins, reloadCount) = (fileUsers, [:], reloadCount + 1)
        (storedUserLogins, self.keyLoginsByName) = (
            Dictionary(grouping: users, by: \.name), Dictionary(grouping: keys, by: \.name)
        )
        keyLoginsByHash = Dictionary(keys.map { ($0.secretHash, $0) }) { first, _ in first }
        let all = fileUsers.values + users.map(\.user)
        hasHourlyLimits = all.contains { !$0.limits.isEmpty }
        decoyGenerator = DecoyPasswordGenerator(
            secret: decoySecret, iterations: LoginAuthenticator.mostCommonIterationCount(of: all))
        verifiedPasswords.removeAll()
    }

    /// The logins with this name. A stored user overrides a user in the users file, and both override an API key.
    func logins(named name: String) -> [Login] {
        if let known = storedUserLogins[name] ?? fileLogins[name] { return known }
        fileLogins[name] = fileUsers[name].map { [Login($0)] }
        return fileLogins[name] ?? keyLoginsByName[name] ?? []
    }

    /// The login with its current settings; nil if its user, key or secret has been removed.
    func refreshed(_ login: Login) -> Login? {
        if let key = keyLoginsByHash[login.secretHash] { return key }
        if let stored = storedUserLogins[login.name] { return stored.first { $0.secretHash == login.secretHash } }
        return login.credential == nil && fileUsers[login.name] != nil ? logins(named: login.name).first : nil
    }

    /// The current form of a login; nil if it was removed, has expired, or may not be used from this host.
    func validated(_ login: Login, from host: String) -> Login? {
        guard let current = refreshed(login) else { return nil }
        return current.credential?.denialReason(of: host, at: Clock.wall()) == nil ? current : nil
    }

    func keyLogin(secret: String) -> Login? {
        keyLoginsByHash.isEmpty ? nil : keyLoginsByHash[SendingKey.hash(Array(secret.utf8))]
    }

    func nameOfKeyWithoutSMTP(secret: String) -> String? {
        namesOfKeysWithoutSMTP.isEmpty ? nil : namesOfKeysWithoutSMTP[SendingKey.hash(Array(secret.utf8))]
    }

    /// The most common iteration count among the users. Decoy passwords use it, so that unknown users look like real ones.
    private static func mostCommonIterationCount(of users: [User]) -> Int {
        let counts = Dictionary(users.map { ($0.password.iterations, 1) }, uniquingKeysWith: +)
        return counts.max { ($0.value, $0.key) < ($1.value, $1.key) }?.key ?? StoredPassword.defaultIterations
    }

    private func storedPassword(_ name: String) -> StoredPassword {
        logins(named: name).first?.user.password ?? decoyGenerator.password(of: name)
    }

    // MARK: Passwords

    /// Nil for a mechanism that cannot be used on this connection.
    func makeSASLExchange(_ mechanism: String, on connection: Connection, offersBinding: Bool) async throws
        -> SASLServerExchange?
    {
        guard let mechanism = SASLServerExchange.Mechanism(rawValue: mechanism) else { return nil }
        // Give GNU SASL the channel binding data only if the listener offers binding, or it rejects capable clients as downgraded.
        let binding = offersBinding ? try await connection.channelBinding() : nil
        if mechanism == .scramSHA256Plus, binding == nil { return nil }
        return SASLServerExchange(
            mechanism, binding: binding, passwords: { [unowned self] in storedPassword($0) },
            candidatePasswords: { [unowned self] in logins(named: $0).map(\.user.password) })
    }

    func check(_ password: String, of name: String) async -> Verdict {
        // Providers prescribe different user names for a key, such as `apikey`, so any name is accepted.
        if let key = keyLogin(secret: password) { return .accepted(key) }
        let (stored, candidates) = (storedPassword(name), logins(named: name))
        if let login = candidates.first(where: {
            verifiedPasswords.contains(password, of: $0.secretHash, stored: $0.user.password)
        }) {
            return .accepted(login)
        }
        let attempt = [name, password]
        let match: StoredPassword?
        if pendingChecks[attempt] != nil {
            // A pool opens all its connections at once, and one check serves them all.
            match = await withCheckedContinuation { pendingChecks[attempt]?.append($0) }
        } else {
            guard pendingChecks.count < LoginAuthenticator.maximumPendingChecks else { return .busy }
            pendingChecks[attempt] = []
            match = await worker.run { stored.match(password, among: candidates.map(\.user.password)) }
            for waiter in pendingChecks.removeValue(forKey: attempt) ?? [] { waiter.resume(returning: match) }
        }
        // The user's password may have changed while it was being checked.
        guard let login = login(name, with: match) else { return .invalidCredentials }
        verifiedPasswords.add(password, of: login.secretHash, stored: login.user.password)
        return .accepted(login)
    }

    func login(_ name: String, with password: StoredPassword?) -> Login? {
        logins(named: name).first { $0.user.password == password }
    }

    // MARK: Guesses

    func banReply(for client: IPAddress) -> Reply? {
        guard let ban = node.ban(of: client.rateLimitKey) else { return nil }
        let left = ban.until - Clock.wall()
        return Reply(421, 4, 7, 0, "Too many failed logins from \(ban.address): try again in \(left.shortDescription)")
    }

    /// - Parameters:
    ///   - client: Nil for a balancer, which stands for many clients and is delayed but never banned.
    ///   - password: Nil with SCRAM, in which the client does not send its password.
    /// - Returns: How long to delay the reply to this failed login.
    func recordFailure(_ name: String, password: String?, from client: IPAddress?) -> Duration {
        guard let address = client?.rateLimitKey else { return .seconds(1) }
        let (delay, isBanned) = failures.recordFailure(
            from: address, guess: [name, password].hashValue, at: Clock.instant())
        if isBanned { ban(address, lastName: name) }
        return delay
    }

    /// Whether SCRAM has failed too often for this name at this address.
    func isLocked(_ name: String, at client: IPAddress?) -> Bool {
        client.map { failures.hasReachedGuessLimit([name, nil].hashValue, from: $0.rateLimitKey, at: Clock.instant()) }
            ?? false
    }

    private func ban(_ address: String, lastName: String) {
        let now = Clock.wall()
        let reason =
            "\(FailedLoginThrottle.maximumGuesses) wrong passwords within \(FailedLoginThrottle.window.shortDescription), the last for \(lastName)"
        node.add(Ban(address: address, reason: reason, at: now, until: now + LoginAuthenticator.banDuration))
    }

    /// At MAIL: rejects a sender that is not the user's own, or a user whose quota is used up.
    func senderRefusal(for sender: Address?, from user: User) -> Reply? {
        let name = user.name
        if let sender, !PermittedSenders(user.senders).contains(sender) {
            return Reply(
                553, 5, 7, 1, "The user \(name.printableASCII) may not send as \(sender.description.printableASCII)")
        }
        return Quota(user: name, user.limits)?.check(on: node)
    }
}

extension Reply {
    /// The login was removed, or has expired, during the session.
    static let userRemoved = Reply(530, 5, 7, 0, "Your login is no longer valid; authenticate again")
}
