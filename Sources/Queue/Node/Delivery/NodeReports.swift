internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Builds bounces, delay warnings and success reports (RFC 3461 §5.2, RFC 3464). Each is accepted in the frame of the
/// outcome that causes it.
extension Node {
    package var sendsReports: Bool { configuration.bounces.send }

    /// The cause to report to the sender for this recipient; nil if no report is due or wanted.
    private mutating func cause(
        _ verdict: Verdict, _ recipient: UInt32, _ settlement: Settlement
    ) -> DeliveryReport.Cause? {
        guard !queue[settlement.message].isSilent else { return nil }
        let wanted = queue[settlement.message].options.recipient(Int(recipient))
        let cause: DeliveryReport.Cause
        switch verdict {
        case .delivered:
            guard wanted.wants(.success), !settlement.isReportedOn else { return nil }
            return .relayed
        case .deferred, .stillWaiting: return settlement.isLate && wanted.wants(.delay) ? .delayed : nil
        // Do not bounce for an unsubscribed recipient: list software would conclude that the address is dead.
        case .suppressed(let reply) where reply == Unsubscription.refusal: return nil
        case .failed, .suppressed: cause = .refused
        case .expired: cause = .expired
        case .givenUp(let reason): cause = .givenUp(reason)
        case .withheld, .unanswered, .notSent: return nil
        }
        return wanted.wants(.failure) ? cause : nil
    }

    mutating func needsNotice(_ settlement: Settlement) -> Bool {
        guard configuration.bounces.send, queue[settlement.message].reversePath != nil else { return false }
        return settlement.verdicts.contains { cause($0.verdict, $0.recipient, settlement) != nil }
    }

    /// Whether the report returns the whole message instead of only its header (RFC 3461 §4.3, §6.2; RFC 8689 §5).
    mutating func returnsWhole(_ settlement: Settlement) -> Bool {
        settlement.mayReturnWhole && queue[settlement.message].options.returned == .whole
            && queue[settlement.message].options.tls != .required
            && queue[settlement.message].contentCount <= UInt64(DeliveryReport.maximumWhole)
            && settlement.verdicts.contains { cause($0.verdict, $0.recipient, settlement)?.isFailure ?? false }
    }

    /// The most bytes of the original message that the report quotes.
    mutating func quotedLimit(_ settlement: Settlement) -> Int {
        returnsWhole(settlement) ? DeliveryReport.maximumWhole : DeliveryReport.maximumHeader
    }

    /// Builds the report to the sender for these verdicts; nil if none is due.
    ///
    /// - Parameters:
    ///   - original: The part of the original message to quote, in wire form.
    ///   - isWhole: Whether to return the whole message. Cleared once a report has done so.
    mutating func report(
        on verdicts: ArraySlice<(recipient: UInt32, verdict: Verdict)>, _ settlement: Settlement, original: [UInt8],
        isWhole: inout Bool, _ now: Now, _ effects: inout [NodeEffect]
    ) -> AcceptRecord? {
        let key = settlement.message
        let mark = Activity.begin("bounce", of: queue[key].id)
        defer { mark.end() }
        injectTrap(at: "bounce", ifNamedIn: verdicts.map { queue[key].recipients[Int($0.recipient)].address.bytes })
        let remote = settlement.remote
        guard let sender = queue[key].reversePath else { return nil }
        let host = remote.isEmpty ? nil : String(remote.prefix { $0 != "[" && $0 != ":" })
        var told: [DeliveryReport.Recipient] = []
        for (recipient, verdict) in verdicts {
            guard let cause = cause(verdict, recipient, settlement) else { continue }
            var entry = DeliveryReport.Recipient(
                queue[key].recipients[Int(recipient)].address, cause, reply: verdict.reply, remote: host,
                lastAttempt: host == nil ? nil : now.wall)
            entry.original = queue[key].options.recipient(Int(recipient)).originalRecipient
            told.append(entry)
        }
        // A report of failures omits the delayed recipients. A later report covers them.
        if told.contains(where: \.cause.isFailure) { told.removeAll { $0.cause == .delayed } }
        guard !told.isEmpty else { return nil }
        if told.contains(where: { $0.cause == .delayed }) { queue[key].hasWarned = true }
        guard mayReport(to: sender, on: queue[key].id, now, &effects) else { return nil }
        let route = settlement.job.flatMap { router.lifetime(route: queue.jobs[$0].route) }
        let id = MessageID(identifiers.next(at: now.wall))
        var report = DeliveryReport(
            id: id, date: now.wall, from: senderOfReports, to: sender,
            reportingHost: configuration.hostname, originalID: queue[key].id, arrival: queue[key].accepted,
            recipients: told, original: isWhole ? .whole(original) : .header(original))
        if told.contains(where: \.cause.isFailure) { isWhole = false }
        report.retriedUntil = queue[key].start + waits.lifetimes.lifetime(of: queue[key], route: route)
        report.envelopeID = queue[key].options.envelopeID
        report.hold = queue[key].options.hold
        // Keep the reports small, because one settlement can cause 500 of them.
        if settlement.verdicts.count > Settlement.recipientsPerOutcome { report.shortenReplies() }
        repeat {
            let record = notice(of: report, on: key, now)
            if Frame.bodyLength(of: .accept(record)) <= Settlement.noticeLimit { return record }
        } while report.shorten()
        statistics.counters.bouncesDropped += 1
        effects.append(.note(.bounceDropped(queue[key].id, reason: "its addresses are too long for a bounce")))
        return nil
    }

