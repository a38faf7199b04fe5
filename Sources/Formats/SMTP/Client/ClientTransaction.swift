/// One transaction of a `ClientSession`: which reply it expects next, and what each reply decides.
///
/// Replies arrive in the order `RSET? MAIL RCPT… DATA .`, and `step` says which is next. With pipelining all commands
/// up to DATA are written at once; otherwise each is written after the reply to the previous one. With CHUNKING (RFC
/// 3030) there is no DATA, and each chunk gets a reply.
struct ClientTransaction: Sendable {
    enum Step: Hashable {
        /// Nothing is written yet.
        case queued
        case reset, mail
        case recipient(Int)
        case data
        /// DATA got 354. The content is being sent, or the final dot awaits permission.
        case content
        case finalDot
        /// DATA got 354 although no recipient was accepted, so an empty message is sent (RFC 2920 §3.1).
        case emptyDot

        /// The success code expected for MAIL, RCPT or DATA. The parser skips the text of a reply with this code.
        var expectedSuccessCode: Int? {
            switch self {
            case .mail, .recipient: 250
            case .data: 354
            default: nil
            }
        }
    }

    enum FinalDotPermission: Hashable { case awaited, granted, refused }

    /// What the session has to do after a reply.
    enum NextAction {
        case proceed, sendContent, sendEmptyDot
        /// Every recipient has a result. `usable` says whether the connection can be reused.
        case ended(usable: Bool)
    }

    let request: TransactionRequest
    private(set) var step = Step.queued
    var permission = FinalDotPermission.awaited
    var contentSent = false
    /// Chunks sent minus chunks answered. Negative while replies arrive before the caller reports `contentSent`.
    var unansweredChunks = 0
    /// The upstream's transaction is still open, so RSET must precede the next MAIL.
    private(set) var needsReset = false
    /// The upstream sent 421 or the connection was lost. Used to compute `staleConnection`.
    private(set) var endedByPeer = false

    private var capabilities = Capabilities()
    private var pipelined = false
    private var isChunked = false
    /// Empty until the first recipient has an outcome.
    private var results: [RecipientResult] = []
    private var acceptedCount = 0
    private var mailRefused = false

    init(_ request: TransactionRequest) { self.request = request }

    var stage: Stage {
        switch step {
        case .queued, .reset, .mail: .mail
        case .recipient: .rcpt
        case .data: .data
        case .content, .emptyDot: .content
        case .finalDot: .finalDot
        }
    }

    var isMailAnswered: Bool {
        switch step {
        case .queued, .reset, .mail: false
        default: true
        }
    }

    var acceptedRecipients: [Int] {
        request.recipients.indices.filter { results.isEmpty || results[$0].outcome == .notSent(.undecided, nil) }
    }

    /// Writes the first commands.
    mutating func open(
        _ offers: Capabilities, reset: Bool, pipelined: Bool, isChunked: Bool, into output: inout [UInt8]
    ) {
        self.capabilities = offers
        self.pipelined = pipelined
        self.isChunked = isChunked
        step = reset ? .reset : .mail
        if reset { output.append(text: "RSET\r\n") }
        if pipelined {
            output.append(mail: request, offers)
            for index in request.recipients.indices { output.append(recipient: index, of: request, offers) }
            if !isChunked { output.append(text: "DATA\r\n") }
        } else if !reset {
            output.append(mail: request, offers)
        }
    }

    /// Records that the final dot has been written.
    mutating func markFinalDotSent() {
        step = .finalDot
    }

    mutating func handle(_ reply: Reply, into output: inout [UInt8]) -> NextAction {
        // 421 can follow any command (RFC 5321 §3.8). After the final dot it defers the message; earlier, it means 'not sent'.
        if reply.code == 421, step != .finalDot {
            endedByPeer = true
            stop(.closing, reply)
            return .ended(usable: false)
        }
        switch step {
        case .queued: return stopOnUnexpectedReply(reply)
        case .reset:
            guard reply.isSuccess else { return stopOnUnexpectedReply(reply) }
            step = .mail
            if !pipelined { output.append(mail: request, capabilities) }
            return .proceed
        case .mail: return handleMailReply(reply, into: &output)
        case .recipient(let index): return handleRecipientReply(index, reply, into: &output)
        case .data: return handleDataReply(reply)
        case .content where isChunked && reply.isSuccess: return handleChunkReply(reply)
        case .content:
            // An early reply: some servers reject a message before its end, and then disconnect.
            guard reply.code >= 400 else { return stopOnUnexpectedReply(reply) }
            applyReply(reply, at: .content)
            return .ended(usable: false)
        case .finalDot where unansweredChunks > 0: return handleChunkReply(reply)
        case .finalDot:
            if (300..<400).contains(reply.code) {
                stop(.protocolError("'\(reply)' to the final dot"), reply)
                return .ended(usable: false)
            }
            applyReply(reply, at: .finalDot)
            return .ended(usable: reply.code != 421)
        case .emptyDot: return .ended(usable: reply.code < 300 || reply.code >= 400)
        }
    }

