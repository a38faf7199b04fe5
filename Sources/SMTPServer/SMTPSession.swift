internal import Configuration
internal import EventLoop
internal import Logging
internal import Node
internal import Primitives
internal import SMTP
internal import Submission

/// One client's connection: reads commands, answers a burst of them in one write, collects messages and hands them to the
/// node. Confined to its loop.
final class SMTPSession {
    /// The defaults of `maximumMessagesPerSession` and `maximumSessionAge` for clients that may not relay. The others have
    /// none: Django's `send_mass_mail` does not reconnect, and loses the remaining messages.
    private static let untrustedLimits = (messages: 1000, age: Duration.minutes(10))

    enum End: Error { case closed }

    let connection: Connection
    /// The peer, or whom a balancer or proxy named.
    private(set) var identity: ClientIdentity { didSet { clientName = identity.address.description } }
    /// Its address as text, which each message names.
    private(set) var clientName: String
    /// As whom it has authenticated, here or at a proxy; empty for nobody.
    var user = ""
    /// Who has logged in here, and keeps to the limits of the users' file.
    var login: String?
    /// What the listener wants of those for whom no proxy speaks.
    private let authentication: ServerPolicy.Authentication?
    var client: SocketAddress { identity.address }
    let server: SMTPServer
    private let born = Clock.instant()
    var session: ServerSession
    let reader = ClientReader()
    /// Of a reply that is kept back.
    var pause: UnsafeContinuation<Void, Never>?
    /// Named in this transaction, as `server.memory` counts them.
    private var recipients = 0
    /// A RCPT command stays in the input while these keys are looked up in the store, and is then handled with the result.
    private var keysToLookUp: [String] = []
    private var lookedUp: StoredSuppressions?
    let listener: Configuration.Listener
    /// The other end speaks for another client: its own certificate gives that one no right.
    var isProxy = false
    var scanner: CommandLineScanner
    private var isWaitingForCommand = false
    /// What has come so far of a message in chunks, between two of them.
    var chunked: ArrivingMessage?
    /// The present command, for the log.
    var stage: StaticString = "command"
    /// For the log: the address in the command that was just rejected, and the sender of the last rejected MAIL.
    var rejectedPath: Address?
    var rejectedSender: String?

    init(
        _ connection: Connection, from identity: ClientIdentity, _ server: SMTPServer,
        _ listener: Configuration.Listener
    ) {
        self.connection = connection
        self.identity = identity
        clientName = identity.address.description
        connection.heedsCancellation = false
        connection.pool = server.pool
        self.listener = listener
        self.server = server
        let settings = server.settings
        var policy = ServerPolicy(
            hostname: settings.hostname, maximumMessageSize: settings.maximumMessageSize.bytes,
            maximumRecipients: settings.maximumRecipients,
            maximumMessagesPerSession: settings.maximumMessagesPerSession ?? .max,
            offersStartTLS: listener.tls != .off && server.tls != nil, requiresTLS: listener.tls == .required,
            mayRelay: server.mayRelay(identity.address.address), reportDomain: server.node.reportDomain,
            maximumNullSenderRecipients: identity.standing == .trusted ? .max : 1,
            refusesEarlyTalkers: settings.earlyTalkers == .refuse && identity.client != nil)
        policy.domain = Array(settings.domain.utf8)
        policy.malformed = listener.malformed
        policy.takesClientOverride = identity.standing == .proxy
        policy.sendsReports = server.node.sendsReports
        policy.hold = settings.maximumHold.map { HoldLimit($0, now: Clock.wall()) }
        if listener.authentication != .off {
            policy.authentication = ServerPolicy.Authentication(
                isRequired: listener.authentication == .required,
                isOfferedWithoutTLS: listener.authenticationWithoutTLS, mechanisms: Logins.mechanisms)
        }
        authentication = policy.authentication
        session = ServerSession(policy: policy, client: ClientInfo(address: identity.address.host))
        scanner = CommandLineScanner(maximumLength: policy.maximumLineLength)
    }

    func run() async {
        defer { forgetRecipients() }
        do {
            if listener.tls == .implicit { try await beginTLS() }
            try await awaitSilence()
            write(session.greeting)
            while true {
                let errors = session.errors
                guard let action = answerPresent() else {
                    try await readCommand()
                    continue
                }
                if session.errors > errors { await errorMade() }
                try await perform(action)
                if session.isIdle { forgetRecipients() }
            }
        } catch {
            abandonChunks()
            await connection.finish(deadline: Clock.instant() + .seconds(2))
        }
    }

    /// Says 421 to a client that has nothing under way.
    func endIfIdle(_ reply: Reply) {
        endPause()
        guard isWaitingForCommand, session.isIdle else { return }
        write(reply)
        connection.close()
    }

    func breakOff() {
        connection.close()
        endPause()
    }

    /// Neither its address nor its certificate nor a login says that it may send.
    var isUntrusted: Bool { identity.standing == .untrusted && !session.mayRelay }

