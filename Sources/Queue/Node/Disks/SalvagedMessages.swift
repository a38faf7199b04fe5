internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Carries a message from a damaged journal to a new one.
extension Message {
    init(salvaged: SalvagedMessage, in id: JournalID, _ configuration: NodeConfiguration, at now: Now) {
        self.init(salvaged.accept, in: id, runs: salvaged.accept.content.byteRanges, at: now)
        isCommitted = true
        isUncertain = salvaged.mayHaveBeenDelivered
        let unfinished = Set(salvaged.recipients.map { Int($0.index) })
        for position in recipients.indices where !unfinished.contains(position) {
            finish(position, .delivered)
        }
        for recipient in salvaged.recipients {
            let position = Int(recipient.index)
            recipients[position].tries = min(recipient.attemptCount, Message.maximumAttemptCount)
            recipients[position].redirectUpstream = recipient.redirectUpstream ?? ""
            recipients[position].openAttemptNumber = recipient.mayHaveBeenDelivered ? 1 : 0
            recipients[position].holds = recipient.holds
            recipients[position].pendingRejection = recipient.pendingRejection
            if let time = recipient.restorableUntil {
                scheduleRemoval(
                    of: position, ScheduledRemoval(at: now.instant + max(.zero, time - now.wall), time: time))
            }
            if recipient.holds.isHeld {
                recipients[position].state = .held
            } else if recipient.retryAt != nil || !isScheduled {
                recipients[position].state = .waiting(until: configuration.dueInstant(recipient.retryAt, now))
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
        record.mayHaveBeenDelivered = isUncertain
        record.authorHash = fromAddressHash
        record.repeatedContentHash = repeatedContentHash
        if let original {
            (record.user, record.clientAddress) = (original.user, original.clientAddress)
            record.headerFields = original.headerFields.filter { StoredField.archive.values(in: [$0]).isEmpty }
            let own = recipients.prefix(original.nonArchiveRecipientCount).count { !$0.isFinished }
            if own < record.recipients.count {
                record.headerFields.append(StoredField.archive.encodedField(String(own)))
            }
        } else {
            record.headerFields = controlProviders.map { StoredField.control.encodedField($0.rawValue) }
        }
        record.options = envelopeOptions.selectingRecipients(recipients.indices.filter { !recipients[$0].isFinished })
        return record
    }

    /// Takes over the former recipients' tries, due times and pending rejections, and returns the results that store them.
    mutating func inheritRetryState(_ unfinished: [Recipient], marks: Router.ConditionMask, _ now: Now) -> [Journal
        .RecipientResult]
    {
        self.matchedRoutes = marks
        var results: [Journal.RecipientResult] = []
        for (position, recipient) in unfinished.enumerated() {
            recipients[position].openAttemptNumber = recipient.openAttemptNumber
            recipients[position].tries = recipient.tries
            recipients[position].pendingRejection = recipient.pendingRejection
            var due = now.instant
            if case .waiting(let time) = recipient.state, recipient.tries > 0 {
                due = time
                recipients[position].state = .waiting(until: due)
            } else if recipient.pendingRejection == nil {
                continue
            }
            var result = Journal.RecipientResult(
                recipientIndex: UInt32(position), status: .deferred, retryAt: now.wall + (due - now.instant),
                attemptCount: recipient.tries)
            result.pendingRejection = recipient.pendingRejection
            results.append(result)
        }
        return results
    }
}
