internal import Primitives
internal import SMTP

/// Which of a settlement's verdicts the sender is told about (RFC 3461 §5.2).
extension Settlement {
    /// The cause to report to the sender for this recipient; nil if no report is due or wanted.
    private func reportCause(
        _ verdict: Verdict, _ recipient: UInt32, _ original: borrowing Message
    ) -> DeliveryReport.RecipientOutcome? {
        guard !original.suppressesSenderReports else { return nil }
        let wanted = original.options.recipient(Int(recipient))
        let cause: DeliveryReport.RecipientOutcome
        switch verdict {
        case .delivered:
            guard wanted.wantsNotification(.success), !upstreamSupportsDSN else { return nil }
            return .relayed
        case .deferred, .deferredAfterRejection, .stillWaiting:
            return isDelayWarningDue && wanted.wantsNotification(.delay) ? .delayed : nil
        // Do not bounce for an unsubscribed recipient: list software would conclude that the address is dead.
        case .suppressed(let reply) where reply == Unsubscription.refusal: return nil
        case .failed, .suppressed: cause = .refused
        case .expired: cause = .expired
        case .bouncedByOperator(let reason): cause = .givenUp(reason)
        case .unanswered, .notSent: return nil
        }
        return wanted.wantsNotification(.failure) ? cause : nil
    }

    func isReportDue(_ original: borrowing Message) -> Bool {
        guard original.reversePath != nil else { return false }
        return verdicts.contains { reportCause($0.verdict, $0.recipient, original) != nil }
    }

    /// Whether the report returns the whole message instead of only its header (RFC 3461 §4.3, §6.2; RFC 8689 §5).
    func returnsFullMessage(_ original: borrowing Message) -> Bool {
        mayReturnFullMessage && original.options.returnedContent == .whole
            && original.options.tls != .required
            && original.contentByteCount <= UInt64(DeliveryReport.maximumReturnedMessageSize)
            && verdicts.contains { reportCause($0.verdict, $0.recipient, original)?.isFailure ?? false }
    }

    /// The most bytes of the original message that the report quotes.
    func maximumQuotedBytes(_ original: borrowing Message) -> Int {
        returnsFullMessage(original)
            ? DeliveryReport.maximumReturnedMessageSize : DeliveryReport.maximumReturnedHeaderSize
    }

    /// The entries of the report on some of the verdicts; empty if no report is due.
    func reportEntries(
        for verdicts: ArraySlice<(recipient: UInt32, verdict: Verdict)>, _ original: borrowing Message, _ now: Now
    ) -> [DeliveryReport.Recipient] {
        let host = remote.isEmpty ? nil : String(remote.prefix { $0 != "[" && $0 != ":" })
        var entries: [DeliveryReport.Recipient] = []
        for (recipient, verdict) in verdicts {
            guard let cause = reportCause(verdict, recipient, original) else { continue }
            var entry = DeliveryReport.Recipient(
                original.recipients[Int(recipient)].address, cause, reply: verdict.reply, remote: host,
                lastAttempt: host == nil ? nil : now.wall)
            entry.original = original.options.recipient(Int(recipient)).originalRecipient
            entries.append(entry)
        }
        // A report of failures omits the delayed recipients. A later report covers them.
        if entries.contains(where: \.cause.isFailure) { entries.removeAll { $0.cause == .delayed } }
        return entries
    }

    /// Divides the verdicts into those that one turn writes, and the rest.
    func splitBatch(_ original: borrowing Message) -> (batch: Settlement, rest: Settlement) {
        var batch = self
        batch.verdicts = Array(verdicts[..<Self.recipientsPerBatch])
        batch.pendingCommandAnswer = nil
        var rest = self
        rest.verdicts = Array(verdicts[Self.recipientsPerBatch...])
        if batch.returnsFullMessage(original) { rest.mayReturnFullMessage = false }
        return (batch, rest)
    }
}