    /// Makes room for those who want to send.
    func endIfTooSlowForCrowd(at now: Instant) {
        guard isUntrusted, session.messages == 0, reader.pace.isTooSlowForCrowd(at: now) else { return }
        refuse(.crowded, at: stage)
        connection.close()
    }

    // MARK: Commands

    /// Answers the commands that have come, up to the first that needs a wait: each step of a task costs more than a command.
    private func answerPresent() -> ServerSession.Action? {
        let errors = session.errors
        while let action = presentAction() {
            guard case .reply(let reply, _) = action, session.errors == errors else { return action }
            answer(reply)
            if session.isIdle { forgetRecipients() }
        }
        return nil
    }

    /// What the next line asks for.
    func nextAction() async throws -> ServerSession.Action {
        while true {
            if let action = presentAction() { return action }
            try await readCommand()
        }
    }

    /// The same of a line that has come already.
    private func presentAction() -> ServerSession.Action? {
        let found = connection.input.withUnreadBytes { scanner.next(in: $0, from: 0) }
        guard let action = action(found) else { return nil }
        // All chunks of a message are one piece of content.
        if chunked == nil { reader.pace.commandBegins() }
        return action
    }

    private func answer(_ reply: Reply) {
        // It goes out at the latest when the next read has to wait.
        write(reply)
        if reply.code >= 400 { note(reply, stage) }
    }

    private func action(_ found: CommandLineScanner.Found) -> ServerSession.Action? {
        switch found {
        case .line(let range, let next):
            stage = connection.input.withUnreadBytes { SMTPSession.stage(of: $0, from: range.lowerBound) }
            let age = maximumAge
            let action = connection.input.withUnreadBytes { bytes in
                session.receive(
                    line: UnsafeRawBufferPointer(rebasing: bytes[range]), isFollowed: next < bytes.count,
                    mailRefusal: { expiry(after: age) ?? senderReply(for: $0) },
                    recipientRefusal: { recipientReply(for: $0) },
                    reportRefusal: { server.node.reportAddressReply(for: $0) })
            }
            guard keysToLookUp.isEmpty else { return nil }
            lookedUp = nil
            if action.isRejection {
                rejectedPath = connection.input.withUnreadBytes { SMTPSession.path(in: $0[range]) }
            }
            connection.input.consume(next)
            if chunked != nil, !session.awaitsChunk { abandonChunks() }
            return action
        case .overlong(let next):
            connection.input.consume(next)
            return session.refuse(.overlong)
        case .bareLineFeed(let next):
            connection.input.consume(next)
            return session.refuse(.bareLineFeed)
        case .incomplete(let next):
            connection.input.consume(next)
            return nil
        }
    }

    /// Says nothing of the session itself, which may not be looked at while it handles a command.
    private func senderReply(for sender: Address?) -> Reply? {
        if let refusal = server.node.admission() { return refusal }
        if let login, let refusal = server.logins.senderReply(for: sender, from: login) { return refusal }
        return server.node.suspensionReply(forSender: sender, user: user)
            ?? server.messageLimitReply(from: sender, by: identity)
    }

    private func recipientReply(for address: Address) -> Reply? {
        guard server.memory.recipients < SessionMemory.maximumRecipients else { return .tooManyRecipientsOfAll }
        if lookedUp == nil {
            keysToLookUp = server.node.suppressionKeys(of: address)
            if !keysToLookUp.isEmpty { return ServerSession.undecided }
        }
        if let refusal = server.node.blockedRecipientReply(for: address, stored: lookedUp ?? StoredSuppressions())
            ?? server.pipeline.policyReply(for: address) ?? server.recipientLimitReply(for: identity)
        {
            return refusal
        }
        recipients += 1
        server.memory.recipients += 1
        return nil
    }

    private func forgetRecipients() {
        server.memory.recipients -= recipients
        recipients = 0
    }

    /// Waits until `presentAction` can make progress.
    private func readCommand() async throws {
        if !keysToLookUp.isEmpty {
            lookedUp = await server.node.lookUpSuppressions(keysToLookUp)
            keysToLookUp = []
            return
        }
        if session.isIdle, let ending { try close(ending) }
        isWaitingForCommand = true
        defer { isWaitingForCommand = false }
        do throws(ConnectionError) {
            return try await reader.read(from: connection, until: readLimit)
        } catch {
            guard error == .timedOut else { throw error }
        }
        if !connection.input.isEmpty { try refuseSlowness(at: "command") }
        try close(session.isIdle ? ending ?? .silent : .silent)
    }

    func refuseSlowness(at stage: StaticString) throws {
        note(.tooSlow, stage)
        try close(.tooSlow)
    }

    /// When the session's age ends a read, however fast the client is.
    var readLimit: Instant {
        maximumAge.map { born + $0 + (session.isIdle ? .zero : ClientPace.transaction) } ?? .distantFuture
    }

    /// Why no further transaction may begin. The current one is always completed first.
    private var ending: Reply? {
        if let expiry = expiry(after: maximumAge) { return expiry }
        let limit =
            server.settings.maximumMessagesPerSession ?? (session.mayRelay ? .max : Self.untrustedLimits.messages)
        return session.messages >= limit ? .tooManyMessages : nil
    }

