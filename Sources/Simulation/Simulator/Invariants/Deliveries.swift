import Cluster
import Node
import Primitives
import SMTP

/// Checks every transaction, final dot and delivery (`protocol.md`, 'Invariants' 5 to 7).
extension Simulation {
    func checkTransaction(_ transaction: Transaction, _ link: UpstreamLink) {
        let settings = upstreams[link.upstreamIndex].settings
        let name = "a transaction of \(transaction.message) to \(settings.name)"
        let count = transaction.request.recipients.count
        onTransaction?(
            StartedTransaction(
                messageStatus: transaction.message, upstream: settings.name, recipientCount: count, at: scheduler.now))
        onTransactionBegun?(transaction, link.machine)
        if count == 0 || count > settings.maximumRecipients { fail("\(name) with \(count) recipients") }
        if link.transactions.count >= 2 { fail("\(name) behind two others") }
        if transaction.request.reversePath == nil, !settings.nullSender {
            fail("\(name), which takes no null reverse-path")
        }
        guard let message = oracle.messages[transaction.message] else { return fail("\(name), which nobody sent") }
        if !isValidEnvelopeSender(transaction.request.reversePath?.bytes ?? [], of: message) {
            fail("\(name) with another reverse-path")
        }
        for recipient in transaction.request.recipients {
            if let host = link.mxHost,
                !internet.hosts(of: recipient.domainKey).hostsByPreference.joined().contains(host)
            {
                return fail("\(name) for \(recipient) on a connection to \(host)")
            }
            guard let index = message.index(of: recipient.bytes) else {
                return fail("\(name) for a stranger: \(recipient)")
            }
            if message.recipients[index].isSettled, !message.isDamaged,
                !isStaleOwner(link.machine, transaction.content.journal)
            {
                fail("\(name) for \(recipient), who is finished")
            }
        }
        for other in links.values where other.machine === link.machine {
            for running in other.transactions.values where running.message == transaction.message {
                let both = running.request.recipients.contains { transaction.request.recipients.contains($0) }
                if both, !isFromEndedEpoch(running, other), !other.abortedTransactions.contains(running.request.id) {
                    fail("\(name) while another is under way for the same recipient")
                }
            }
        }
        // Check the release time only at the first try. Later tries follow the retry schedule, even if a wall clock has jumped.
        if transaction.attempt == 1, !message.wasTried { checkNotSentEarly(message, link.machine) }
        checkNoPrematureResend(transaction, link.machine)
    }

    /// Whether `path` is a valid envelope sender for the message. A delivery report is sent from postmaster if the upstream refuses
    /// the null sender.
    private func isValidEnvelopeSender(_ path: [UInt8], of message: TrackedMessage) -> Bool {
        path == message.reversePath ?? []
            || message.reversePath == nil && path == Array("postmaster@\(plan.configuration.hostname)".utf8)
    }

    /// Checks that a scheduled message is not sent early, unless the operator asked for it (RFC 4865 §4.2).
    private func checkNotSentEarly(_ message: TrackedMessage, _ machine: Machine) {
        guard case .interval(let seconds) = message.options.hold, let accepted = message.acceptedAt,
            !message.retryAsked, !message.wasReleased, !message.isDamaged
        else { return }
        let wait = Duration.seconds(Int64(seconds))
        // Accept a message that is due by the wall clock or by true time. A node compares the release time with its wall clock,
        // which may have jumped, and waits out the remaining time on its monotonic clock, which may run fast.
        let isDue =
            machine.now(scheduler.now).wall >= accepted + wait * 0.9
            || scheduler.now - message.submittedAt >= wait * 0.9
        if !isDue, !machine.hasClockStepped { fail("\(message.id) is sent before its time") }
    }

    /// Whether the transaction began in an epoch that has ended. Its result then goes to the new owner as a *late outcome*.
    private func isFromEndedEpoch(_ transaction: Transaction, _ link: UpstreamLink) -> Bool {
        let journal = transaction.content.journal
        return link.machine.node?.owner(of: journal)?.epoch != link.epochsByTransaction[transaction.request.id]
    }

    /// Checks that the node does not resend a message if it has received the former owner's late outcome, or must wait for one.
    private func checkNoPrematureResend(_ transaction: Transaction, _ machine: Machine) {
        let journal = transaction.content.journal
        guard let message = oracle.messages[transaction.message], !message.isDamaged,
            let epoch = machine.node?.owner(of: journal)?.epoch
        else { return }
        for address in transaction.request.recipients.map(\.bytes) {
            let name = "\(message.id) to \(text(address))"
            let number = oracle.recipients(of: message.id, in: journal).firstIndex(of: address) ?? 0
            let place = LateOutcomeKey(journal: journal, message: message.id, recipient: UInt32(number))
            let isResent = message.recipients.contains { $0.address == address && !$0.resentFromUpstreams.isEmpty }
            if let late = machine.lateOutcomes[place], late.epoch < epoch,
                machine.lastTransactionEpochs[message.id] != epoch, !isResent
            {
                fail("I7: \(name) is sent again, and its outcome came too late, but it came")
            }
            for key in message.attempts where key.journal == journal && oracle.openAttempts.contains(key) {
                guard let attempt = oracle.attempts[key], attempt.pendingRecipients.contains(address),
                    attempt.epoch < epoch
                else {
                    continue
                }
                checkRetryWaitAfterRelease(key, attempt, epoch, machine, name)
            }
        }
        machine.lastTransactionEpochs[message.id] = epoch
    }

