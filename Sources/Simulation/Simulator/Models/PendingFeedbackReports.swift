import Journal
import Node
import Primitives
import Routing
import SMTP

/// What an upstream reports about one recipient that it has accepted.
struct UpstreamFeedbackReport {
    enum DeliveryResult: CaseIterable { case delivered, blocked, deferred, spam, missing }

    let attempt: AttemptKey
    let address: [UInt8]
    let upstream: String
    var deliveryResult: DeliveryResult
}

struct PendingFeedbackReports {
    /// `unacknowledgedCount` counts the reports that no node has acknowledged yet; `inFlight` holds those that a node
    /// is processing.
    var unacknowledgedCount = 0
    var inFlight: [Ticket: UpstreamFeedbackReport] = [:]
}

extension Plan {
    /// Makes the upstreams report their delivery results: late, repeatedly, out of order, or not at all.
    package mutating func enableUpstreamFeedback() {
        for index in configuration.upstreams.indices {
            configuration.upstreams[index].feedback = UpstreamFeedback(.plain)
        }
        configuration.keep.duration = isMultiNode ? .seconds(20) : .minutes(10)
        configuration.keep.followsProviders = false
    }
}

/// Invariant 15: mail that is kept after delivery is resent once for each upstream that reports a block. No other mail is resent.
extension Simulation {
    private var reportDelay: Duration { (plan.configuration.keep.duration ?? .zero) / 10 }

    package var areReportsSettled: Bool {
        feedbackReports.unacknowledgedCount == 0
            && oracle.messages.values.allSatisfy { message in
                // If a wall clock stepped back, sent mail may be kept for longer.
                !message.recipients.contains { $0.keptForResend != nil } || isExemptFromResendCheck(message)
                    || hasAnyClockStepped
            }
    }

    /// Exempts mail in damaged journals: a single node's salvage moves queued mail, but not mail kept for resending.
    private func isExemptFromResendCheck(_ message: TrackedMessage) -> Bool {
        message.isDamaged
            || message.journals.contains {
                journalOracles[$0]?.isDamaged == true || journalOracles[$0]?.isSalvaged == true
            }
    }

    func scheduleReports(on index: Int, _ attempt: AttemptKey, upstream: Upstream) {
        guard upstream.feedback != nil, let recipient = oracle.messages[attempt.message]?.recipients[index] else {
            return
        }
        let fate =
            recipient.resultsByUpstream[upstream.name]
            ?? random.pick(UpstreamFeedbackReport.DeliveryResult.allCases + [.delivered, .blocked])
        oracle.messages[attempt.message]?.recipients[index].resultsByUpstream[upstream.name] = fate
        guard fate != .missing else { return }
        for fate in [fate] + [fate, .deferred].filter({ _ in random.chance(0.3) }) {
            feedbackReports.unacknowledgedCount += 1
            let report = UpstreamFeedbackReport(
                attempt: attempt, address: recipient.address, upstream: upstream.name, deliveryResult: fate)
            let latest = random.pick([.microseconds(100), reportDelay, reportDelay, reportDelay * 15])
            scheduler.after(random.duration(.zero...latest)) { [unowned self] in submitFeedbackReport(report) }
        }
    }

    /// Gives the report to a replica of its journal, and repeats that until a node acknowledges it.
    private func submitFeedbackReport(_ report: UpstreamFeedbackReport) {
        let (id, journal) = (report.attempt.message, report.attempt.journal)
        guard let message = oracle.messages[id], !isExemptFromResendCheck(message),
            let chronicle = journalOracles[journal],
            !chronicle.isRetired,
            let position = oracle.recipients(of: id, in: journal).firstIndex(of: report.address)
        else { return feedbackReports.unacknowledgedCount -= 1 }
        let ticket = makeTicket()
        feedbackReports.inFlight[ticket] = report
        scheduler.after(reportDelay) { [unowned self] in
            if feedbackReports.inFlight.removeValue(forKey: ticket) != nil { submitFeedbackReport(report) }
        }
        let holders = liveMachines.filter {
            $0.node?.committedJournals.contains { $0.journal == journal && $0.committed > 0 } == true
        }
        guard !holders.isEmpty else { return }
        let matched = RecipientReport(report.event, message: id, recipient: position, journal: journal, mayResend: true)
        let first = random.pick(holders)
        let owner = first.node?.owner(deciding: matched) ?? first.name
        guard let machine = holders.first(where: { $0.name == owner }) else { return }
        machine.reportTickets.insert(ticket)
        enqueueEvent(machine, .report(ticket, matched))
    }

