import Journal
import Node
import Primitives
import SMTP

/// Checks each newly written frame against what the clients sent and the upstreams saw.
extension Simulation {
    func checkWritten(_ record: Record, in journal: JournalID, _ machine: Machine) {
        checkKeptMail(record, in: journal, machine)
        switch record {
        case .accept(let accept):
            checkAccept(accept)
            oracle.recipientsByJournal[journal, default: [:]][accept.id] = accept.recipients
        case .outcome(let outcome): checkOutcome(outcome, in: journal, machine)
        case .attempt(let attempt):
            let key = AttemptKey(journal: journal, message: attempt.message, number: attempt.number)
            // A damaged attempt in a journal's last frame is truncated, and its number is reused.
            if oracle.attempts[key] != nil, oracle.messages[attempt.message]?.isDamaged == false,
                !isStaleOwner(machine, journal)
            {
                fail("attempt \(key.number) of \(attempt.message) begins twice")
            }
        default: break
        }
    }

    /// Checks that an accept frame has the client's sender and only the client's recipients, even if it moves salvaged mail.
    private func checkAccept(_ accept: AcceptRecord) {
        guard let message = oracle.messages[accept.id] else { return fail("accept of a message that nobody sent") }
        for recipient in accept.recipients where message.index(of: recipient) == nil {
            fail("\(accept.id) is accepted for \(String(decoding: recipient, as: UTF8.self)), whom nobody named")
        }
        if accept.reversePath != message.reversePath { fail("\(accept.id) is accepted with another reverse-path") }
    }

    private func checkOutcome(_ outcome: OutcomeRecord, in journal: JournalID, _ machine: Machine) {
        guard let message = oracle.messages[outcome.message] else { return fail("an outcome of an unknown message") }
        let all = oracle.recipients(of: outcome.message, in: journal)
        var expected = ExpectedReport()
        for result in outcome.results {
            guard Int(result.recipientIndex) < all.count, let index = message.index(of: all[Int(result.recipientIndex)])
            else {
                return fail(
                    "an outcome of \(outcome.message) for recipient \(result.recipientIndex), who does not exist")
            }
            let recipient = message.recipients[index]
            let name = "\(outcome.message) to \(String(decoding: recipient.address, as: UTF8.self))"
            if recipient.isSettled, !message.isDamaged, !isStaleOwner(machine, journal) {
                fail("\(name) is finished and gets another outcome")
            }
            switch result.status {
            case .delivered:
                if recipient.deliveries.isEmpty { fail("I5: \(name): delivered, and no upstream has it") }
                let attempt = AttemptKey(journal: journal, message: outcome.message, number: outcome.attempt)
                let delivery = recipient.deliveries.last { $0.attempt == attempt } ?? recipient.deliveries.last
                if message.options.recipient(index).wantsNotification(.success), delivery?.upstreamSupportsDSN == false
                {
                    expected.relayedRecipients.append(recipient.address)
                }
            case .failed:
                let hasUnsubscribed = result.isSuppressed && result.reply == Unsubscription.refusal.text
                if message.options.recipient(index).wantsNotification(.failure), !hasUnsubscribed {
                    expected.failedRecipients.append(recipient.address)
                }
                let maySuppress =
                    optedOutAddresses.contains(recipient.address)
                    || upstreams.contains { $0.rejectedAddresses.contains(recipient.address) }
                if !(result.isSuppressed && maySuppress), !isFailureJustified(message, recipient, machine) {
                    fail("\(name) failed, and no upstream refused it: \(text(result.reply))")
                }
            case .expired:
                if message.options.recipient(index).wantsNotification(.failure) {
                    expected.failedRecipients.append(recipient.address)
                }
                checkExpiry(message, outcome.time, name, machine)
            case .deferred, .notSent, .unanswered:
                if message.options.recipient(index).wantsNotification(.delay) {
                    expected.delayedRecipients.append(recipient.address)
                }
            }
        }
        checkDeliveryReport(outcome, of: message, expected, machine)
        if let notice = outcome.notice { trackDeliveryReport(notice, of: message) }
    }

    private func isFailureJustified(
        _ message: TrackedMessage, _ recipient: TrackedMessage.Recipient, _ machine: Machine
    ) -> Bool {
        if recipient.bounceAsked || message.isDamaged { return true }
        let lacks = upstreams.contains { $0.everLackedRequiredCapability(message) }
        let domain = text(recipient.address).split(separator: "@").last.map(String.init) ?? ""
        let isRefused = recipient.isRefused || upstreams.contains { $0.domainsReportedNonexistent.contains(domain) }
        return lacks || (isRefused && !machine.configuration.softBounce)
    }

