internal import Authentication
internal import Configuration
internal import EventLoop
internal import Platform
internal import Primitives
internal import SMTP

extension SMTPSession {
    /// Runs one AUTH exchange to its end, passing challenges and responses between the SASL mechanism and the client.
    func logIn(by mechanism: String, initial: String?) async throws {
        let logins = server.logins
        guard let exchange = try await logins.exchange(mechanism, on: connection) else {
            return try await perform(session.authenticationFailed(.mechanismUnusable))
        }
        if let client = client.address, let refusal = logins.banReply(for: client) {
            return try await perform(session.authenticationFailed(refusal))
        }
        var answer = initial
        while true {
            switch exchange.step(answer) {
            case .challenge(let text):
                guard let said = try await ask(text) else { return }
                answer = said
            case .proved(let name, let last):
                if !last.isEmpty, try await ask(last) == nil { return }
                guard let user = logins.users[name] else { return try await refuseLogin(name, logins) }
                return try await welcome(user)
            case .password(let password, let name):
                switch await logins.check(password, of: name) {
                case .welcome(let user): return try await welcome(user)
                case .wrong: return try await refuseLogin(name, logins, password: password)
                case .busy: return try await perform(session.authenticationFailed(.tooManyLogins))
                }
            case .refused(let name): return try await refuseLogin(name, logins)
            case .malformed: return try await perform(session.authenticationFailed(.malformedResponse))
            }
        }
    }

    /// Sends a challenge and returns the response. Nil if the client cancelled or sent an invalid line, which has then
    /// been answered.
    private func ask(_ challenge: String) async throws -> String? {
        write(session.challenge(challenge))
        let action = try await nextAction()
        stage = "auth"
        if case .respond(let text) = action { return text }
        try await perform(action)
        return nil
    }

    private func welcome(_ user: User) async throws {
        (self.login, self.user) = (user.name, user.name)
        try await perform(
            session.authenticated(
                as: AuthenticatedUser(name: user.name, maximumMessageSize: user.maximumMessageSize?.bytes)))
    }

    /// - Parameter password: Nil with SCRAM, which does not reveal it. Each such failure counts as a different guess.
    private func refuseLogin(_ name: String, _ logins: Logins, password: String? = nil) async throws {
        var hasher = Hasher()
        hasher.combine(name)
        hasher.combine(password ?? "\(randomBits())")
        let address = identity.trust == .balancer ? nil : client.address
        let delay = logins.failed(name, from: address, guess: hasher.finalize())
        server.log.log("login-failed", .info, [.init("client", client.host), .init("user", name)])
        try await connection.loop.sleep(until: Clock.instant() + delay)
        try await perform(session.authenticationFailed(.wrongPassword))
    }
}

extension Reply {
    // RFC 4954 §6 has these codes.
    fileprivate static let wrongPassword = Reply(535, 5, 7, 8, "Wrong user name or password")
    fileprivate static let malformedResponse = Reply(
        501, 5, 5, 2, "The response is not base64, or is invalid for this mechanism")
    fileprivate static let mechanismUnusable = Reply(504, 5, 5, 4, "This mechanism cannot be used on this connection")
    fileprivate static let tooManyLogins = Reply(454, 4, 7, 0, "Too many logins at once, try again")
}