    private mutating func handleMailReply(_ reply: Reply, into output: inout [UInt8]) -> NextAction {
        if reply.isSuccess {
            step = .recipient(0)
            if !pipelined { output.append(recipient: 0, of: request, capabilities) }
            return .proceed
        }
        guard reply.code >= 400 else { return stopOnUnexpectedReply(reply) }
        applyReply(reply, at: .mail)
        mailRefused = true
        guard pipelined else { return .ended(usable: true) }
        step = .recipient(0)
        return .proceed
    }

    private mutating func handleRecipientReply(_ index: Int, _ reply: Reply, into output: inout [UInt8]) -> NextAction {
        guard !(300..<400).contains(reply.code) else { return stopOnUnexpectedReply(reply) }
        if reply.isSuccess {
            // A server that accepts RCPT after rejecting MAIL is broken, so the message is not sent to it.
            guard !mailRefused else { return .ended(usable: false) }
            acceptedCount += 1
        } else if !mailRefused {
            if results.isEmpty { resolveUndecidedRecipients(RecipientResult(.notSent(.undecided, nil), at: .mail)) }
            results[index] = classify(recipient: reply)
        }
        if index + 1 < request.recipients.count {
            step = .recipient(index + 1)
            if !pipelined { output.append(recipient: index + 1, of: request, capabilities) }
            return .proceed
        }
        if isChunked {
            guard acceptedCount > 0 else {
                needsReset = !mailRefused
                return .ended(usable: true)
            }
            step = .content
            return .sendContent
        }
        if !pipelined {
            guard acceptedCount > 0 else {
                needsReset = true
                return .ended(usable: true)
            }
            output.append(text: "DATA\r\n")
        }
        step = .data
        return .proceed
    }

    /// Handles the reply to a chunk. If one chunk is rejected, the whole message has failed (RFC 3030 §2).
    private mutating func handleChunkReply(_ reply: Reply) -> NextAction {
        unansweredChunks -= 1
        guard !reply.isSuccess else {
            return contentSent && unansweredChunks < 0 ? stopOnUnexpectedReply(reply) : .proceed
        }
        applyReply(reply, at: .content)
        return .ended(usable: false)
    }

    private func classify(recipient reply: Reply) -> RecipientResult {
        if acceptedCount > 0, reply.indicatesFullTransaction {
            return RecipientResult(.notSent(.tooManyRecipients, reply), at: .rcpt)
        }
        return RecipientResult(reply.isPermanent ? .failed(reply) : .deferred(reply), at: .rcpt)
    }

    private mutating func handleDataReply(_ reply: Reply) -> NextAction {
        switch reply.code {
        case 300..<400:
            guard !mailRefused else { return .ended(usable: false) }
            guard acceptedCount > 0 else {
                step = .emptyDot
                return .sendEmptyDot
            }
            step = .content
            return .sendContent
        case 400...:
            applyReply(reply, at: .data)
            needsReset = !mailRefused
            return .ended(usable: true)
        default: return stopOnUnexpectedReply(reply)
        }
    }

    /// Applies the reply to every recipient that is still undecided.
    private mutating func applyReply(_ reply: Reply, at stage: Stage) {
        let outcome: RecipientResult.Outcome =
            reply.isSuccess ? .delivered(reply) : reply.isPermanent ? .failed(reply) : .deferred(reply)
        resolveUndecidedRecipients(RecipientResult(outcome, at: stage))
    }

    private mutating func stopOnUnexpectedReply(_ reply: Reply) -> NextAction {
        stop(.protocolError("unexpected reply"), reply)
        return .ended(usable: false)
    }

    /// Aborts the transaction. Undecided recipients become 'not sent', or 'unanswered' if the final dot was written.
    mutating func stop(_ reason: NotSentReason, _ reply: Reply? = nil) {
        if case .connectionLost = reason { endedByPeer = true }
        switch step {
        case .finalDot: resolveUndecidedRecipients(RecipientResult(.unanswered(reason.description), at: .finalDot))
        default: resolveUndecidedRecipients(RecipientResult(.notSent(reason, reply), at: stage))
        }
    }

    private mutating func resolveUndecidedRecipients(_ result: RecipientResult) {
        if results.isEmpty {
            results = request.recipients.map { _ in result }
            return
        }
        for index in results.indices {
            if case .notSent(.undecided, _) = results[index].outcome { results[index] = result }
        }
    }

    func result(usable: Bool, stale: Bool) -> TransactionResult {
        TransactionResult(id: request.id, recipients: results, connectionUsable: usable, staleConnection: stale)
    }
}
