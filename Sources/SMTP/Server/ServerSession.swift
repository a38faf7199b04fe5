internal import Primitives

/// The server's side of one SMTP session (RFC 5321 §4): command lines in, actions out; the shell does the I/O.
///
///     connected ─EHLO─▶ ready ─MAIL─▶ transaction ─RCPT…DATA─▶ content ─messageEnded─▶ ready
///         ▲                │                   └─BDAT─▶ chunks ─BDAT…LAST─▶ messageEnded ─▶ ready
///         │                └──────────────STARTTLS─▶ handshake ─tlsStarted─┐
///         └────────────────────────────────────────────────────────────────┘
///     ready ─AUTH─▶ authenticating ─challenge, respond…─▶ authenticated or authenticationFailed ─▶ ready
///
/// The shell cuts lines with `CommandLineScanner`, calls `receive` for each, and does what the action says, in order:
/// replies go out once no whole line is left to read, at once if they may not wait (RFC 2920 §3.2). After
/// `collectMessage` the next bytes are content, for `ContentCollector`, until `messageEnded`; after `collectChunk` so many of
/// them are, until `chunkEnded` or, after the last chunk, `messageEnded`. After `startTLS` it writes the reply, throws away
/// everything it has read (RFC 3207 §4.2, CVE-2011-0411), shakes hands, and says `tlsStarted`. After `authenticate` it has the
/// mechanism's words: `challenge` for each, then what came of it (RFC 4954).
package struct ServerSession: ~Copyable, Sendable {
    package enum Action: Hashable, Sendable {
        /// Whether it may wait for the replies to commands already read (RFC 2920 §3.2).
        case reply(Reply, mayWait: Bool)
        case startTLS(Reply)
        /// With the initial response, in base64 as it came; nil when AUTH had none.
        case authenticate(mechanism: String, initial: String?)
        /// The client's answer to the last `challenge`, in base64 as it came.
        case respond(String)
        /// Say `startOver` for the client that a proxy named, and greet it.
        indirect case startOver(ClientOverride)
        case collectMessage(Envelope, Reply)
        /// Read this chunk of the message; nothing is answered before.
        case collectChunk(Envelope, Chunk)
        /// Read so many bytes, forget them, and answer then.
        case skipChunk(UInt64, Reply)
        case close(Reply)
    }

    /// What `CommandLineScanner` found instead of a line.
    package enum BadLine: Hashable, Sendable { case overlong, bareLineFeed }

    enum Stage: Hashable, Sendable {
        case connected
        case ready
        case transaction
        case content
        /// The message comes by BDAT; with a refusal it has failed, and what is left of it is passed over.
        case chunks(refusal: Reply?)
        case handshake
        case authenticating
        case closed
    }

    package internal(set) var policy: ServerPolicy
    package internal(set) var client: ClientInfo
    /// Nil before EHLO or HELO.
    package internal(set) var hello: ClientHello?
    /// What a proxy has said of the client so far.
    package internal(set) var override = ClientOverride()
    /// Who has logged in.
    package internal(set) var user: AuthenticatedUser?
    /// Accepted in this session.
    package private(set) var messages = 0
    var stage = Stage.connected
    /// Of the open transaction. Not part of `stage`, so that it changes in place.
    package private(set) var envelope = Envelope(reversePath: nil)
    /// Of the client, since its last message.
    package private(set) var errors = 0
    private var idleCommands = 0
    /// Octets of refused chunks since its last message.
    var skipped: UInt64 = 0
    /// So many more refusals of this transaction are no error of the client's: RCPT and DATA pipelined behind a refused
    /// MAIL, and recipients beyond the limit.
    private var forgiven = 0
    /// The client said more before it had the reply to its EHLO, or to any command after HELO: it can't have seen what we
    /// offer, and may be a program that was made to say things by somebody else.
    private var talksEarly = false
    /// Of the open transaction, once a linear search would be slow.
    private var manyRecipients: Set<[UInt8]> = []
    private let layout = AddressOnly()

    package init(policy: ServerPolicy, client: ClientInfo) {
        self.policy = policy
        self.client = client
    }

    /// What `recipientRefusal` returns if it cannot decide yet. The session does not change, and gets the same line again later.
    package static let undecided = Reply(451, 4, 3, 0, "The recipient has not been checked yet")

    /// The first reply, before any command (§3.1).
    package var greeting: Reply { Reply(220, text: policy.hostname + Array(" ESMTP Baton".utf8)) }

    /// Whether a transaction is open: a draining server says 421 at once only where there is none.
    package var isIdle: Bool {
        switch stage {
        case .transaction, .content, .chunks: false
        case .connected, .ready, .handshake, .authenticating, .closed: true
        }
    }

    /// Handles one command line, without its CRLF. `mailRefusal` is asked at MAIL alone: what the node says against taking
    /// a message now from this sender, such as `451 4.3.2`; nil when it may be taken. `recipientRefusal` likewise at RCPT, and
    /// `reportRefusal` there for an address of `policy.reportDomain`: nil when reports are taken at it. `isFollowed` says that
    /// the client has sent more than this line already.
    package mutating func receive(
        line: UnsafeRawBufferPointer, isFollowed: Bool = false, mailRefusal: (Address?) -> Reply? = { _ in nil },
        recipientRefusal: (Address) -> Reply? = { _ in nil },
        reportRefusal: (Address) -> Reply? = { _ in .noSuchReportAddress }
    ) -> Action {
        assert(stage != .content && stage != .handshake && stage != .closed, "the shell reads no commands now")
        if case .authenticating = stage { return answer(line) }
        let command = ServerCommand(line)
        if command.verb == .bdat { return chunk(command) }
        if isFollowed, hello?.isExtended != true { talksEarly = true }
        if let refusal = command.malformation { return fail(refusal) }
        if hello == nil, command.verb == .http { return close(.speaksHTTP) }
        if policy.requiresTLS, !client.isTLS, !command.verb.isAllowedBeforeTLS { return fail(.startTLSFirst) }
        switch command.verb {
        case .mail: return mail(command, refusal: mailRefusal)
        case .rcpt: return recipient(command, refusal: recipientRefusal, reportRefusal)
        case .data: return data(command)
        case .ehlo, .helo: return hello(command)
        case .rset:
            guard !command.hasArgument else { return fail(.takesNoArgument) }
            endTransaction()
            return idle(.resetOk, mayWait: true)
        case .noop: return idle(.resetOk)
        case .help: return idle(.help)
        case .vrfy: return command.hasArgument ? idle(.cannotVerify) : fail(.needsArgument)
        case .quit:
            return command.hasArgument ? fail(.takesNoArgument) : close(Reply(221, 2, 0, 0, "Bye"))
        case .startTLS: return startTLS(command)
        case .auth: return authenticate(command)
        case .xclient: return overrideClient(command)
        case .notOffered, .bdat: return fail(.notImplemented)
        case .http, .unknown: return fail(.unknownCommand)
        }
    }

    package mutating func refuse(_ line: BadLine) -> Action {
        if stage == .authenticating { stage = .ready }
        return switch line {
        case .overlong: fail(.overlongLine)
        case .bareLineFeed: close(.bareLineFeed)
        }
    }

    /// The message after `collectMessage`, or the last chunk, was answered with this reply: the transaction is over (§3.3).
    package mutating func messageEnded(_ reply: Reply) {
        assert(stage == .content || awaitsChunk)
        stage = .ready
        endTransaction()
        if reply.isPositive {
            messages += 1
            errors = 0
            idleCommands = 0
            skipped = 0
        }
    }

    /// The handshake after `startTLS` succeeded: all that was said before it is forgotten (RFC 3207 §4.2).
    package mutating func tlsStarted(_ tls: TLSInfo) {
        assert(stage == .handshake)
        client.tls = tls
        hello = nil
        user = nil
        talksEarly = false
        forgiven = 0
        stage = .connected
    }

    /// There is no time for the handshake after `startTLS`: this goes out instead of its reply. The client may go on without TLS
    /// where that is allowed, or try again (RFC 3207 §4).
    package mutating func tlsUnavailable() -> Reply {
        assert(stage == .handshake)
        stage = .ready
        return Reply(454, 4, 7, 0, "Cannot start a TLS handshake now, try again later")
    }
}

