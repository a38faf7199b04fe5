internal import Configuration
internal import EventLoop
internal import Logging
internal import Node
internal import Primitives
internal import SMTP
internal import Submission

/// One client's connection. It reads commands, answers pipelined ones in one write, receives messages and submits them
/// to the node. Confined to its loop.
final class SMTPSession {
    /// The defaults of `maximumMessagesPerSession` and `maximumSessionAge` for clients that may not relay. Relaying clients have no
    /// limit by default, because Django's `send_mass_mail` does not reconnect and would lose the remaining messages.
    private static let untrustedLimits = (messages: 1000, age: Duration.minutes(10))

    enum SessionEnded: Error { case closed }

    /// A MAIL command that must wait stays in the input until the node has decided.
    private enum AdmissionAtMAIL {
        case unasked, waiting
        case decided(refusal: Reply?)
    }

    let connection: Connection
    /// The connection's peer, or the real client as reported by a PROXY header or XCLIENT.
    private(set) var identity: ClientIdentity { didSet { clientAddressText = identity.address.description } }
    /// The client's address as text, cached because every message records it.
    private(set) var clientAddressText: String
    /// The user name with which the client authenticated, here or at a proxy; empty for none.
    var user = ""
    /// The local user whose limits and permitted senders apply to this session; nil for none.
    var login: Login?
    /// `login` needs no revalidation before this time, unless the logins have been reloaded.
    var loginValidity: (until: Instant, reloads: Int)?
    /// The listener's AUTH policy, which applies unless a proxy has already authenticated the client.
    private let authentication: ServerPolicy.Authentication?
    var client: SocketAddress { identity.address }
    let server: SMTPServer
    let openedAt = Clock.instant()
    var session: ServerSession
    let reader = ClientReader()
    var quarantine: SessionQuarantine
    /// Resumes the session when the tarpit delay of a reply ends.
    var tarpitContinuation: UnsafeContinuation<Void, Never>?
    /// The number of this transaction's recipients that are counted in `server.memory`.
    private var pendingRecipientCount = 0
    /// The suppression keys that the current RCPT needs from the store. The command stays in the input until
    /// `fetchedSuppressions` is set.
    private var suppressionKeysToFetch: [String] = []
    private var fetchedSuppressions: SuppressionLookupResult?
    private var admissionAtMAIL = AdmissionAtMAIL.unasked
    /// The node has refused this session's last message, so the session ends if the node is still unable.
    private var followsRefusal = false
    let listener: Configuration.Listener
    /// The peer has used XCLIENT, so its TLS certificate is the proxy's and gives the client no rights.
    var hasUsedXClient = false
    var scanner: CommandLineScanner
    private(set) var isWaitingForCommand = false
    /// The last reply accepted a message.
    private(set) var followsAcceptedMessage = false
    /// The partly received message between two BDAT chunks.
    var partialChunkedMessage: ArrivingMessage?
    /// The current command, for the log.
    var stage: StaticString = "command"
    /// For the log: the address in the command that was just rejected, and the sender and reply of the last rejected MAIL.
    var rejectedPath: Address?
    /// Set if a message is rejected after the copies for its other recipients were queued.
    var unqueuedRecipients: [Address]?
    var rejectedSender: String?
    var mailCommandRejection: Reply?
    private var isClientRecorded = false

    init(
        _ connection: Connection, from identity: ClientIdentity, _ server: SMTPServer,
        _ listener: Configuration.Listener
    ) {
        self.connection = connection
        self.identity = identity
        clientAddressText = identity.address.description
        quarantine = SessionQuarantine(client: identity.address.host, server.pipeline.quarantine)
        connection.honoursCancellation = false
        connection.workerPool = server.pool
        self.listener = listener
        self.server = server
        let settings = server.settings
        var policy = ServerPolicy(
            hostname: settings.hostname, maximumMessageSize: settings.maximumMessageSize.bytes,
            maximumRecipients: settings.maximumRecipients,
            maximumMessagesPerSession: settings.maximumMessagesPerSession ?? .max,
            offersStartTLS: listener.tls != .off && server.tls != nil, requiresTLS: listener.tls == .required,
            mayRelay: server.mayRelay(identity.address.address), reportDomain: server.node.reportDomain,
            maximumNullSenderRecipients: identity.trust == .trusted ? .max : 1,
            refusesEarlyTalkers: settings.earlyTalkers == .refuse && identity.limitKey != nil)
        policy.defaultAddressDomain = Array(settings.domain.utf8)
        policy.malformed = listener.malformed
        policy.allowsXClient = identity.trust == .proxy
        policy.offersDSN = server.node.sendsDSNs
        policy.futureReleaseLimit = settings.maximumHold.map { FutureReleaseLimit($0, now: Clock.wall()) }
        if listener.authentication != .off {
            policy.authentication = ServerPolicy.Authentication(
                isRequired: listener.authentication == .required,
                isOfferedWithoutTLS: listener.authenticationWithoutTLS,
                mechanisms: LoginAuthenticator.mechanisms(of: listener))
        }
        authentication = policy.authentication
        session = ServerSession(policy: policy, client: ClientInfo(address: identity.address.host))
        scanner = CommandLineScanner(maximumLength: policy.maximumLineLength)
    }

