internal import Authentication
internal import Configuration
internal import EventLoop
internal import Logging
internal import Node
internal import Primitives
internal import SMTP
internal import Submission

extension SMTPSession {
    /// Runs one AUTH exchange to its end, passing challenges and responses between the SASL mechanism and the client.
    func logIn(by mechanism: String, initial: String?) async throws {
        if let refusal = await server.node.admit(.login) {
            return try await perform(session.authenticationFailed(refusal.closingSession))
        }
        let logins = server.logins
        guard
            let exchange = try await logins.makeSASLExchange(
                mechanism, on: connection, offersBinding: listener.channelBinding)
        else {
            return try await perform(session.authenticationFailed(.mechanismUnusable))
        }
        if let client = client.address, let refusal = logins.banReply(for: client) {
            return try await perform(session.authenticationFailed(refusal))
        }
        var answer = initial
        while true {
            switch exchange.step(answer) {
            case .challenge(let text):
                guard let said = try await sendChallenge(text) else { return }
                answer = said
            case .proved(let name, let last):
                // A locked name gets the same reply for any password, so further guesses reveal nothing.
                guard !logins.isLocked(name, at: bannableAddress),
                    let login = logins.login(name, with: exchange.matchedPassword)
                else { return try await refuseLogin(name, logins) }
                if !last.isEmpty, try await sendChallenge(last) == nil { return }
                return try await acceptLogin(login)
            case .verifyPassword(let password, let name):
                switch await logins.check(password, of: name) {
                case .accepted(let login): return try await acceptLogin(login)
                case .invalidCredentials: return try await refuseLogin(name, logins, password: password)
                case .busy: return try await perform(session.authenticationFailed(.tooManyLogins))
                }
            case .refused(let name): return try await refuseLogin(name, logins)
            case .malformed: return try await perform(session.authenticationFailed(.malformedResponse))
            }
        }
    }

    /// Sends a challenge and returns the client's response. If the client cancels or sends an invalid line, this method sends the
    /// error reply and returns nil.
    private func sendChallenge(_ challenge: String) async throws -> String? {
        write(session.challenge(challenge))
        let action = try await nextAction()
        stage = "auth"
        if case .respond(let text) = action { return text }
        try await perform(action)
        return nil
    }

    /// The session's login with its current settings; nil if the login is no longer valid. It records that the secret was used. It
    /// must not access `session`, because it can be called while `session` is being mutated.
    func validLogin() -> Login? {
        if let loginValidity, loginValidity.reloads == server.logins.reloadCount, Clock.instant() < loginValidity.until
        {
            return login
        }
        let (host, now) = (client.host, Clock.wall())
        guard let login = login.flatMap({ server.logins.validated($0, from: host) }) else { return nil }
        self.login = login
        server.pipeline.senderActivity.recordUse(
            of: login.secretHash, by: login.name, expiry: login.credential?.expiry, from: host, at: now)
        loginValidity = (Clock.instant() + .seconds(1), server.logins.reloadCount)
        return login
    }

    private func acceptLogin(_ login: Login) async throws {
        let (activity, now) = (server.pipeline.senderActivity, Clock.wall())
        if let credential = login.credential, let denial = credential.denialReason(of: client.host, at: now) {
            let reply = Reply(535, 5, 7, 8, "Login denied: \(denial.printableASCII)")
            if credential.attributesRefusalsToSender(at: now) { recordRefusedLogin(of: login.name, reply) }
            return try await perform(session.authenticationFailed(reply))
        }
        (self.login, user, loginValidity) = (login, login.name, nil)
        activity.recordClient(client.host, user: user)
        _ = validLogin()
        try await perform(
            session.authenticated(
                as: AuthenticatedUser(name: user, maximumMessageSize: login.user.maximumMessageSize?.bytes)))
    }

    private var bannableAddress: IPAddress? { identity.trust == .balancer ? nil : client.address }

    /// - Parameter password: Nil with SCRAM, in which the client does not send its password.
    private func refuseLogin(_ name: String, _ logins: LoginAuthenticator, password: String? = nil) async throws {
        // Postmark's clients send the key as the user name too, and it must not reach the log.
        let mayBeKey =
            name.hasPrefix(bytes: "baton_") || password == nil && name.utf8.count >= 16 && !name.contains(bytes: "@")
        let isSecret =
            name == password && name.utf8.count >= 16 || logins.keyLogin(secret: name) != nil
            || mayBeKey && logins.logins(named: name).isEmpty
        let name = isSecret ? "(a key)" : name
        let reply: Reply = password == nil && logins.isLocked(name, at: bannableAddress) ? .nameLocked : .wrongPassword
        let delay = logins.recordFailure(name, password: password, from: bannableAddress)
        let reason = password.flatMap(logins.nameOfKeyWithoutSMTP).map {
            "the key is not for SMTP; to allow that, run: baton key add \($0.shellQuoted) --replace --smtp on"
        }
        server.log.log(
            "login-failed", .info,
            [.init("client", client.host), .init("user", name)] + (reason.map { [.init("reason", $0)] } ?? []))
        if server.pipeline.senderActivity.knowsClient(client.host, user: name) { recordRefusedLogin(of: name, reply) }
        try await connection.loop.sleep(until: Clock.instant() + delay)
        try await perform(session.authenticationFailed(reply))
    }

    private func recordRefusedLogin(of name: String, _ reply: Reply) {
        var rejection = Rejection(client: client.host, stage: "auth", reply)
        rejection.user = name
        server.pipeline.senderActivity.recordRejection(rejection, .accessDenied, at: Clock.now())
    }
}

extension Reply {
    // RFC 4954 §6 has these codes.
    fileprivate static let wrongPassword = Reply(535, 5, 7, 8, "Wrong user name or password")
    fileprivate static let malformedResponse = Reply(
        501, 5, 5, 2, "The response is not base64, or is invalid for this mechanism")
    fileprivate static let mechanismUnusable = Reply(504, 5, 5, 4, "This mechanism cannot be used on this connection")
    fileprivate static let nameLocked = Reply(454, 4, 7, 0, "Too many failed logins of this user, try again later")
    fileprivate static let tooManyLogins = Reply(454, 4, 7, 0, "Too many logins at once, try again")
}
