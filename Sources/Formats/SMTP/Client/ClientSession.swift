internal import Primitives

/// The state machine of one connection to an upstream: greeting, EHLO, optional STARTTLS and AUTH, then a sequence of
/// transactions (RFC 5321 §3). It does no I/O: the caller performs the actions in order and reports the events.
///
///     greeting ─220─▶ EHLO ─250─▶ [STARTTLS ─220─▶ handshake ─▶ EHLO] ─▶ [AUTH ─235─▶] ready
///     ready ─begin─▶ MAIL RCPT… DATA ─354─▶ content ─contentSent and permitFinalDot─▶ final dot ─reply─▶ finished, ready
///
/// With CHUNKING (RFC 3030) there is no DATA: `BDAT n` precedes each chunk, and `BDAT 0 LAST` acts as the final dot.
///
/// - With PIPELINING (RFC 2920) all commands of a transaction are one write, and those of the next transaction follow
///   the final dot. The caller may begin the next transaction early; its commands are held back until then.
/// - The final dot is written only after the caller confirms that the attempt is committed. If the caller refuses, the
///   connection is dropped, which is the only way to withdraw a message after DATA.
/// - A connection that is lost before the final dot means 'not sent', and after it 'unanswered'. Only 'unanswered' can
///   cause a duplicate.
/// - Every transaction that began gets exactly one `finished`, and a connection that ends gets one `close`.
package struct ClientSession: ~Copyable, Sendable {
    package enum TLS: Hashable, Sendable {
        /// No STARTTLS, because TLS is not wanted or the connection already uses it.
        case off
        /// Use STARTTLS if offered, and continue unencrypted if the upstream rejects it.
        case opportunistic
        case required
    }

    package struct Configuration: Hashable, Sendable {
        /// Our name in EHLO.
        package var helo: [UInt8]
        package var tls: TLS
        package var pipelining: Bool
        /// Send content with BDAT if the upstream offers both CHUNKING and PIPELINING.
        package var chunking: Bool
        /// SASL mechanisms in order of preference; empty for no login.
        package var mechanisms: [String]
        /// Senders to try with MAIL and RSET before the session is ready. The replies are in `senderReplies`.
        package var sendersToCheck: [Address]

        package init(
            helo: String, tls: TLS = .off, pipelining: Bool = true, chunking: Bool = false, mechanisms: [String] = [],
            sendersToCheck: [Address] = []
        ) {
            self.sendersToCheck = sendersToCheck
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
        /// All of this transaction's content except the final dot has been written, in this many BDAT chunks.
        case contentSent(UInt64, chunks: Int = 0)
        /// The attempt is committed: this transaction's final dot may be written. May come any time after `begin`.
        case permitFinalDot(UInt64)
        /// The attempt will not be committed. If the final dot has not been written yet, the connection is dropped; otherwise this
        /// event has no effect.
        case refuseFinalDot(UInt64)
        case tlsStarted
        /// The SASL response for the `authenticate` action, in base64; nil if there is no initial response or the
        /// challenge was invalid. `isComplete` means that the mechanism has finished, so a 235 can be trusted.
        case authenticate(String?, isComplete: Bool)
        /// The deadline of the last `wait` passed.
        case timedOut
        /// The connection ended or failed, with a human-readable reason.
        case connectionEnded(String)
        /// Send QUIT and close once the pending transactions have finished.
        case quit
    }

    package enum Action: Hashable, Sendable {
        case write([UInt8])
        /// Stream the content, dot-stuffed or (if `sendsChunks`) through `ChunkWriter`, then report `contentSent`.
        case sendContent(UInt64)
        /// Write `endOfContent` after this transaction's content.
        case writeDot(UInt64)
        /// Discard any unread input, perform the TLS handshake as client, then report `tlsStarted`.
        case startTLS
        /// Compute the SASL response to this base64 challenge, or the initial response if the challenge is nil.
        case authenticate(mechanism: String, challenge: String?)
        indirect case ready(Capabilities)
        /// Start a new timeout from now, replacing the previous one.
        case wait(TimeoutKind)
        case finished(TransactionResult)
        /// The connection never became ready.
        indirect case failed(ConnectionSetupFailure)
        /// Close the connection after flushing the writes. Always the last action.
        case close
    }

    /// What the session is waiting for. `ClientTimeouts.limit` gives the duration.
    package enum TimeoutKind: Hashable, Sendable { case greeting, command, data, finalDot, none }

    enum Phase: Hashable { case greeting, ehlo, helo, startTLS, handshake, login, sender, reset, open, closed }

    package let configuration: Configuration
    package internal(set) var capabilities = Capabilities()
    /// The text of the upstream's 220 reply.
    package internal(set) var greeting: [UInt8] = []
    package internal(set) var senderReplies: [Reply] = []
    package internal(set) var isEncrypted = false
    /// The number of transactions that have ended on this connection.
    package private(set) var completedTransactionCount = 0

    var phase = Phase.greeting
    var parser = ReplyParser()
    var login = ClientLogin()
    /// The active transaction, and the one queued behind it; `nextTransaction` is nil whenever `currentTransaction` is.
    /// They are properties rather than enum payloads, so that they are mutated in place.
    private var currentTransaction: ClientTransaction?
    private var nextTransaction: ClientTransaction?
    private var needsReset = false
    private var isQuitting = false
    /// The commands that are collected for one write at the end of the current event.
    var output: [UInt8] = []
    private var lastDeadline = TimeoutKind.none
    var hasNewReply = false
    private let addressOnlyMarker = InPlaceAccessMarker()

    package init(_ configuration: Configuration) {
        self.configuration = configuration
    }

    /// Emits the initial timeout. Call it before the first event.
    package mutating func start(_ actions: inout [Action]) { flushAndUpdateDeadline(&actions) }

    package var isClosed: Bool { phase == .closed }
    /// Whether another transaction may begin, either at once or queued after the current one.
    package var mayBeginTransaction: Bool { phase == .open && !isQuitting && nextTransaction == nil }
    /// Whether the next transaction's commands are written before the current one's final reply arrives.
    package var usesPipelining: Bool { capabilities.pipelining && configuration.pipelining }
    package var sendsChunks: Bool { configuration.chunking && capabilities.chunking && usesPipelining }
    package var endOfContent: [UInt8] { sendsChunks ? Self.lastChunk : Self.finalDot }
    private static let lastChunk = Array("BDAT 0 LAST\r\n".utf8)
    private static let finalDot = Array(".\r\n".utf8)
    /// The indices in the request of the current transaction's recipients that the upstream has accepted.
    package var acceptedRecipients: [Int] { currentTransaction?.acceptedRecipients ?? [] }

    package var stage: Stage {
        switch phase {
        case .greeting: .greeting
        case .ehlo, .helo: .ehlo
        case .startTLS, .handshake: .startTLS
        case .login: .login
        case .sender, .reset, .open, .closed: currentTransaction?.stage ?? .mail
        }
    }

    /// Consumes all of these bytes from the upstream.
    package mutating func receive(_ bytes: UnsafeRawBufferPointer, _ actions: inout [Action]) {
        var rest = bytes
        do throws(ReplyParser.Malformed) {
            while !rest.isEmpty, phase != .closed {
                // Ignore plaintext after the reply to STARTTLS, because an attacker may have injected it (CVE-2011-0411).
                if phase == .handshake { break }
                let (consumed, reply) = try parser.next(rest, routine: currentTransaction?.step.expectedSuccessCode)
                rest = UnsafeRawBufferPointer(rebasing: rest[consumed...])
                guard let reply else { break }
                handleReply(reply, &actions)
            }
        } catch {
            end(.protocolError(error.description), &actions)
        }
        flushAndUpdateDeadline(&actions)
    }

    package mutating func handle(_ event: Event, _ actions: inout [Action]) {
        switch event {
        case .reply(let reply): handleReply(reply, &actions)
        case .begin(let request): begin(request, &actions)
        case .contentSent(let id, let chunks):
            if currentTransaction?.request.id == id, currentTransaction?.step == .content {
                currentTransaction?.contentSent = true
                currentTransaction?.unansweredChunks += chunks
                if let due = currentTransaction?.unansweredChunks, due < 0 {
                    end(.protocolError("more replies than chunks"), &actions)
                } else {
                    sendFinalDotIfPermitted(&actions)
                }
            }
        case .permitFinalDot(let id): setFinalDotPermission(id, .granted, &actions)
        case .refuseFinalDot(let id): setFinalDotPermission(id, .refused, &actions)
        case .tlsStarted: tlsStarted()
        case .authenticate(let answer, let isComplete):
            if phase == .login { logIn(login.answer(answer, isComplete: isComplete), &actions) }
        case .timedOut: end(.timedOut, &actions)
        case .connectionEnded(let text): end(.connectionLost(text), &actions)
        case .quit:
            isQuitting = true
            quitIfIdle(&actions)
        }
        flushAndUpdateDeadline(&actions)
    }

    /// Ends the handling of an event: emits one write, and a `wait` if the deadline changed or a reply restarts it.
    private mutating func flushAndUpdateDeadline(_ actions: inout [Action]) {
        flush(&actions)
        let deadline = self.deadline
        if phase != .closed, deadline != lastDeadline || (hasNewReply && deadline != .none) {
            actions.append(.wait(deadline))
        }
        lastDeadline = deadline
        hasNewReply = false
    }

    private mutating func flush(_ actions: inout [Action]) {
        guard !output.isEmpty else { return }
        actions.append(.write(output))
        output = []
    }

    private var deadline: TimeoutKind {
        switch phase {
        case .greeting: .greeting
        case .ehlo, .helo, .startTLS, .handshake, .login, .sender, .reset: .command
        case .closed: .none
        case .open:
            switch currentTransaction?.step {
            case nil, .queued: .none
            case .reset, .mail, .recipient, .data: .command
            case .content: currentTransaction?.contentSent == true ? .none : .data
            case .finalDot, .emptyDot: .finalDot
            }
        }
    }
}

// Closing.
extension ClientSession {
    mutating func close(_ actions: inout [Action]) {
        flush(&actions)
        phase = .closed
        actions.append(.close)
    }

    /// Ends the session after a lost connection, a timeout or a protocol error.
    private mutating func end(_ reason: NotSentReason, _ actions: inout [Action]) {
        switch phase {
        case .closed: return
        case .open:
            currentTransaction?.stop(reason)
            finishTransaction(usable: false, &actions)
        default:
            output = []
            actions.append(.failed(ConnectionSetupFailure(stage: stage, text: reason.description)))
            close(&actions)
        }
    }
}

// Transactions.
extension ClientSession {
    private mutating func begin(_ request: TransactionRequest, _ actions: inout [Action]) {
        guard mayBeginTransaction else {
            assert(phase == .closed || isQuitting, "begin without mayBegin")
            var transaction = ClientTransaction(request)
            transaction.stop(.connectionLost("the session has ended"))
            return actions.append(.finished(transaction.result(usable: false, stale: completedTransactionCount > 0)))
        }
        if let refusal = request.refusal(capabilities) {
            let results = request.recipients.map { _ in RecipientResult(.failed(refusal), at: .mail) }
            return actions.append(
                .finished(TransactionResult(id: request.id, recipients: results, connectionUsable: true)))
        }
        guard !request.recipients.isEmpty else {
            return actions.append(.finished(ClientTransaction(request).result(usable: true, stale: false)))
        }
        if currentTransaction == nil {
            currentTransaction = ClientTransaction(request)
            startCurrentTransaction(&actions)
        } else {
            nextTransaction = ClientTransaction(request)
            if currentTransaction?.step == .finalDot || currentTransaction?.step == .emptyDot {
                pipelineNextTransaction()
            }
        }
    }

    private mutating func startCurrentTransaction(_ actions: inout [Action]) {
        guard currentTransaction?.permission != .refused else { return dropConnection(&actions) }
        let (pipelined, isChunked) = (usesPipelining, sendsChunks)
        currentTransaction?.open(
            capabilities, reset: needsReset, pipelined: pipelined, isChunked: isChunked, into: &output)
        needsReset = false
    }

    /// Pipelines the next transaction after a final dot. The dot resets the upstream's state, so no RSET is needed.
    private mutating func pipelineNextTransaction() {
        guard usesPipelining, nextTransaction?.permission != .refused else { return }
        let isChunked = sendsChunks
        nextTransaction?.open(capabilities, reset: false, pipelined: true, isChunked: isChunked, into: &output)
    }

    mutating func handleTransactionReply(_ reply: Reply, _ actions: inout [Action]) {
        switch currentTransaction?.handle(reply, into: &output) {
        case nil: close(&actions)  // Unsolicited: an idle timeout's 421, or a protocol error.
        case .proceed: break
        case .sendContent:
            guard currentTransaction?.permission != .refused, let id = currentTransaction?.request.id else {
                return dropConnection(&actions)
            }
            actions.append(.sendContent(id))
        case .sendEmptyDot:
            output.append(text: ".\r\n")
            pipelineNextTransaction()
        case .ended(let usable): finishTransaction(usable: usable, &actions)
        }
    }

    private mutating func setFinalDotPermission(
        _ id: UInt64, _ permission: ClientTransaction.FinalDotPermission, _ actions: inout [Action]
    ) {
        if currentTransaction?.request.id == id, currentTransaction?.step != .finalDot {
            currentTransaction?.permission = permission
            if permission == .refused { dropConnection(&actions) } else { sendFinalDotIfPermitted(&actions) }
        } else if nextTransaction?.request.id == id {
            nextTransaction?.permission = permission
            // If none of its commands is written yet, only this transaction ends. Otherwise the connection is dropped
            // when the transaction becomes current.
            if permission == .refused, var refused = nextTransaction, refused.step == .queued {
                nextTransaction = nil
                refused.stop(.notPermitted)
                actions.append(.finished(refused.result(usable: true, stale: false)))
            }
        }
    }

    private mutating func sendFinalDotIfPermitted(_ actions: inout [Action]) {
        guard let id = currentTransaction?.request.id, currentTransaction?.step == .content,
            currentTransaction?.contentSent == true,
            currentTransaction?.permission == .granted
        else { return }
        currentTransaction?.markFinalDotSent()
        flush(&actions)
        actions.append(.writeDot(id))
        pipelineNextTransaction()
    }

    private mutating func dropConnection(_ actions: inout [Action]) {
        currentTransaction?.stop(.notPermitted)
        finishTransaction(usable: false, &actions)
    }

    /// Reports the results of the current transaction, then starts the next one or closes.
    private mutating func finishTransaction(usable: Bool, _ actions: inout [Action]) {
        if let done = currentTransaction.take() {
            let stale = completedTransactionCount > 0 && done.endedByPeer && !done.isMailAnswered
            needsReset = done.needsReset
            completedTransactionCount += 1
            actions.append(.finished(done.result(usable: usable, stale: stale)))
        }
        guard usable else {
            output = []
            if var waiting = nextTransaction.take() {
                // The next transaction's MAIL was never answered, so report a stale connection, which does not count as an attempt.
                waiting.stop(.connectionLost("the session ended during the previous transaction"))
                actions.append(.finished(waiting.result(usable: false, stale: true)))
            }
            return close(&actions)
        }
        currentTransaction = nextTransaction.take()
        if currentTransaction?.step == .queued {
            startCurrentTransaction(&actions)
        } else if currentTransaction?.permission == .refused {
            dropConnection(&actions)
        }
        quitIfIdle(&actions)
    }

    mutating func quitIfIdle(_ actions: inout [Action]) {
        guard isQuitting, phase != .closed, currentTransaction == nil else { return }
        output.append(text: "QUIT\r\n")
        close(&actions)
    }
}
