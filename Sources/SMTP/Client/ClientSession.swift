internal import Primitives

/// One connection to an upstream: greeting, EHLO, perhaps STARTTLS and AUTH, then transactions one after another (RFC 5321 §3).
/// Pure: the shell carries out the actions in their order and reports what happened.
///
///     greeting ─220─▶ EHLO ─250─▶ [STARTTLS ─220─▶ handshake ─▶ EHLO] ─▶ [AUTH ─235─▶] ready
///     ready ─begin─▶ MAIL RCPT… DATA ─354─▶ content ─contentSent and permitFinalDot─▶ final dot ─reply─▶ finished, ready
///
/// In chunks (RFC 3030) there is no DATA: `BDAT n` goes before each piece of the content, and `BDAT 0 LAST` is the final dot.
///
/// - Pipelined (RFC 2920) all commands of a transaction are one write, and the next transaction's travel behind the
///   final dot of the one before. The next may begin at any time after the first did; it is written when it may be.
/// - The final dot is written only with the shell's word that the attempt is committed. Without it the connection is
///   dropped, which is the only way to take a message back after DATA.
/// - Before the dot a lost connection means 'not sent', after it 'unanswered'. Nothing else decides a duplicate.
/// - Every transaction that began gets exactly one `finished`, and a connection that ends gets one `close`.
package struct ClientSession: ~Copyable, Sendable {
    package enum TLS: Hashable, Sendable {
        /// No STARTTLS: none wanted, or the connection is inside TLS already.
        case off
        /// When offered, and in the clear when the upstream refuses it.
        case opportunistic
        case required
    }

    package struct Configuration: Hashable, Sendable {
        /// Our name in EHLO.
        package var helo: [UInt8]
        package var tls: TLS
        /// Use PIPELINING when offered.
        package var pipelining: Bool
        /// Send content by BDAT when it is offered, and PIPELINING too.
        package var chunking: Bool
        /// Log in, by the first of these that is offered; empty: no login.
        package var mechanisms: [String]

        package init(
            helo: String, tls: TLS = .off, pipelining: Bool = true, chunking: Bool = false, mechanisms: [String] = []
        ) {
            self.mechanisms = mechanisms
            self.helo = Array(helo.utf8)
            self.tls = tls
            self.pipelining = pipelining
            self.chunking = chunking
            precondition(self.helo.allSatisfy { $0 > 0x20 && $0 < 0x7f }, "a host name has no blanks")
        }
    }

    package enum Event: Sendable {
        case reply(Reply)
        case begin(TransactionRequest)
        /// The content of this transaction is in the connection's hands, all but the final dot; in so many chunks.
        case contentSent(UInt64, chunks: Int = 0)
        /// The attempt is committed: this transaction's final dot may be written. May come any time after `begin`.
        case permitFinalDot(UInt64)
        /// It will not be; before the dot this drops the connection, after it it has no effect.
        case refuseFinalDot(UInt64)
        case tlsStarted
        /// Answers `authenticate`, in base64: nil when there is nothing to say before the upstream does, or when its challenge
        /// was wrong. `isComplete`: the mechanism is content, and a 235 may be believed.
        case authenticate(String?, isComplete: Bool)
        /// The deadline of the last `wait` passed.
        case timedOut
        /// The connection ended or broke; the text is for people.
        case connectionEnded(String)
        /// Say QUIT and close, once the transactions that began are finished.
        case quit
    }

    package enum Action: Hashable, Sendable {
        case write([UInt8])
        /// Stream the content in dot-stuffed form, or with `sendsChunks` by `ChunkWriter`, then say `contentSent`.
        case sendContent(UInt64)
        /// Write `endOfContent` behind this transaction's content.
        case writeDot(UInt64)
        /// Begin the TLS handshake as client, then say `tlsStarted`; bytes that came before it are thrown away.
        case startTLS
        /// The mechanism is to answer this challenge, in base64; nil: its initial response, if it has one.
        case authenticate(mechanism: String, challenge: String?)
        indirect case ready(Capabilities)
        /// Replaces the deadline before it, counted from now.
        case wait(Deadline)
        case finished(TransactionResult)
        /// The connection never became ready.
        indirect case failed(UpstreamFailure)
        /// The last action: close, after what was written.
        case close
    }

    /// What is waited for; `ClientTimeouts.limit` says how long.
    package enum Deadline: Hashable, Sendable { case greeting, command, data, finalDot, none }

    enum Phase: Hashable { case greeting, ehlo, helo, startTLS, handshake, login, open, closed }

    package let configuration: Configuration
    package internal(set) var capabilities = Capabilities()
    package internal(set) var isEncrypted = false
    /// Transactions that ended on this connection.
    package private(set) var completed = 0

    var phase = Phase.greeting
    var parser = ReplyParser()
    var login = ClientLogin()
    /// Two values rather than a state's payload, so that they change in place. No `next` without a `current`.
    private var current: ClientTransaction?
    private var next: ClientTransaction?
    private var needsReset = false
    private var quitting = false
    /// What is to be written in this turn, in one piece.
    var burst: [UInt8] = []
    private var lastDeadline = Deadline.none
    var heard = false
    private let layout = AddressOnly()

    package init(_ configuration: Configuration) {
        self.configuration = configuration
    }

    /// What to wait for before the first event.
    package mutating func start(_ actions: inout [Action]) { settle(&actions) }

    package var isReady: Bool { phase == .open }
    package var isClosed: Bool { phase == .closed }
    /// Ready and without a transaction.
    package var isIdle: Bool { phase == .open && current == nil }
    /// Another transaction may begin: at once, or behind the present one.
    package var mayBegin: Bool { phase == .open && !quitting && next == nil }
    /// Whether a transaction that begins now is written before the present one is answered.
    package var pipelines: Bool { capabilities.pipelining && configuration.pipelining }
    /// Whether content goes by BDAT here.
    package var sendsChunks: Bool { configuration.chunking && capabilities.chunking && pipelines }
    package var endOfContent: [UInt8] { sendsChunks ? Self.lastChunk : Self.finalDot }
    private static let lastChunk = Array("BDAT 0 LAST\r\n".utf8)
    private static let finalDot = Array(".\r\n".utf8)
    /// The recipients of the present transaction that the upstream has taken, by their index in the request.
    package var acceptedRecipients: [Int] { current?.acceptedRecipients ?? [] }

    package var stage: Stage {
        switch phase {
        case .greeting: .greeting
        case .ehlo, .helo: .ehlo
        case .startTLS, .handshake: .startTLS
        case .login: .login
        case .open, .closed: current?.stage ?? .mail
        }
    }

    /// Takes what arrived, all of it.
    package mutating func receive(_ bytes: UnsafeRawBufferPointer, _ actions: inout [Action]) {
        var rest = bytes
        do throws(ReplyParser.Malformed) {
            while !rest.isEmpty, phase != .closed {
                // Whatever follows the reply to STARTTLS in the clear may be an attacker's (CVE-2011-0411).
                if phase == .handshake { break }
                let (consumed, reply) = try parser.next(rest, routine: current?.step.routineCode)
                rest = UnsafeRawBufferPointer(rebasing: rest[consumed...])
                guard let reply else { break }
                handleReply(reply, &actions)
            }
        } catch {
            end(.protocolError(error.description), &actions)
        }
        settle(&actions)
    }

    package mutating func handle(_ event: Event, _ actions: inout [Action]) {
        switch event {
        case .reply(let reply): handleReply(reply, &actions)
        case .begin(let request): begin(request, &actions)
        case .contentSent(let id, let chunks):
            if current?.request.id == id, current?.step == .content {
                current?.contentSent = true
                current?.chunksDue += chunks
                if let due = current?.chunksDue, due < 0 {
                    end(.protocolError("more replies than chunks"), &actions)
                } else {
                    finishIfPermitted(&actions)
                }
            }
        case .permitFinalDot(let id): permit(id, .granted, &actions)
        case .refuseFinalDot(let id): permit(id, .refused, &actions)
        case .tlsStarted: tlsStarted()
        case .authenticate(let answer, let isComplete):
            if phase == .login { logIn(login.answer(answer, isComplete: isComplete), &actions) }
        case .timedOut: end(.timedOut, &actions)
        case .connectionEnded(let text): end(.connectionLost(text), &actions)
        case .quit:
            quitting = true
            quitIfIdle(&actions)
        }
        settle(&actions)
    }

    /// Ends a turn: one write, and the deadline if it is another one or begins anew.
    private mutating func settle(_ actions: inout [Action]) {
        flush(&actions)
        let deadline = self.deadline
        if phase != .closed, deadline != lastDeadline || (heard && deadline != .none) {
            actions.append(.wait(deadline))
        }
        lastDeadline = deadline
        heard = false
    }

    private mutating func flush(_ actions: inout [Action]) {
        guard !burst.isEmpty else { return }
        actions.append(.write(burst))
        burst = []
    }

    private var deadline: Deadline {
        switch phase {
        case .greeting: .greeting
        case .ehlo, .helo, .startTLS, .handshake, .login: .command
        case .closed: .none
        case .open:
            switch current?.step {
            case nil, .queued: .none
            case .reset, .mail, .recipient, .data: .command
            case .content: current?.contentSent == true ? .none : .data
            case .finalDot, .emptyDot: .finalDot
            }
        }
    }
}