    private mutating func notice(of report: DeliveryReport, on key: MessageKey, _ now: Now) -> AcceptRecord {
        let content = report.content()
        let (bytes, isEightBit) = signed(content, now)
        var record = AcceptRecord(
            id: report.id, time: now.wall, reversePath: nil,
            recipients: configuration.recipients.destinations(ofReportTo: report.to).map(\.bytes),
            content: .inline(bytes), size: UInt64(bytes.count))
        record.isEightBit = isEightBit
        record.isInternationalized = content.smtputf8
        record.concerns = queue[key].id
        // A report inherits the original's priority (RFC 6710 §4.6) and REQUIRETLS (RFC 8689 §5).
        record.options.priority = queue[key].priority
        if queue[key].options.tls == .required { record.options.tls = .required }
        return record
    }

    /// The most reports that are signed in one turn; the rest are sent unsigned. A signature takes up to 0.3 ms, and a
    /// mass expiry must not delay the lease's renewal.
    package static let signaturesPerTurn = 100

    /// Signs a report with DKIM. It is converted to 7 bits first, so that no later server has to change it (RFC 6376
    /// §5.3).
    private mutating func signed(_ content: DeliveryReport.Content, _ now: Now) -> (bytes: [UInt8], isEightBit: Bool) {
        var (report, isEightBit) = (content.bytes, content.body == .eightBit)
        guard !configuration.domainKeys.isEmpty, outbound.signatures < Node.signaturesPerTurn else {
            return (report, isEightBit)
        }
        outbound.signatures += 1
        if isEightBit {
            var encoder = SevenBitContent(signing: report, isWhole: true)
            report = encoder.append(report[...]) + encoder.finish()
            isEightBit = encoder.hasEightBit
        }
        return (configuration.domainKeys.signatures(of: report, at: now.wall) + report, isEightBit)
    }

    /// Applies `bounces.rate`, which protects the victims of forged senders from a flood of reports.
    private mutating func mayReport(
        to sender: Address, on message: MessageID, _ now: Now, _ effects: inout [NodeEffect]
    ) -> Bool {
        guard let rate = configuration.bounces.rate else { return true }
        let name = String(decoding: sender.localPart, as: UTF8.self)
        let client = ClientBook.Client.reported(name + "@" + sender.domainKey)
        guard inbound.clients.reserve(.reports, of: client, within: [rate], at: now.wall) != nil else { return true }
        statistics.counters.bouncesDropped += 1
        effects.append(
            .note(
                .bounceDropped(message, reason: "bounces to \(sender) have reached the limit in delivery.bounces.rate"))
        )
        return false
    }

    /// The From address of reports, also used in MAIL at upstreams that refuse the null reverse-path.
    var senderOfReports: Address {
        Address(parsed: Array((configuration.bounces.from ?? "postmaster@\(configuration.hostname)").utf8))
    }
}