    /// Checks that after a journal is released, the new owner waits ten minutes before it retries an attempt that the former owner
    /// left open. The wait applies only while the former owner's process is running.
    private func checkRetryWaitAfterRelease(
        _ key: AttemptKey, _ attempt: MailOracle.Attempt, _ epoch: UInt64, _ machine: Machine, _ name: String
    ) {
        // An operator's `retry` overrides the wait.
        if oracle.messages[key.message]?.retryAsked == true { return }
        let item = JournalEpoch(key.journal, attempt.epoch)
        guard machine.receivedReleases.contains(item), let release = journalReleases[item],
            journalOracles[key.journal]?.ownersByEpoch.keys.contains(where: { $0 > attempt.epoch && $0 < epoch })
                == false,
            machines[release.machine].processNumber == release.process, machines[release.machine].isUp,
            scheduler.now - release.at < .minutes(9), !plan.faults.contains(.forgedDeath)
        else { return }
        fail("I7: \(name), attempt \(key.number) of a released epoch, is sent again at once")
    }

    /// Checks a final dot: its attempt must be committed, the lease valid, and no recipient held or cancelled.
    func checkFinalDot(_ transaction: Transaction, _ link: UpstreamLink) {
        let machine = link.machine
        let now = machine.now(scheduler.now)
        let key = AttemptKey(
            journal: transaction.content.journal, message: transaction.message, number: transaction.attempt)
        guard let attempt = oracle.attempts[key] else {
            return fail("I7: the dot of \(transaction.message), attempt \(key.number), before the attempt is committed")
        }
        if !plan.mayBreakLeases {
            guard let owner = machine.node?.owner(of: key.journal), owner.epoch == attempt.epoch else {
                return fail(
                    "I6: the dot of \(transaction.message) by \(machine.name), who does not own \(key.journal.abbreviation)"
                )
            }
            if !owner.holdsLease(for: .zero, at: now.instant) {
                fail("I6: the dot of \(transaction.message) by \(machine.name), whose lease is over")
            }
        }
        guard let message = oracle.messages[transaction.message] else { return }
        if message.journals.isEmpty { fail("\(message.id) is sent before its accept is committed") }
        for recipient in transaction.request.recipients where !attempt.recipients.contains(recipient.bytes) {
            fail("the dot of \(transaction.message) for \(recipient), whom attempt \(key.number) does not name")
        }
        if message.answer == .refused, attempt.epoch == message.acceptEpoch, message.journals.first == key.journal {
            fail("\(message.id) was refused and is delivered by the same owner")
        }
        let isListed = machine.node?.message(message.id, at: now)?.isUncertain == true
        if isListed { oracle.messages[message.id]?.wasListedAsUncertain = true }
        for recipient in message.recipients
        where transaction.request.recipients.contains(where: { $0.bytes == recipient.address }) && !message.isDamaged {
            checkFinalDot(key, message, recipient, isListed: isListed)
        }
    }

    private func checkFinalDot(
        _ key: AttemptKey, _ message: TrackedMessage, _ recipient: TrackedMessage.Recipient, isListed: Bool
    ) {
        let name = "\(message.id) to \(text(recipient.address))"
        // If the plan can break leases, a newer owner may have held or cancelled the recipient without this owner's knowledge.
        if !plan.mayBreakLeases {
            if recipient.finalState == .cancelled { fail("the dot of \(name) after it was cancelled") }
            if recipient.isHeld { fail("the dot of \(name), which is held") }
        }
        if !recipient.deliveries.isEmpty, !isListed {
            fail("I7: \(name) is sent again and was not listed as uncertain")
        }
        let isUncertain = message.attempts.contains { other in
            other != key && oracle.isUncertain(other)
                && (oracle.openAttempts.contains(other) || oracle.unansweredAttempts.contains(other))
                && oracle.attempts[other]?.recipients.contains(recipient.address) == true
        }
        if isUncertain, !isListed { fail("I7: \(name) has an attempt of unknown fate and is not listed as uncertain") }
    }

