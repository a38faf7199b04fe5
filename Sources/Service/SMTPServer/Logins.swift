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
final class Logins {
    /// How many password checks may be pending. Further logins get a temporary failure.
    private static let maximumWaiting = 100
    private static let banTime = Duration.hours(1)

    enum Verdict {
        case welcome(User)
        /// An unknown user or a wrong password; the client does not learn which.
        case wrong
        case busy
    }

    /// The SASL mechanisms, as the EHLO reply lists them.
    static let mechanisms = ServerExchange.Mechanism.allCases.map(\.rawValue)

    private let node: any NodeGateway
    private let worker: WorkThread
    private(set) var users: [String: User] = [:]
    private(set) var hasLimits = false
    private let secret: [UInt8]
    private var decoy: Decoy
    private var proven = ProvenPasswords(key: randomBytes(32))
    private var failures = FailedLogins()
    private var waiting = 0

    /// - Parameter secret: Derives the decoy passwords of unknown users; the same on every node.
    init(secret: [UInt8], node: any NodeGateway, worker: WorkThread) {
        self.node = node
        self.worker = worker
        self.secret = secret
        decoy = Decoy(secret: secret)
    }

    func reload(_ users: [String: User]) {
        guard users != self.users else { return }
        self.users = users
        hasLimits = users.values.contains { !$0.limits.isEmpty }
        decoy = Decoy(secret: secret, iterations: Logins.usualIterations(of: users))
        proven.removeAll()
    }

    /// The most common iteration count among the users. Decoy passwords use it, so that unknown users look like real ones.
    private static func usualIterations(of users: [String: User]) -> Int {
        let counts = Dictionary(users.values.map { ($0.password.iterations, 1) }, uniquingKeysWith: +)
        return counts.max { ($0.value, $0.key) < ($1.value, $1.key) }?.key ?? StoredPassword.usualIterations
    }

    private func stored(_ name: String) -> StoredPassword { users[name]?.password ?? decoy.password(of: name) }

    // MARK: Passwords

    /// Nil for a mechanism that cannot be used on this connection.
    func exchange(_ mechanism: String, on connection: Connection) async throws -> ServerExchange? {
        guard let mechanism = ServerExchange.Mechanism(rawValue: mechanism) else { return nil }
        let binding = try await connection.channelBinding()
        if mechanism == .scramSHA256Plus, binding == nil { return nil }
        return ServerExchange(mechanism, binding: binding) { [unowned self] in stored($0) }
    }

    func check(_ password: String, of name: String) async -> Verdict {
        let stored = stored(name)
        if let user = users[name], proven.contains(password, of: name, stored: stored) { return .welcome(user) }
        guard waiting < Logins.maximumWaiting else { return .busy }
        waiting += 1
        let isRight = await worker.run { stored.matches(password) }
        waiting -= 1
        // The user's password may have changed while it was being checked.
        guard isRight, let user = users[name], user.password == stored else { return .wrong }
        proven.add(password, of: name, stored: stored)
        return .welcome(user)
    }

    // MARK: Guesses

    func banReply(for client: IPAddress) -> Reply? {
        guard let ban = node.ban(of: client.network) else { return nil }
        let left = ban.until - Clock.wall()
        return Reply(421, 4, 7, 0, "Too many failed logins from \(ban.address): try again in \(left.short)")
    }

    /// - Parameters:
    ///   - client: Nil for a balancer, which stands for many clients and is delayed but never banned.
    ///   - guess: A hash of the name and the password, which identifies a repeated attempt.
    /// - Returns: How long the answer is held back.
    func failed(_ name: String, from client: IPAddress?, guess: Int) -> Duration {
        guard let address = client?.network else { return .seconds(1) }
        let (delay, isBanned) = failures.failed(from: address, guess: guess, at: Clock.instant())
        if isBanned { ban(address, lastName: name) }
        return delay
    }

    private func ban(_ address: String, lastName: String) {
        let now = Clock.wall()
        let reason =
            "\(FailedLogins.maximumGuesses) wrong passwords within \(FailedLogins.window.short), the last for \(lastName)"
        node.add(Ban(address: address, reason: reason, at: now, until: now + Logins.banTime))
    }

    /// At MAIL: rejects a sender that is not the user's own, or a user whose quota is used up.
    func senderReply(for sender: Address?, from name: String) -> Reply? {
        guard let user = users[name] else { return .userRemoved }
        if let sender, !PermittedSenders(user.senders).contains(sender) {
            return Reply(
                553, 5, 7, 1, "The user \(name.printableASCII) may not send as \(sender.description.printableASCII)")
        }
        return Quota(user: name, user.limits)?.check(on: node)
    }
}

extension Reply {
    /// The user was removed during the session.
    static let userRemoved = Reply(530, 5, 7, 0, "Your login is no longer valid; authenticate again")
}