// Its end.
extension ClientSession {
    mutating func close(_ actions: inout [Action]) {
        flush(&actions)
        phase = .closed
        actions.append(.close)
    }

    /// The connection is lost, silent or talks nonsense.
    private mutating func end(_ reason: NotSent, _ actions: inout [Action]) {
        switch phase {
        case .closed: return
        case .open:
            current?.stop(reason)
            conclude(usable: false, &actions)
        default:
            burst = []
            actions.append(.failed(UpstreamFailure(stage: stage, text: reason.description)))
            close(&actions)
        }
    }
}

// Transactions.
extension ClientSession {
    private mutating func begin(_ request: TransactionRequest, _ actions: inout [Action]) {
        guard mayBegin else {
            assert(phase == .closed || quitting, "begin without mayBegin")
            var transaction = ClientTransaction(request)
            transaction.stop(.connectionLost("the session has ended"))
            return actions.append(.finished(transaction.result(usable: false, stale: completed > 0)))
        }
        if let refusal = request.refusal(capabilities) {
            let results = request.recipients.map { _ in RecipientResult(.failed(refusal), at: .mail) }
            return actions.append(
                .finished(TransactionResult(id: request.id, recipients: results, connectionUsable: true)))
        }
        guard !request.recipients.isEmpty else {
            return actions.append(.finished(ClientTransaction(request).result(usable: true, stale: false)))
        }
        if current == nil {
            current = ClientTransaction(request)
            openCurrent(&actions)
        } else {
            next = ClientTransaction(request)
            if current?.step == .finalDot || current?.step == .emptyDot { openNext() }
        }
    }