// MARK: Greeting and STARTTLS

extension ServerSession {
    /// At any time; ends an open transaction as RSET does (§4.1.4).
    private mutating func hello(_ command: ServerCommand) -> Action {
        // Who may send here or log in may have any name: it is said before the login.
        let isLenient = policy.authentication != nil || mayRelay
        let name =
            if let word = command.singleWord, word.count <= Address.Limit.domain {
                Array(command.line[word])
            } else {
                isLenient ? command.anyName : nil
            }
        guard let name else { return fail(.helloNeedsName) }
        endTransaction()
        let isExtended = command.verb == .ehlo
        hello = ClientHello(name: name, isExtended: isExtended)
        stage = .ready
        return idle(isExtended ? extensions : Reply(250, text: policy.hostname))
    }

    /// What we offer (§4.1.1.1); these lines carry no enhanced codes.
    private var extensions: Reply {
        var text = policy.hostname
        text.append("\nPIPELINING\nSIZE ")
        text.append(contentsOf: String(maximumMessageSize).utf8)
        text.append(
            "\n8BITMIME\nSMTPUTF8\nENHANCEDSTATUSCODES\nCHUNKING\nBINARYMIME\nMT-PRIORITY MIXER\nLIMITS RCPTMAX=")
        text.append(contentsOf: String(policy.maximumRecipients).utf8)
        // RFC 9422 §4: six digits at most.
        if policy.maximumMessagesPerSession < 1_000_000 {
            text.append(" MAILMAX=")
            text.append(contentsOf: String(policy.maximumMessagesPerSession).utf8)
        }
        if policy.sendsReports { text.append("\nDSN") }
        // It is for submission only (RFC 4865 §4.2).
        if mayRelay, let hold = policy.hold {
            text.append(contentsOf: "\nFUTURERELEASE \(hold.seconds) \(hold.latest.rfc3339)".utf8)
        }
        if policy.offersStartTLS, !client.isTLS { text.append("\nSTARTTLS") }
        // Only inside TLS (RFC 8689 §2).
        if client.isTLS, policy.offersRequireTLS { text.append("\nREQUIRETLS") }
        if let authentication = policy.authentication, isAuthenticationOffered {
            text.append("\nAUTH")
            for mechanism in authentication.mechanisms(isTLS: client.isTLS) {
                text.append(0x20)
                text.append(contentsOf: mechanism.utf8)
            }
        }
        if policy.takesClientOverride { text.append(contentsOf: "\nXCLIENT \(ClientOverride.attributes)".utf8) }
        text.append("\nHELP")
        return Reply(250, text: text)
    }