    func run() async {
        defer { releasePendingRecipients() }
        do {
            if listener.tls == .implicit { try await startImplicitTLS() }
            try await rejectEarlyTalker()
            write(session.greeting)
            while true {
                let errors = session.errorCount
                guard let action = answerBufferedCommands() else {
                    try await readCommand()
                    continue
                }
                if session.errorCount > errors { await tarpit() }
                try await perform(action)
                if session.isIdle { releasePendingRecipients() }
            }
        } catch {
            if partialChunkedMessage != nil { logUnfinishedMessage(after: error as? ConnectionError, isChunked: true) }
            abandonChunks()
            await connection.closeGracefully(deadline: Clock.instant() + .seconds(2))
        }
    }

    func abort() {
        connection.close()
        endTarpitDelay()
    }

    /// The client may not relay, whether by address, certificate or login.
    var isUntrusted: Bool { identity.trust == .untrusted && !session.mayRelay }

    /// Near the connection limit, closes a slow untrusted session to free its slot.
    func closeIfSlowDuringOverload(at now: Instant) {
        guard isUntrusted, session.acceptedMessageCount == 0, reader.timeoutTracker.exceedsOverloadTimeout(at: now)
        else {
            return
        }
        refuse(.serverBusy, at: stage)
        connection.close()
    }

    // MARK: Commands

    /// Answers the buffered commands synchronously, and returns the first action that may suspend. Resuming a task
    /// costs more than handling a command.
    private func answerBufferedCommands() -> ServerSession.Action? {
        let errors = session.errorCount
        while let action = bufferedAction() {
            guard case .reply(let reply, _) = action, session.errorCount == errors else { return action }
            sendReply(reply)
            if session.isIdle { releasePendingRecipients() }
        }
        return nil
    }

    /// The action for the next command line, which is read first if necessary.
    func nextAction() async throws -> ServerSession.Action {
        while true {
            if let action = bufferedAction() { return action }
            try await readCommand()
        }
    }

    /// The action for the next buffered line; nil if more input or a lookup is needed.
    private func bufferedAction() -> ServerSession.Action? {
        let found = connection.input.withUnreadBytes { scanner.next(in: $0, from: 0) }
        guard let action = action(found) else { return nil }
        // Do not restart the timeout between BDAT chunks: it applies to the whole message.
        if partialChunkedMessage == nil { reader.timeoutTracker.beginCommand() }
        return action
    }

    private func sendReply(_ reply: Reply) {
        // The reply is flushed at the latest when the next read has to wait.
        write(reply)
        if reply.code >= 400 { logRejection(reply, stage) }
    }

