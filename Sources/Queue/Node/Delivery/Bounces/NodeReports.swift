internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Builds bounces, delay warnings and success reports (RFC 3461 §5.2, RFC 3464). Each is accepted in the frame of the
/// outcome that causes it.
extension Node {
    package var sendsReports: Bool { configuration.bounces.send }

    /// Builds the report to the sender for these verdicts; nil if none is due.
    ///
    /// - Parameters:
    ///   - original: The part of the original message to quote, in wire form.
    ///   - isWhole: Whether to return the whole message. Cleared once a report has done so.
    mutating func makeDeliveryReport(
        on verdicts: ArraySlice<(recipient: UInt32, verdict: Verdict)>, _ settlement: Settlement, original: [UInt8],
        isWhole: inout Bool
    ) -> AcceptRecord? {
        let key = settlement.message
        let mark = Activity.begin("bounce", of: queue[key].id)
        defer { mark.end() }
        injectTrap(at: "bounce", ifNamedIn: verdicts.map { queue[key].recipients[Int($0.recipient)].address.bytes })
        guard let sender = queue[key].reversePath else { return nil }
        let entries = settlement.reportEntries(for: verdicts, queue[key], now)
        guard !entries.isEmpty else { return nil }
        if entries.contains(where: { $0.cause == .delayed }) { queue[key].markWarned() }
        guard reserveBounceRate(to: sender, on: queue[key].id) else { return nil }
        let route = settlement.job.flatMap { router.lifetime(route: jobs.job($0).route) }
        let id = MessageID(identifiers.next(at: now.wall))
        var report = DeliveryReport(
            id: id, date: now.wall, from: configuration.senderOfReports, to: sender,
            reportingHost: configuration.hostname, originalID: queue[key].id, arrival: queue[key].accepted,
            recipients: entries, original: isWhole ? .whole(original) : .header(original))
        if entries.contains(where: \.cause.isFailure) { isWhole = false }
        report.retriedUntil = queue[key].earliestSendTime + waits.lifetimes.lifetime(of: queue[key], route: route)
        report.envelopeID = queue[key].options.envelopeID
        report.futureRelease = queue[key].options.hold
        // Keep the reports small, because one settlement can cause 500 of them.
        if settlement.verdicts.count > Settlement.recipientsPerOutcome { report.shortenReplies() }
        if let record = outbound.reportComposer.compose(
            report, inheriting: queue[key].envelopeOptions, configuration, now)
        {
            return record
        }
        statistics.count(\.bouncesDropped)
        turn.log(.bounceDropped(queue[key].id, reason: "its addresses are too long for a bounce"))
        return nil
    }

    /// The most reports that are signed in one turn; the rest are sent unsigned. A signature takes up to 0.3 ms, and a
    /// mass expiry must not delay the lease's renewal.
    package static let maximumSignedReportsPerTurn = 100

    /// Applies `bounces.rate`, which protects the victims of forged senders from a flood of reports.
    private mutating func reserveBounceRate(to sender: Address, on message: MessageID) -> Bool {
        guard let rate = configuration.bounces.rate else { return true }
        let name = String(decoding: sender.localPart, as: UTF8.self)
        let client = ClientUsage.Client.reportRecipient(name + "@" + sender.domainKey)
        guard clients.reserve(.reports, of: client, within: [rate], at: now.wall) != nil else { return true }
        statistics.count(\.bouncesDropped)
        turn.log(
            .bounceDropped(message, reason: "bounces to \(sender) have reached the limit in delivery.bounces.rate"))
        return false
    }

}
