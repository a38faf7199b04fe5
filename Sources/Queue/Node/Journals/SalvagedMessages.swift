internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Carries a message from a damaged journal to a new one.
extension Message {
    init(salvaged: SalvagedMessage, in id: JournalID, _ configuration: NodeConfiguration, at now: Now) {
        self.init(salvaged.accept, in: id, runs: salvaged.accept.content.runs, at: now)
        isCommitted = true
        isUncertain = salvaged.isUncertain
        let unfinished = Set(salvaged.recipients.map { Int($0.index) })
        for position in recipients.indices where !unfinished.contains(position) {
            finish(position, .delivered)
        }
        for recipient in salvaged.recipients {
            let position = Int(recipient.index)
            recipients[position].tries = min(recipient.tries, Message.maximumAttemptCount)
            recipients[position].redirect = recipient.redirect ?? ""
            recipients[position].openAttempt = recipient.isUncertain ? 1 : 0
            if recipient.isHeld {
                recipients[position].state = .held
            } else if recipient.due != nil || !isScheduled {
                recipients[position].state = .waiting(until: configuration.dueInstant(recipient.due, now))
            }
        }
    }

    /// The record with which the unfinished recipients are accepted again.
    func acceptRecord(replacing original: AcceptRecord?) -> AcceptRecord {
        var record = AcceptRecord(
            id: id, time: accepted, reversePath: reversePath?.bytes,
            recipients: recipients.filter { !$0.isFinished }.map(\.address.bytes),
            content: .inline([]), size: size)
        record.isEightBit = isEightBit
        record.isInternationalized = isInternationalized
        record.messageIDField = messageIDField
        record.originalMessageID = originalMessageID
        record.isUncertain = isUncertain
        record.authorHash = fromAddressHash
        record.repeatedContentHash = repeatedContent
        if let original {
            (record.user, record.clientAddress) = (original.user, original.clientAddress)
            record.headerFields = original.headerFields.filter { StoredField.archive.values(in: [$0]).isEmpty }
            let own = recipients.prefix(original.nonArchiveRecipientCount).count { !$0.isFinished }
            if own < record.recipients.count {
                record.headerFields.append(StoredField.archive.encodedField(String(own)))
            }
        }
        record.options = envelopeOptions.selectingRecipients(recipients.indices.filter { !recipients[$0].isFinished })
        return record
    }

    /// Takes over the former recipients' tries and due times, and returns the results that store them.
    mutating func inherit(_ unfinished: [Recipient], marks: Router.ConditionMarks, _ now: Now) -> [Journal
        .RecipientResult]
    {
        self.matchedRoutes = marks
        var results: [Journal.RecipientResult] = []
        for (position, recipient) in unfinished.enumerated() {
            recipients[position].openAttempt = recipient.openAttempt
            recipients[position].tries = recipient.tries
            guard case .waiting(let due) = recipient.state, recipient.tries > 0 else { continue }
            recipients[position].state = .waiting(until: due)
            results.append(
                Journal.RecipientResult(
                    recipient: UInt32(position), status: .deferred, due: now.wall + (due - now.instant),
                    tries: recipient.tries))
        }
        return results
    }
}