    private mutating func startTLS(_ command: ServerCommand) -> Action {
        guard policy.offersStartTLS else { return fail(.notImplemented) }
        guard !client.isTLS else { return fail(.alreadyTLS) }
        guard !command.hasArgument else { return fail(.takesNoArgument) }
        guard hello != nil else { return fail(.sayHello) }
        if isInTransaction { return fail(.nestedMail) }
        stage = .handshake
        return .startTLS(.readyForTLS)
    }
}

// MARK: AUTH

extension ServerSession {
    /// Not before TLS, and once in a session (RFC 4954 §4).
    private var isAuthenticationOffered: Bool {
        guard let authentication = policy.authentication, user == nil else { return false }
        return client.isTLS || authentication.isOfferedWithoutTLS
    }

    private mutating func authenticate(_ command: ServerCommand) -> Action {
        guard let authentication = policy.authentication else { return fail(.notImplemented) }
        guard user == nil else { return fail(.alreadyAuthenticated) }
        // RFC 4954 wants EHLO, but some that log in have said HELO.
        guard hello != nil else { return fail(.sayHello) }
        if case .transaction = stage { return fail(.nestedMail) }
        guard isAuthenticationOffered else { return fail(.authenticationNeedsTLS) }
        let words = command.line[command.argument...].split(separator: 0x20)
        guard let asked = words.first, words.count <= 2 else { return fail(.authenticationSyntax) }
        let name = String(decoding: asked, as: UTF8.self).uppercased()
        guard authentication.mechanisms(isTLS: client.isTLS).contains(name) else { return fail(.unknownMechanism) }
        stage = .authenticating
        // A lone '=' is an initial response without content.
        let initial = words.count == 2 ? String(decoding: words[1], as: UTF8.self) : nil
        return .authenticate(mechanism: name, initial: initial == "=" ? "" : initial)
    }