    private func action(_ found: CommandLineScanner.LineScanResult) -> ServerSession.Action? {
        switch found {
        case .line(let range, let next):
            if server.drainStage >= .endingAtNoopOrReset || server.pipeline.shedsClients,
                closeIfNoopOrReset(range, next: next)
            {
                return nil
            }
            followsAcceptedMessage = false
            stage = connection.input.withUnreadBytes { SMTPSession.stage(of: $0, from: range.lowerBound) }
            if let refusal = quarantineReply(for: range) { return .close(refusal) }
            let age = maximumSessionAge
            let action = connection.input.withUnreadBytes { bytes in
                session.receive(
                    line: UnsafeRawBufferPointer(rebasing: bytes[range]), isFollowed: next < bytes.count,
                    mailRefusal: { sessionExpiryReply(after: age) ?? senderRefusal(for: $0) },
                    recipientRefusal: { recipientRefusal(for: $0) },
                    reportRefusal: { server.node.reportAddressRefusal(for: $0) })
            }
            guard suppressionKeysToFetch.isEmpty else { return nil }
            if case .waiting = admissionAtMAIL { return nil }
            (fetchedSuppressions, admissionAtMAIL) = (nil, .unasked)
            if action.isRejection {
                rejectedPath = connection.input.withUnreadBytes { SMTPSession.path(in: $0[range]) }
            }
            connection.input.consume(next)
            // A message that is unfinished at the session's end is logged there.
            if case .close = action { return action }
            if partialChunkedMessage != nil, !session.awaitsChunk { abandonChunks() }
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

    private func quarantineReply(for line: Range<Int>) -> Reply? {
        // A command is handled again after a wait, and the quarantine must see it only once.
        guard fetchedSuppressions == nil, case .unasked = admissionAtMAIL else { return nil }
        return connection.input.withUnreadBytes { quarantine.refusal(of: .init(rebasing: $0[line]), in: session) }
    }

    /// The rejection for MAIL, or nil. It must not access `session`, because it is called while `session` is being mutated.
    private func senderRefusal(for sender: Address?) -> Reply? {
        if let refusal = admissionRefusal() { return refusal }
        if login != nil {
            guard let account = validLogin()?.user else { return .userRemoved }
            if let refusal = server.logins.senderRefusal(for: sender, from: account) { return refusal }
        }
        return server.node.suspensionReply(forSender: sender, user: user)
            ?? server.messageLimitReply(from: sender, by: identity)
    }

    private func admissionRefusal() -> Reply? {
        let refusal: Reply?
        if case .decided(let decided) = admissionAtMAIL {
            refusal = decided
        } else {
            let admission = server.node.admission(for: .transaction)
            if case .wait = admission {
                admissionAtMAIL = .waiting
                return ServerSession.checkPending
            }
            refusal = admission.obstacle
        }
        followsRefusal = refusal != nil
        // A lack of space or of an upstream keeps its own code, and the 421 follows.
        return refusal.map { $0.enhanced == EnhancedCode(4, 3, 2) ? $0.closingSession : $0 }
    }

    private func recipientRefusal(for address: Address) -> Reply? {
        guard server.sessionMemory.recipientCount < SessionMemory.maximumRecipients else {
            return .tooManyPendingRecipients
        }
        if fetchedSuppressions == nil {
            suppressionKeysToFetch = server.node.suppressionKeys(of: address)
            if !suppressionKeysToFetch.isEmpty { return ServerSession.checkPending }
        }
        if let refusal = server.node.blockedRecipientReply(
            for: address, stored: fetchedSuppressions ?? SuppressionLookupResult())
            ?? server.pipeline.recipientPolicyRefusal(for: address) ?? server.recipientLimitReply(for: identity)
        {
            return refusal
        }
        pendingRecipientCount += 1
        server.sessionMemory.recipientCount += 1
        return nil
    }

    private func releasePendingRecipients() {
        server.sessionMemory.recipientCount -= pendingRecipientCount
        pendingRecipientCount = 0
    }

    /// Waits until `bufferedAction` can make progress.
    private func readCommand() async throws {
        if !suppressionKeysToFetch.isEmpty {
            fetchedSuppressions = await server.node.lookUpSuppressions(suppressionKeysToFetch)
            suppressionKeysToFetch = []
            return
        }
        if case .waiting = admissionAtMAIL {
            admissionAtMAIL = .decided(refusal: await server.node.admit(.transaction))
            return
        }
        if session.isIdle, let closingReply { try close(closingReply) }
        isWaitingForCommand = true
        defer { isWaitingForCommand = false }
        do throws(ConnectionError) {
            return try await reader.read(from: connection, until: readDeadline)
        } catch {
            guard error == .timedOut else { throw error }
        }
        if !connection.input.isEmpty { try closeAsTooSlow(at: "command") }
        try close(session.isIdle ? closingReply ?? .idleTimeout : .idleTimeout)
    }

    func closeAsTooSlow(at stage: StaticString) throws {
        logRejection(.tooSlow, stage)
        try close(.tooSlow)
    }

    /// The latest deadline for any read. It enforces the session's maximum age, even if the client never times out.
    var readDeadline: Instant {
        maximumSessionAge.map { openedAt + $0 + (session.isIdle ? .zero : ClientTimeoutTracker.transactionGracePeriod) }
            ?? .distantFuture
    }

    /// The reply that ends the session if no further transaction may begin; otherwise nil. An open transaction is completed first.
    private var closingReply: Reply? {
        if let expiry = sessionExpiryReply(after: maximumSessionAge) { return expiry }
        if followsAcceptedMessage, server.drainStage >= .endingAfterMessages { return .shuttingDown }
        if followsRefusal, case .refused(let refusal) = server.node.admission(for: .message) {
            return refusal.closingSession
        }
        let limit =
            server.settings.maximumMessagesPerSession ?? (session.mayRelay ? .max : Self.untrustedLimits.messages)
        return session.acceptedMessageCount >= limit ? .tooManyMessages : nil
    }

    private var maximumSessionAge: Duration? {
        server.settings.maximumSessionAge ?? (session.mayRelay ? nil : Self.untrustedLimits.age)
    }

    /// The reply that ends a drained or expired session. It must not access `session`, which is being mutated during the call.
    private func sessionExpiryReply(after age: Duration?) -> Reply? {
        if server.drainStage == .closed { return .shuttingDown }
        return age.flatMap { Clock.instant() - openedAt >= $0 ? .sessionTooOld : nil }
    }

    func perform(_ action: ServerSession.Action) async throws {
        switch action {
        case .reply(let reply, _): sendReply(reply)
        case .collectMessage(let envelope, let reply):
            write(reply)
            reader.timeoutTracker.beginContent()
            let answer = try await collect(envelope)
            finishMessage(answer)
            reader.timeoutTracker.beginCommand()
            write(answer)
            if answer.code >= 400 { logRejection(answer, "content", envelope) }
        case .collectChunk(let envelope, let chunk):
            if partialChunkedMessage == nil { reader.timeoutTracker.beginContent() }
            let answer = try await collect(chunk, envelope)
            if chunk.isLast, let answer { finishMessage(answer) } else { session.chunkEnded(refusal: answer) }
            if partialChunkedMessage == nil { reader.timeoutTracker.beginCommand() }
            write(answer ?? .chunkOk(chunk.byteCount))
            if let answer, answer.code >= 400 { logRejection(answer, "content", envelope) }
        case .skipChunk(let count, let reply):
            reader.timeoutTracker.beginContent()
            try await discardBytes(count)
            reader.timeoutTracker.beginCommand()
            write(reply)
            logRejection(reply, stage)
        case .startOver(let override): try applyXClient(override)
        case .startTLS(let reply): try await startTLS(reply)
        case .authenticate(let mechanism, let initial): try await logIn(by: mechanism, initial: initial)
        // This action occurs only during AUTH, where `sendChallenge` consumes it before it gets here.
        case .respond: break
        case .close(let reply):
            if reply.code >= 400 { logRejection(reply, stage) }
            try close(reply)
        }
    }

    private func finishMessage(_ reply: Reply) {
        session.messageEnded(reply)
        followsAcceptedMessage = reply.code < 400
        followsRefusal = reply.isTransient
        server.lastMessageAt = Clock.instant()
        guard !isClientRecorded else { return }
        isClientRecorded = true
        if user.isEmpty, session.mayRelay { server.recordRelayClient(client) }
    }

    /// The command's name for the log. Two letters are enough to distinguish the commands that matter.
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

    /// Handles XCLIENT: the named client gets the rights and limits that it would have on a direct connection.
    private func applyXClient(_ override: ClientOverride) throws {
        user = override.login.value.map { String(decoding: $0, as: UTF8.self) } ?? ""
        // A client that the proxy authenticated gets the limits of the local user with that name, if there is one.
        login = server.logins.logins(named: user).first
        (isClientRecorded, loginValidity) = (false, nil)
        if let named = override.client {
            var fields: [LogWriter.Field] = [
                .init("client", named.description), .init("via", connection.peer.description),
            ]
            if let destination = override.destination { fields.append(.init("to", destination)) }
            server.log.log("connected", .debug, fields)
            if let refusal = server.replaceIdentity(&identity, for: named, isAuthenticated: !user.isEmpty) {
                refuse(refusal, at: "connect")
                throw SessionEnded.closed
            }
        }
        quarantine.setClientAddress(client.host)
        var policy = session.policy
        // The proxy may now forward the client's own commands. So keep XCLIENT allowed only if the client is itself listed as a
        // proxy and has no login.
        if override.address != .absent || override.login != .absent {
            policy.allowsXClient =
                override.login.value == nil && listener.xclient.contains(override.client?.address)
        }
        policy.authentication = user.isEmpty ? authentication : nil
        policy.mayRelay = !user.isEmpty || server.mayRelay(client.address)
        policy.maximumNullSenderRecipients = identity.trust == .trusted ? .max : 1
        hasUsedXClient = true
        var tls = session.client.tls
        tls?.mayRelay = false
        session.resetForProxiedClient(
            policy, ClientInfo(address: client.host, name: override.name.value ?? [], tls: tls))
        write(session.greeting)
    }

    func write(_ reply: Reply) {
        reply.writeLines { connection.write($0) }
    }

    /// Logs and sends a rejection that does not come from `ServerSession`.
    func refuse(_ reply: Reply, at stage: StaticString) {
        logRejection(reply, stage)
        write(reply)
    }

    func close(_ reply: Reply) throws {
        write(reply)
        throw SessionEnded.closed
    }
}

extension Reply {
    /// The same refusal as a 421, which makes a connection pool connect again, and so reach another node.
    var closingSession: Reply { Reply(421, enhanced, text: text) }

    fileprivate static let sessionTooOld = Reply(421, 4, 3, 2, "Maximum session time reached; connect again")
    fileprivate static let idleTimeout = Reply(421, 4, 4, 2, "Idle timeout; closing connection")
    fileprivate static let tooSlow = Reply(421, 4, 4, 2, "Data is arriving too slowly; closing connection")
    fileprivate static let serverBusy = Reply(
        421, 4, 3, 2, "Server is busy; closing idle connection")
    fileprivate static let tooManyPendingRecipients = Reply(
        452, 4, 3, 1, "Too many recipients pending on this server; try again later")
}