    private func checkExpiry(_ message: TrackedMessage, _ time: WallTime, _ name: String, _ machine: Machine) {
        let settings = machine.configuration
        let lifetime = message.reversePath == nil ? settings.nullSenderLifetime : settings.lifetime
        guard let accepted = message.acceptedAt else { return }
        // Expiry is suspended for ten minutes after a wall clock step, as measured by the node's own clock, which may run fast.
        if let lastStep = machine.lastClockStep,
            machine.now(scheduler.now).instant - machine.now(lastStep).instant < .minutes(10)
        {
            // Allow an expiry that directly follows a content read. The node may have decided on it before the clock step, and then
            // waited for the disk to read the header that the bounce quotes.
            if machine.lastContentRead != scheduler.now {
                fail("\(name) expired \(scheduler.now - lastStep) after a step of the wall clock")
            }
            return
        }
        if time - accepted < lifetime { fail("\(name) expired at an age of \(time - accepted)") }
    }

    private func checkDeliveryReport(
        _ outcome: OutcomeRecord, of message: TrackedMessage, _ expected: ExpectedReport, _ machine: Machine
    ) {
        let lost = expected.failedRecipients
        guard let notice = outcome.notice else {
            if !expected.relayedRecipients.isEmpty, message.reversePath != nil, machine.configuration.bounces.send,
                !message.isDamaged
            {
                fail("\(message.id) is relayed, and its sender does not hear of it")
            }
            if !lost.isEmpty, message.reversePath != nil, machine.configuration.bounces.send {
                fail("\(message.id) loses \(lost.count) recipients without a bounce")
            }
            return
        }
        if !lost.isEmpty {
            totals.bounces += 1
        } else if expected.relayedRecipients.isEmpty {
            totals.delayWarnings += 1
        }
        if message.reversePath == nil { fail("\(message.id) has the null reverse-path and causes a notice") }
        if notice.reversePath != nil { fail("the notice about \(message.id) has a reverse-path") }
        if notice.recipients != [message.reversePath] { fail("the notice about \(message.id) goes to somebody else") }
        if notice.originalMessageID != message.id { fail("the notice about \(message.id) names another message") }
        if lost.isEmpty, expected.relayedRecipients.isEmpty, machine.configuration.delayWarning == nil {
            fail("a notice about \(message.id) without a reason")
        }
        guard case .inline(let content) = notice.content else { return }
        checkDSNActions(
            String(decoding: content, as: UTF8.self), expected, "the notice \(notice.id) about \(message.id)")
        for address in lost where address.allSatisfy({ $0 < 0x80 }) && !content.contains(bytes: address) {
            fail("the bounce of \(message.id) does not name \(text(address))")
        }
    }

    /// The recipients that a delivery report must list, by their result (RFC 3461 §5.2).
    private struct ExpectedReport {
        var failedRecipients: [[UInt8]] = []
        var relayedRecipients: [[UInt8]] = []
        /// The delayed recipients. A report may list them only if it lists no failed recipients.
        var delayedRecipients: [[UInt8]] = []
    }

    private func checkDSNActions(_ content: String, _ expected: ExpectedReport, _ name: String) {
        func count(_ action: String) -> Int { content.ranges(of: "Action: \(action)").count }
        if count("failed") != expected.failedRecipients.count {
            fail("\(name) tells of \(count("failed")) failures of \(expected.failedRecipients.count)")
        }
        if count("relayed") != expected.relayedRecipients.count {
            fail("\(name) tells of \(count("relayed")) relayed of \(expected.relayedRecipients.count)")
        }
        if count("delayed") > (expected.failedRecipients.isEmpty ? expected.delayedRecipients.count : 0) {
            fail("\(name) warns who did not ask")
        }
    }

    private func trackDeliveryReport(_ notice: AcceptRecord, of message: TrackedMessage) {
        guard case .inline(let content) = notice.content else { return fail("a notice without its content") }
        var booked = TrackedMessage(
            id: notice.id, reversePath: notice.reversePath, recipients: notice.recipients, content: content,
            isEightBit: notice.isEightBit, isInternationalized: notice.isInternationalized,
            options: notice.options, submittedAt: scheduler.now)
        booked.answer = .notice(of: message.id)
        oracle.add(booked)
    }

    func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }
}

extension [UInt8] {
    func contains(bytes: [UInt8]) -> Bool {
        guard let first = bytes.first, count >= bytes.count else { return bytes.isEmpty }
        for start in 0...(count - bytes.count) where self[start] == first {
            if self[start..<start + bytes.count].elementsEqual(bytes) { return true }
        }
        return false
    }
}
