internal import Primitives

/// The server's state machine for one SMTP session (RFC 5321 §4). It turns command lines into actions, and does no I/O.
///
///     connected ─EHLO─▶ ready ─MAIL─▶ transaction ─RCPT…DATA─▶ content ─messageEnded─▶ ready
///         ▲                │                   └─BDAT─▶ chunks ─BDAT…LAST─▶ messageEnded ─▶ ready
///         │                └──────────────STARTTLS─▶ handshake ─tlsStarted─┐
///         └────────────────────────────────────────────────────────────────┘
///     ready ─AUTH─▶ authenticating ─challenge, respond…─▶ authenticated or authenticationFailed ─▶ ready
///
/// The caller splits lines with `CommandLineScanner`, passes each to `receive`, and performs the actions in order.
/// Replies are flushed when no complete line is left to read, or at once if `mayWait` is false (RFC 2920 §3.2).
///
/// - After `collectMessage` the caller feeds the input to a `ContentCollector`, then calls `messageEnded`.
/// - After `collectChunk` it reads that many bytes, then calls `chunkEnded`, or `messageEnded` for the last chunk.
/// - After `startTLS` it writes the reply, discards all buffered input (RFC 3207 §4.2, CVE-2011-0411), performs the
///   handshake and calls `tlsStarted`.
/// - After `authenticate` it runs the SASL mechanism, calling `challenge` for each step and then `authenticated` or
///   `authenticationFailed` (RFC 4954).
package struct ServerSession: ~Copyable, Sendable {
    package enum Action: Hashable, Sendable {
        /// With `mayWait`, the reply may be batched with the replies to pipelined commands (RFC 2920 §3.2).
        case reply(Reply, mayWait: Bool)
        case startTLS(Reply)
        /// Start a SASL exchange. `initial` is the base64 initial response; nil if AUTH had none.
        case authenticate(mechanism: String, initial: String?)
        /// The client's base64 response to the last `challenge`.
        case respond(String)
        /// A proxy has named its client with XCLIENT: call `startOver` for that client, and send the greeting.
        indirect case startOver(ClientOverride)
        case collectMessage(Envelope, Reply)
        /// Read this BDAT chunk. The reply is sent only afterwards.
        case collectChunk(Envelope, ChunkHeader)
        /// Read and discard this many bytes, then send the reply.
        case skipChunk(UInt64, Reply)
        case close(Reply)
    }

    /// Input that `CommandLineScanner` could not accept as a command line.
    package enum BadLine: Hashable, Sendable { case overlong, bareLineFeed }

    enum Stage: Hashable, Sendable {
        case connected
        case ready
        case transaction
        case content
        /// Between BDAT chunks. If `refusal` is set, the message has failed and its remaining chunks are discarded.
        case chunks(refusal: Reply?)
        case handshake
        case authenticating
        case closed
    }

    package internal(set) var policy: ServerPolicy
    package internal(set) var client: ClientInfo
    /// Nil before EHLO or HELO.
    package internal(set) var hello: ClientHello?
    /// The XCLIENT attributes received so far.
    package internal(set) var override = ClientOverride()
    /// Nil until the client has logged in.
    package internal(set) var user: AuthenticatedUser?
    package private(set) var acceptedMessageCount = 0
    var stage = Stage.connected
    /// The envelope of the open transaction. It is not a payload of `stage`, so that it is mutated in place.
    package internal(set) var envelope = Envelope(reversePath: nil)
    /// The client's errors since its last accepted message.
    package private(set) var errorCount = 0
    private var nonMailCommandCount = 0
    /// The octets of rejected chunks since the last accepted message.
    var skippedChunkBytes: UInt64 = 0
    /// How many more rejections in this transaction do not count as client errors: RCPT and DATA pipelined after a
    /// rejected MAIL, and recipients beyond the limit.
    var uncountedRejectionsLeft = 0
    /// The client sent more input without waiting for the reply to EHLO, or to any command after HELO. It cannot have seen the
    /// offer of PIPELINING, and may be another protocol's client that an attacker has tricked into sending SMTP commands.
    var isEarlyTalker = false
    /// An index of the envelope's recipients for finding duplicates, built once a linear search would be slow.
    var recipientKeys: Set<[UInt8]> = []
    /// The number of RCPT commands in the open transaction that repeated an already accepted recipient.
    var duplicateRecipientCount = 0
    private let addressOnlyMarker = InPlaceAccessMarker()

    package init(policy: ServerPolicy, client: ClientInfo) {
        self.policy = policy
        self.client = client
    }

    /// Returned by `mailRefusal` or `recipientRefusal` if it cannot decide yet. The session is unchanged, and the caller retries
    /// the line later.
    package static let checkPending = Reply(451, 4, 3, 0, "The command has not been checked yet")

    /// The first reply, before any command (§3.1).
    package var greeting: Reply { Reply(220, text: policy.hostname + Array(" ESMTP Baton".utf8)) }

    /// The next line is a SASL response instead of a command.
    package var isAuthenticating: Bool { if case .authenticating = stage { true } else { false } }

    /// True if no transaction is open. Only then may a draining server send 421 at once.
    package var isIdle: Bool {
        switch stage {
        case .transaction, .content, .chunks: false
        case .connected, .ready, .handshake, .authenticating, .closed: true
        }
    }

    /// Handles one command line, without its CRLF. Each closure returns the node's rejection, or nil to accept.
    ///
    /// `mailRefusal` is called at MAIL and `recipientRefusal` at RCPT, except that `reportRefusal` is called for a
    /// recipient in `policy.reportDomain`. `isFollowed` means that the client has already sent more than this line.
    package mutating func receive(
        line: UnsafeRawBufferPointer, isFollowed: Bool = false, mailRefusal: (Address?) -> Reply? = { _ in nil },
        recipientRefusal: (Address) -> Reply? = { _ in nil },
        reportRefusal: (Address) -> Reply? = { _ in .noSuchReportAddress }
    ) -> Action {
        assert(stage != .content && stage != .handshake && stage != .closed, "no command is expected in this stage")
        if case .authenticating = stage { return handleSASLResponse(line) }
        let command = ServerCommand(line)
        if command.verb == .bdat { return handleBDAT(command) }
        if isFollowed, hello?.isExtended != true { isEarlyTalker = true }
        if let refusal = command.malformedLineReply { return rejectAndCountError(refusal) }
        if hello == nil, command.verb == .http { return close(.httpRequestRejected) }
        if policy.requiresTLS, !client.isTLS, !command.verb.isAllowedBeforeTLS {
            return rejectAndCountError(.startTLSFirst)
        }
        switch command.verb {
        case .mail: return handleMail(command, refusal: mailRefusal)
        case .rcpt: return handleRecipient(command, refusal: recipientRefusal, reportRefusal)
        case .data: return handleData(command)
        case .ehlo, .helo: return handleHello(command)
        case .rset:
            guard !command.hasArgument else { return rejectAndCountError(.takesNoArgument) }
            endTransaction()
            return replyToNonMailCommand(.resetOk, mayWait: true)
        case .noop: return replyToNonMailCommand(.resetOk)
        case .help: return replyToNonMailCommand(.help)
        case .vrfy:
            return command.hasArgument ? replyToNonMailCommand(.cannotVerify) : rejectAndCountError(.needsArgument)
        case .quit:
            return command.hasArgument ? rejectAndCountError(.takesNoArgument) : close(Reply(221, 2, 0, 0, "Bye"))
        case .startTLS: return startTLS(command)
        case .auth: return authenticate(command)
        case .xclient: return overrideClient(command)
        case .notOffered, .bdat: return rejectAndCountError(.notImplemented)
        case .http, .unknown: return rejectAndCountError(.unknownCommand)
        }
    }

    package mutating func refuse(_ line: BadLine) -> Action {
        if stage == .authenticating { stage = .ready }
        return switch line {
        case .overlong: rejectAndCountError(.overlongLine)
        case .bareLineFeed: close(.bareLineFeed)
        }
    }

    /// Ends the transaction (§3.3). Call it with the reply to the message's content, or to its last chunk.
    package mutating func messageEnded(_ reply: Reply) {
        assert(stage == .content || awaitsChunk)
        stage = .ready
        endTransaction()
        if reply.isPositive {
            acceptedMessageCount += 1
            errorCount = 0
            nonMailCommandCount = 0
            skippedChunkBytes = 0
        }
    }

    /// Call it after a successful handshake. The session forgets everything from before TLS (RFC 3207 §4.2).
    package mutating func tlsStarted(_ tls: TLSInfo) {
        assert(stage == .handshake)
        client.tls = tls
        hello = nil
        user = nil
        isEarlyTalker = false
        uncountedRejectionsLeft = 0
        stage = .connected
    }

    /// Cancels `startTLS` because the server has no capacity for a handshake, and returns the reply to send instead.
    /// The client may try again, or continue without TLS where that is allowed (RFC 3207 §4).
    package mutating func tlsUnavailable() -> Reply {
        assert(stage == .handshake)
        stage = .ready
        return Reply(454, 4, 7, 0, "Cannot start a TLS handshake now, try again later")
    }
}

// MARK: Limits

extension ServerSession {
    /// Sends a rejection that counts as a client error, and closes the session at `maximumErrors`.
    mutating func rejectAndCountError(_ reply: Reply) -> Action {
        errorCount += 1
        return errorCount >= policy.maximumErrors ? close(.tooManyErrors) : .reply(reply, mayWait: false)
    }

    /// Sends a rejection without counting it as a client error, until `uncountedRejectionsLeft` is used up.
    mutating func rejectWithoutCountingError(_ reply: Reply, mayWait: Bool = true) -> Action {
        guard uncountedRejectionsLeft > 0 else { return rejectAndCountError(reply) }
        uncountedRejectionsLeft -= 1
        return .reply(reply, mayWait: mayWait)
    }

    /// Replies to a command that transfers no mail, such as NOOP, and closes the session at `maximumNonMailCommands`.
    mutating func replyToNonMailCommand(_ reply: Reply, mayWait: Bool = false) -> Action {
        nonMailCommandCount += 1
        guard nonMailCommandCount < policy.maximumNonMailCommands else { return close(.tooManyNonMailCommands) }
        return .reply(reply, mayWait: mayWait)
    }

    mutating func close(_ reply: Reply) -> Action {
        stage = .closed
        return .close(reply)
    }
}