    private mutating func answer(_ line: UnsafeRawBufferPointer) -> Action {
        guard line.count != 1 || line[0] != 0x2a else {
            stage = .ready
            return fail(.authenticationCancelled)
        }
        return .respond(String(decoding: line, as: UTF8.self))
    }

    /// What the mechanism asks of the client, in base64.
    package func challenge(_ text: String) -> Reply {
        assert(stage == .authenticating)
        return Reply(334, text: Array(text.utf8))
    }

    /// The exchange that `authenticate` began has succeeded. What EHLO said stands: there is no security layer (§4).
    package mutating func authenticated(as user: AuthenticatedUser) -> Action {
        assert(stage == .authenticating)
        stage = .ready
        self.user = user
        return .reply(.authenticated, mayWait: false)
    }

    package mutating func authenticationFailed(_ reply: Reply) -> Action {
        assert(stage == .authenticating)
        stage = .ready
        return reply.code == 421 ? close(reply) : fail(reply)
    }

    /// In bytes: this server's, or less for the user who has logged in.
    package var maximumMessageSize: UInt64 {
        min(policy.maximumMessageSize, user?.maximumMessageSize ?? .max)
    }

    /// By its address, its certificate or its login.
    package var mayRelay: Bool { policy.mayRelay || client.tls?.mayRelay ?? false || user != nil }

    /// With the rights and limits that came after the greeting.
    private var presentPolicy: ServerPolicy {
        guard mayRelay != policy.mayRelay || user != nil else { return policy }
        var present = policy
        present.mayRelay = mayRelay
        present.maximumMessageSize = maximumMessageSize
        return present
    }

    /// Whether it is a report that comes with this envelope.
    package func isForReports(_ envelope: Envelope) -> Bool {
        policy.reportDomain != nil && policy.isForReports(envelope)
    }

    private var relayRefusal: Reply { policy.authentication == nil ? .relayDenied : .authenticationRequired }
}

// MARK: Transactions

extension ServerSession {
    private mutating func mail(_ command: ServerCommand, refusal: (Address?) -> Reply?) -> Action {
        if hello == nil { return fail(.sayHello) }
        if isInTransaction { return fail(.nestedMail) }
        if talksEarly, policy.refusesEarlyTalkers { return close(.earlyTalker) }
        if messages >= policy.maximumMessagesPerSession { return close(.tooManyMessages) }
        forgiven = policy.maximumRecipients + 1
        if policy.authentication?.isRequired == true, user == nil { return fail(.authenticationRequired) }
        switch command.parseMail(presentPolicy, isTLS: client.isTLS) {
        case .failure(let refused):
            return refused.isClientError ? fail(refused.reply) : idle(refused.reply, mayWait: true)
        case .success(let parsed):
            if let refusal = refusal(parsed.reversePath) {
                return refusal.code == 421 ? close(refusal) : idle(refusal, mayWait: true)
            }
            envelope = parsed
            // Only who may send here may send before others (RFC 6710 §4.1).
            let isRaised = envelope.options.priority ?? 0 > 0 && !mayRelay
            if isRaised { envelope.options.priority = 0 }
            stage = .transaction
            return .reply(isRaised ? .senderOkWithoutPriority : .senderOk, mayWait: true)
        }
    }