    /// Records and checks a message that an upstream has accepted.
    func recordDelivery(_ transaction: Transaction, _ dialogue: ServerSessionState, upstream: Int) {
        let path = dialogue.reversePath ?? []
        let recipients = dialogue.recipients
        let content = dialogue.content
        let id = transaction.message
        let name = upstreams[upstream].name
        guard let message = oracle.messages[id] else { return fail("\(name) gets a message that nobody sent: \(id)") }
        logTrace("\(name) takes \(id.abbreviation) for \(recipients.map { String(decoding: $0, as: UTF8.self) })")
        if !isValidEnvelopeSender(path, of: message) { fail("\(name) gets \(id) from somebody else") }
        if content != message.content {
            fail("\(name) gets other bytes of \(id): \(content.count) in place of \(message.content.count)")
        }
        if message.options.tls == .required, message.reversePath != nil, !dialogue.requiresTLS {
            fail("\(name) gets \(id) without REQUIRETLS")
        }
        if message.isEightBit, !dialogue.isEightBit {
            fail("\(name) gets the 8-bit message \(id) without BODY=8BITMIME")
        }
        let key = AttemptKey(journal: transaction.content.journal, message: id, number: transaction.attempt)
        for address in recipients {
            guard let index = message.index(of: address) else { return fail("\(name) gets \(id) for a stranger") }
            var delivery = TrackedMessage.Delivery(attempt: key, upstream: name, at: scheduler.now)
            delivery.upstreamSupportsDSN = dialogue.offeredCapabilities.dsn
            let notify = message.options.recipient(index).notify
            if dialogue.offeredCapabilities.dsn,
                (notify != nil) != (dialogue.recipientParameters[address]?.contains("NOTIFY=") ?? false)
            {
                fail("\(name) is not told whom to tell of \(id): \(dialogue.recipientParameters[address] ?? "")")
            }
            oracle.messages[id]?.recipients[index].deliveries.append(delivery)
            totals.deliveries += 1
            onDelivery?(id, address, name)
            checkDuplicateIsJustified(id, index)
            scheduleReports(on: index, key, upstream: upstreams[upstream].settings)
        }
    }

    /// Invariant 7: a duplicate delivery requires an attempt that was unanswered, or still open when the journal
    /// changed owner.
    private func checkDuplicateIsJustified(_ id: MessageID, _ index: Int) {
        guard let message = oracle.messages[id] else { return }
        let recipient = message.recipients[index]
        guard recipient.deliveries.count > 1 else { return }
        totals.duplicates += 1
        if message.isDamaged { return }
        let name = "\(id) to \(text(recipient.address))"
        let certain = recipient.deliveries.filter { !oracle.isUncertain($0.attempt) }
        if certain.count > 1 { fail("I7: \(name) is delivered twice, and no attempt was uncertain") }
        if !message.wasListedAsUncertain { fail("I7: \(name) is delivered twice and was never listed as uncertain") }
        if plan.configuration.uncertain == .hold, !message.wasReleased {
            fail("I7: \(name) is delivered twice in spite of 'hold'")
        }
    }

    // MARK: Takeovers

    /// Checks that a takeover preserves each message's id, age, number of tries and recipient states.
    func checkTakeover(_ journal: JournalID, _ epoch: UInt64, _ machine: Machine) {
        // A paused node may report its takeover after the next owner's. Its lease has expired, and it can commit
        // nothing.
        guard let chronicle = journalOracles[journal], !chronicle.isDamaged, !chronicle.isRetired,
            chronicle.committedEpoch <= epoch, machine.node?.owner(of: journal)?.epoch == epoch
        else { return }
        for id in oracle.messageIDsInOrder {
            guard let message = oracle.messages[id], message.journals.last == journal, !message.isFinished,
                !message.isDamaged, message.isNewestFrameCommitted
            else { continue }
            totals.reclaimedMessages += 1
            guard let status = machine.node?.message(id, at: machine.now(scheduler.now)) else {
                return fail("I5: \(machine.name) takes \(journal.abbreviation) over and does not know \(id)")
            }
            if status.accepted != message.acceptedAt { fail("\(id) is reclaimed with another age") }
            // A message salvaged from a damaged journal has a new accept, with only the remaining recipients.
            guard message.journals.count == 1 else { continue }
            if Int(status.attempts) < message.attempts.filter({ $0.journal == journal }).count {
                fail("\(id) is reclaimed with \(status.attempts) attempts of \(message.attempts.count)")
            }
            for (recipient, known) in zip(message.recipients, status.recipients) {
                checkReclaimed(recipient, known, "\(id) to \(text(recipient.address))")
            }
        }
    }

    private func checkReclaimed(
        _ recipient: TrackedMessage.Recipient, _ known: MessageStatus.RecipientStatus, _ name: String
    ) {
        if let final = recipient.finalState {
            if known.state != final.rawValue { fail("\(name) was \(final) and is reclaimed as \(known.state)") }
        } else if known.tries < Int(recipient.tries) || known.tries > Int(recipient.tries) + 1 {
            fail("\(name) is reclaimed with \(known.tries) tries in place of \(recipient.tries)")
        }
    }
}

extension MessageStatus {
    var hasHeldRecipient: Bool { recipients.contains { $0.state == "held" } }
}
