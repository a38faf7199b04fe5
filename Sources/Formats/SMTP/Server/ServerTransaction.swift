internal import Primitives

/// MAIL, RCPT and DATA (RFC 5321 §3.3).
extension ServerSession {
    mutating func handleMail(_ command: ServerCommand, refusal: (Address?) -> Reply?) -> Action {
        if needsHello { return rejectAndCountError(.helloRequired) }
        if isInTransaction { return rejectAndCountError(.nestedMail) }
        if isEarlyTalker, policy.refusesEarlyTalkers { return close(.earlyTalker) }
        if acceptedMessageCount >= policy.maximumMessagesPerSession { return close(.tooManyMessages) }
        uncountedRejectionsLeft = policy.maximumRecipients + 1
        if policy.authentication?.isRequired == true, user == nil {
            return rejectAndCountError(.authenticationRequired)
        }
        switch command.parseMail(effectivePolicy, isTLS: client.isTLS) {
        case .failure(let refused):
            return refused.isClientError
                ? rejectAndCountError(refused.reply) : replyToNonMailCommand(refused.reply, mayWait: true)
        case .success(let parsed):
            if let refusal = refusal(parsed.reversePath) {
                if refusal == ServerSession.checkPending { return .reply(refusal, mayWait: true) }
                return refusal.code == 421 ? close(refusal) : replyToNonMailCommand(refusal, mayWait: true)
            }
            envelope = parsed
            // Only clients that may relay may raise the priority (RFC 6710 §4.1).
            let isRaised = envelope.options.priority ?? 0 > 0 && !mayRelay
            if isRaised { envelope.options.priority = 0 }
            stage = .transaction
            return .reply(isRaised ? .senderOkWithoutPriority : .senderOk, mayWait: true)
        }
    }

    mutating func handleRecipient(
        _ command: ServerCommand, refusal: (Address) -> Reply?, _ reportRefusal: (Address) -> Reply?
    ) -> Action {
        guard case .transaction = stage else { return rejectForMissingMailFrom() }
        guard mayRelay || policy.reportDomain != nil else { return rejectAndCountError(relayRefusal) }
        let address: Address
        let options: RecipientOptions
        switch command.parseRecipient(policy, mayRelay: mayRelay, smtputf8: envelope.smtputf8) {
        case .failure(let refused): return rejectAndCountError(refused.reply)
        case .success(let parsed): (address, options) = (parsed.address, parsed.options)
        }
        if isDuplicate(address) { return acceptDuplicateRecipient() }
        if policy.reportDomain != nil, policy.isForReportDomain(address) || policy.isForReportDomain(envelope) {
            // A bounce or complaint concerns one transaction, so an address in `reportDomain` must be its only recipient.
            guard envelope.recipients.isEmpty else { return rejectWithoutCountingError(.tooManyRecipients) }
            if let refusal = reportRefusal(address) { return rejectAndCountError(refusal) }
        } else {
            guard mayRelay else { return rejectAndCountError(relayRefusal) }
            guard envelope.recipients.count < policy.maximumRecipients else {
                return rejectWithoutCountingError(.tooManyRecipients)
            }
            if envelope.reversePath == nil, user == nil,
                envelope.recipients.count >= policy.maximumNullSenderRecipients
            {
                return rejectWithoutCountingError(.tooManyForReport)
            }
            // The client cannot know the suppression list, so these rejections do not count as errors, up to a limit.
            if let refusal = refusal(address) {
                return refusal == ServerSession.checkPending
                    ? .reply(refusal, mayWait: true) : rejectWithoutCountingError(refusal)
            }
        }
        envelope.recipients.append(address)
        envelope.options.set(options, of: envelope.recipients.count - 1)
        if !recipientKeys.isEmpty { recipientKeys.insert(address.mailboxKey) }
        return .reply(.recipientOk, mayWait: true)
    }

    /// Whether the envelope already has this recipient. A repeated recipient gets the message only once.
    private mutating func isDuplicate(_ address: Address) -> Bool {
        let linearLimit = 32
        if envelope.recipients.count < linearLimit {
            return envelope.recipients.contains { $0.isSameMailbox(as: address) }
        }
        if recipientKeys.isEmpty { recipientKeys = Set(envelope.recipients.map(\.mailboxKey)) }
        return recipientKeys.contains(address.mailboxKey)
    }

    /// Accepts a duplicate RCPT. Beyond `maximumRecipients` duplicates in a transaction, each counts as an idle command.
    private mutating func acceptDuplicateRecipient() -> Action {
        guard duplicateRecipientCount < policy.maximumRecipients else {
            return replyToNonMailCommand(.recipientOk, mayWait: true)
        }
        duplicateRecipientCount += 1
        return .reply(.recipientOk, mayWait: true)
    }

    mutating func handleData(_ command: ServerCommand) -> Action {
        guard case .transaction = stage else { return rejectForMissingMailFrom(mayWait: false) }
        guard !command.hasArgument else { return rejectAndCountError(.takesNoArgument) }
        guard !envelope.recipients.isEmpty else { return replyToNonMailCommand(.noRecipients) }
        if envelope.body == .binary { return rejectAndCountError(.binaryNeedsChunks) }
        resetRecipientState()
        stage = .content
        return .collectMessage(envelope, .startMailInput)
    }

    /// Whether the client must still send HELO or EHLO. Like Postfix, Baton lets trusted scripts and devices skip it.
    private var needsHello: Bool { hello == nil && !(mayRelay && policy.malformed == .repair) }

    var isInTransaction: Bool {
        switch stage {
        case .transaction, .chunks: true
        default: false
        }
    }

    mutating func endTransaction() {
        if isInTransaction { stage = .ready }
        envelope = Envelope(reversePath: nil)
        resetRecipientState()
    }

    /// Resets the state that is only needed while RCPT commands may follow.
    mutating func resetRecipientState() {
        uncountedRejectionsLeft = 0
        duplicateRecipientCount = 0
        if !recipientKeys.isEmpty { recipientKeys = [] }
    }

    mutating func rejectForMissingMailFrom(mayWait: Bool = true) -> Action {
        if case .chunks = stage { return rejectAndCountError(.bdatInProgress) }
        return needsHello
            ? rejectAndCountError(.helloRequired) : rejectWithoutCountingError(.mailFromRequired, mayWait: mayWait)
    }
}