    func reportAnswered(_ ticket: Ticket, _ verdict: KeptVerdict) {
        guard verdict != .tryAgain, let report = feedbackReports.inFlight.removeValue(forKey: ticket) else { return }
        feedbackReports.unacknowledgedCount -= 1
        guard let message = oracle.messages[report.attempt.message], !isExemptFromResendCheck(message),
            let index = message.index(of: report.address)
        else { return }
        let (recipient, name) = (message.recipients[index], "\(message.id) to \(text(report.address))")
        if verdict == .resent {
            if !recipient.resentFromUpstreams.contains(report.upstream) {
                fail("I15: \(name) counts as resent without a committed frame")
            }
        } else if report.deliveryResult == .blocked {
            oracle.messages[message.id]?.recipients[index].bouncedAttempts.append(report.attempt)
            if recipient.keptForResend?.attempt == report.attempt, !oracle.isUncertain(report.attempt) {
                fail("I15: \(name) is blocked and kept, but not resent")
            }
        }
    }

    /// Checks a newly written frame against invariant 15.
    func checkKeptMail(_ record: Record, in journal: JournalID, _ machine: Machine) {
        guard plan.configuration.upstreams.contains(where: \.reportsDeliveryStatus), let id = record.message,
            let message = oracle.messages[id], !isExemptFromResendCheck(message), !isStaleOwner(machine, journal)
        else { return }
        switch record {
        case .outcome(let outcome):
            let attempt = AttemptKey(journal: journal, message: id, number: outcome.attempt)
            for index in oracle.recipientIndices(
                outcome.results.filter(\.isKeptForResend).map(\.recipientIndex), of: id, in: journal)
            where message.recipients[index].bouncedAttempts.contains(attempt) && !oracle.isUncertain(attempt) {
                fail("I15: a block of \(id) overtook its outcome, and was not acted on")
            }
        case .attempt(let attempt):
            for index in oracle.recipientIndices(attempt.recipientIndices, of: id, in: journal)
            where message.recipients[index].resentFromUpstreams.contains(attempt.upstream) {
                fail("I15: \(id) returns to \(attempt.upstream)")
            }
        case .resend(let command, let upstream):
            totals.resent += 1
            for index in oracle.recipientIndices(command.recipientIndices, of: id, in: journal) {
                if message.recipients[index].resultsByUpstream[upstream] != .blocked {
                    fail("I15: \(id) is resent without a block")
                }
                if message.recipients[index].resentFromUpstreams.contains(upstream) {
                    fail("I15: \(id) is resent twice")
                }
            }
        case .discard(let command):
            for index in oracle.recipientIndices(command.recipientIndices, of: id, in: journal) {
                checkDiscard(command, message.recipients[index], of: message, machine)
            }
        default: break
        }
    }

    private func checkDiscard(
        _ command: CommandRecord, _ recipient: TrackedMessage.Recipient, of message: TrackedMessage, _ machine: Machine
    ) {
        guard let kept = recipient.keptForResend, let accepted = message.acceptedAt, !hasAnyClockStepped else { return }
        let settings = machine.configuration
        if command.reason == "time limit", command.time - kept.since < settings.keep.duration ?? .zero {
            fail("I15: \(message.id) is discarded before its time")
        }
        if command.reason == FeedbackKind.bounced.rawValue, recipient.resultsByUpstream[kept.upstream] == .blocked,
            command.time - accepted < settings.lifetime, settings.upstreams == plan.configuration.upstreams
        {
            fail("I15: \(message.id) is blocked, and is discarded instead of resent")
        }
    }
}

extension UpstreamFeedbackReport {
    fileprivate var event: FeedbackEvent {
        let block = "Client host [192.0.2.1] blocked using zen.spamhaus.org"
        let (kind, code, text): (FeedbackKind, Int, String) =
            switch deliveryResult {
            case .delivered, .missing: (.delivered, 250, "Ok")
            case .blocked: (.bounced, 554, block)
            case .deferred: (.deferred, 451, block)
            case .spam: (.bounced, 550, "Message rejected as spam")
            }
        return FeedbackEvent(
            kind, of: attempt.message, upstream: upstream, recipient: Address(parsed: address), code: code,
            text: Array(text.utf8))
    }
}