    private var maximumAge: Duration? {
        server.settings.maximumSessionAge ?? (session.mayRelay ? nil : Self.untrustedLimits.age)
    }

    /// Does not access `session`, so it can be called while that handles a command.
    private func expiry(after age: Duration?) -> Reply? {
        if server.isDraining { return .shuttingDown }
        return age.flatMap { Clock.instant() - born >= $0 ? .oldEnough : nil }
    }

    func perform(_ action: ServerSession.Action) async throws {
        switch action {
        case .reply(let reply, _): answer(reply)
        case .collectMessage(let envelope, let reply):
            write(reply)
            reader.pace.contentBegins()
            let answer = try await collect(envelope)
            session.messageEnded(answer)
            reader.pace.commandBegins()
            write(answer)
            if answer.code >= 400 { note(answer, "content", envelope) }
        case .collectChunk(let envelope, let chunk):
            if chunked == nil { reader.pace.contentBegins() }
            let answer = try await collect(chunk, envelope)
            if chunk.isLast, let answer { session.messageEnded(answer) } else { session.chunkEnded(refusal: answer) }
            if chunked == nil { reader.pace.commandBegins() }
            write(answer ?? .chunkOk(chunk.count))
            if let answer, answer.code >= 400 { note(answer, "content", envelope) }
        case .skipChunk(let count, let reply):
            reader.pace.contentBegins()
            try await skip(count)
            reader.pace.commandBegins()
            write(reply)
            note(reply, stage)
        case .startOver(let override): try startOver(override)
        case .startTLS(let reply): try await startTLS(reply)
        case .authenticate(let mechanism, let initial): try await logIn(by: mechanism, initial: initial)
        // Whoever asked for it has taken it.
        case .respond: break
        case .close(let reply):
            if reply.code >= 400 { note(reply, stage) }
            try close(reply)
        }
    }

    /// Which command a line is, for the log: two letters tell those that matter apart.
    private static func stage(of line: UnsafeRawBufferPointer, from start: Int) -> StaticString {
        guard line.count - start >= 2 else { return "command" }
        switch (line[start] & 0xdf, line[start + 1] & 0xdf) {
        case (0x4d, 0x41): return "mail"
        case (0x52, 0x43): return "rcpt"
        case (0x44, 0x41): return "data"
        case (0x42, 0x44): return "bdat"
        case (0x45, 0x48), (0x48, 0x45): return "ehlo"
        case (0x53, 0x54): return "starttls"
        case (0x41, 0x55): return "auth"
        default: return "command"
        }
    }

    /// The proxy at the other end speaks for this client, which has the rights and limits that it would have by itself.
    private func startOver(_ override: ClientOverride) throws {
        user = override.login.value.map { String(decoding: $0, as: UTF8.self) } ?? ""
        // Whom the proxy let in keeps to the limits that the users' file has for that name, if it has any.
        login = server.logins.users[user]?.name
        if let named = override.client {
            var fields: [LogWriter.Field] = [
                .init("client", named.description), .init("via", connection.peer.description),
            ]
            if let destination = override.destination { fields.append(.init("to", destination)) }
            server.log.log("connected", .debug, fields)
            if let refusal = server.exchange(&identity, for: named, isAuthenticated: !user.isEmpty) {
                refuse(refusal, at: "connect")
                throw End.closed
            }
        }
        var policy = session.policy
        // From here on the client's own words may come through: only one that is a proxy too, and no user, may name another.
        if override.address != .unsaid || override.login != .unsaid {
            policy.takesClientOverride =
                override.login.value == nil && listener.xclient.contains(override.client?.address)
        }
        policy.authentication = user.isEmpty ? authentication : nil
        policy.mayRelay = !user.isEmpty || server.mayRelay(client.address)
        policy.maximumNullSenderRecipients = identity.standing == .trusted ? .max : 1
        isProxy = true
        var tls = session.client.tls
        tls?.mayRelay = false
        session.startOver(policy, ClientInfo(address: client.host, name: override.name.value ?? [], tls: tls))
        write(session.greeting)
    }

    func write(_ reply: Reply) {
        reply.writeLines { connection.write($0) }
    }

    /// A refusal that the session itself does not know of.
    func refuse(_ reply: Reply, at stage: StaticString) {
        note(reply, stage)
        write(reply)
    }

    func close(_ reply: Reply) throws {
        write(reply)
        throw End.closed
    }
}

extension Reply {
    fileprivate static let oldEnough = Reply(421, 4, 3, 2, "Maximum session time reached; connect again")
    fileprivate static let silent = Reply(421, 4, 4, 2, "Idle timeout; closing connection")
    fileprivate static let tooSlow = Reply(421, 4, 4, 2, "Data is arriving too slowly; closing connection")
    fileprivate static let crowded = Reply(
        421, 4, 3, 2, "Server is busy; closing idle connection")
    fileprivate static let tooManyRecipientsOfAll = Reply(
        452, 4, 3, 1, "Too many recipients pending on this server; try again later")
}