    private mutating func openCurrent(_ actions: inout [Action]) {
        guard current?.permission != .refused else { return drop(&actions) }
        let (pipelined, isChunked) = (pipelines, sendsChunks)
        current?.open(
            capabilities, reset: needsReset, pipelined: pipelined, isChunked: isChunked, into: &burst)
        needsReset = false
    }

    /// Behind a dot, which ends what was open at the upstream, so without RSET.
    private mutating func openNext() {
        guard pipelines, next?.permission != .refused else { return }
        let isChunked = sendsChunks
        next?.open(capabilities, reset: false, pipelined: true, isChunked: isChunked, into: &burst)
    }

    mutating func takeOpen(_ reply: Reply, _ actions: inout [Action]) {
        switch current?.handle(reply, into: &burst) {
        case nil: close(&actions)  // Nothing was asked: 421 for idling too long, or nonsense.
        case .goOn: break
        case .sendContent:
            guard current?.permission != .refused, let id = current?.request.id else { return drop(&actions) }
            actions.append(.sendContent(id))
        case .sendEmptyDot:
            burst.append(text: ".\r\n")
            openNext()
        case .ended(let usable): conclude(usable: usable, &actions)
        }
    }

    private mutating func permit(
        _ id: UInt64, _ permission: ClientTransaction.Permission, _ actions: inout [Action]
    ) {
        if current?.request.id == id, current?.step != .finalDot {
            current?.permission = permission
            if permission == .refused { drop(&actions) } else { finishIfPermitted(&actions) }
        } else if next?.request.id == id {
            next?.permission = permission
            // Nothing of it is written: it goes alone. Otherwise it drops the connection in its turn.
            if permission == .refused, var refused = next, refused.step == .queued {
                next = nil
                refused.stop(.notPermitted)
                actions.append(.finished(refused.result(usable: true, stale: false)))
            }
        }
    }

    private mutating func finishIfPermitted(_ actions: inout [Action]) {
        guard let id = current?.request.id, current?.step == .content, current?.contentSent == true,
            current?.permission == .granted
        else { return }
        current?.finish()
        flush(&actions)
        actions.append(.writeDot(id))
        openNext()
    }

    private mutating func drop(_ actions: inout [Action]) {
        current?.stop(.notPermitted)
        conclude(usable: false, &actions)
    }

    /// The present transaction has all its results.
    private mutating func conclude(usable: Bool, _ actions: inout [Action]) {
        if let done = current.take() {
            let stale = completed > 0 && done.endedByPeer && !done.isMailAnswered
            needsReset = done.leftOpen
            completed += 1
            actions.append(.finished(done.result(usable: usable, stale: stale)))
        }
        guard usable else {
            burst = []
            if var waiting = next.take() {
                // MAIL of the next one was never answered, and a transaction went before it: it was no attempt.
                waiting.stop(.connectionLost("the session ended during the previous transaction"))
                actions.append(.finished(waiting.result(usable: false, stale: true)))
            }
            return close(&actions)
        }
        current = next.take()
        if current?.step == .queued {
            openCurrent(&actions)
        } else if current?.permission == .refused {
            drop(&actions)
        }
        quitIfIdle(&actions)
    }

    mutating func quitIfIdle(_ actions: inout [Action]) {
        guard quitting, phase != .closed, current == nil else { return }
        burst.append(text: "QUIT\r\n")
        close(&actions)
    }
}