    private mutating func recipient(
        _ command: ServerCommand, refusal: (Address) -> Reply?, _ reportRefusal: (Address) -> Reply?
    ) -> Action {
        guard case .transaction = stage else { return failWithoutMail() }
        guard mayRelay || policy.reportDomain != nil else { return fail(relayRefusal) }
        let address: Address
        let options: RecipientOptions
        switch command.parseRecipient(policy, mayRelay: mayRelay, smtputf8: envelope.smtputf8) {
        case .failure(let refused): return fail(refused.reply)
        case .success(let parsed): (address, options) = (parsed.address, parsed.options)
        }
        if isKnown(address) { return .reply(.recipientOk, mayWait: true) }
        if policy.reportDomain != nil, policy.isForReports(address) || policy.isForReports(envelope) {
            // A report is about one transaction; it is no mail for anybody else.
            guard envelope.recipients.isEmpty else { return forgive(.tooManyRecipients) }
            if let refusal = reportRefusal(address) { return fail(refusal) }
        } else {
            guard mayRelay else { return fail(relayRefusal) }
            guard envelope.recipients.count < policy.maximumRecipients else { return forgive(.tooManyRecipients) }
            if envelope.reversePath == nil, user == nil,
                envelope.recipients.count >= policy.maximumNullSenderRecipients
            {
                return forgive(.tooManyForReport)
            }
            // No error of the client's within a bound: it can't know the list.
            if let refusal = refusal(address) {
                return refusal == ServerSession.undecided ? .reply(refusal, mayWait: true) : forgive(refusal)
            }
        }
        envelope.recipients.append(address)
        envelope.options.set(options, of: envelope.recipients.count - 1)
        if !manyRecipients.isEmpty { manyRecipients.insert(address.mailboxKey) }
        return .reply(.recipientOk, mayWait: true)
    }

    /// The same recipient named twice gets the message once.
    private mutating func isKnown(_ address: Address) -> Bool {
        let linearLimit = 32
        if envelope.recipients.count < linearLimit {
            return envelope.recipients.contains { $0.isSameMailbox(as: address) }
        }
        if manyRecipients.isEmpty { manyRecipients = Set(envelope.recipients.map(\.mailboxKey)) }
        return manyRecipients.contains(address.mailboxKey)
    }

    private mutating func data(_ command: ServerCommand) -> Action {
        guard case .transaction = stage else { return failWithoutMail(mayWait: false) }
        guard !command.hasArgument else { return fail(.takesNoArgument) }
        guard !envelope.recipients.isEmpty else { return idle(.noRecipients) }
        if envelope.body == .binary { return fail(.binaryNeedsChunks) }
        endRecipients()
        stage = .content
        return .collectMessage(envelope, .startMail)
    }

    var isInTransaction: Bool {
        switch stage {
        case .transaction, .chunks: true
        default: false
        }
    }

    mutating func endTransaction() {
        if isInTransaction { stage = .ready }
        envelope = Envelope(reversePath: nil)
        endRecipients()
    }

    /// No RCPT follows in this transaction.
    mutating func endRecipients() {
        forgiven = 0
        if !manyRecipients.isEmpty { manyRecipients = [] }
    }

    mutating func failWithoutMail(mayWait: Bool = true) -> Action {
        if case .chunks = stage { return fail(.chunksBegan) }
        return hello == nil ? fail(.sayHello) : forgive(.sayMail, mayWait: mayWait)
    }
}

// MARK: Limits

extension ServerSession {
    /// Counts an error of the client's; one too many closes.
    mutating func fail(_ reply: Reply) -> Action {
        errors += 1
        return errors >= policy.maximumErrors ? close(.tooManyErrors) : .reply(reply, mayWait: false)
    }

    /// Refuses without counting it, within a bound.
    private mutating func forgive(_ reply: Reply, mayWait: Bool = true) -> Action {
        guard forgiven > 0 else { return fail(reply) }
        forgiven -= 1
        return .reply(reply, mayWait: mayWait)
    }

    /// Answers a command that moves no mail, and counts it.
    mutating func idle(_ reply: Reply, mayWait: Bool = false) -> Action {
        idleCommands += 1
        guard idleCommands < policy.maximumIdleCommands else { return close(.tooManyIdleCommands) }
        return .reply(reply, mayWait: mayWait)
    }

    mutating func close(_ reply: Reply) -> Action {
        stage = .closed
        return .close(reply)
    }
}
