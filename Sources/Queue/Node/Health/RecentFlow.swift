internal import Primitives
internal import SMTP

/// Whose mail is counted: a user or API key, or else the sender's domain, or else the client.
struct FlowSender {
    let user: String
    let address: Address?
    let client: String

    var key: UInt64 {
        user.isEmpty
            ? address?.domainHash ?? caseInsensitiveHash(name.utf8) : caseInsensitiveHash(user.utf8, kind: 1)
    }
    var name: String { user.isEmpty ? address?.domainKey ?? IPAddress(client: client)?.description ?? client : user }
}

extension Message {
    var flowSender: FlowSender { FlowSender(user: userName, address: reversePath, client: clientAddress) }
}

/// The submissions and departures of clients' mail in the last minute, and its latest outcomes.
struct RecentFlow: Sendable {
    private static let slotDuration = Duration.seconds(5)
    private static let window = Duration.seconds(MailFlow.windowSeconds)
    /// The period in which a sender's arrivals and departures show whether its backlog drains.
    private static let backlogTrendWindow = Duration.seconds(15)

    private var slots: [(start: Instant, flows: SenderFlows)] = []
    /// When a client's mail last left this node, and how many messages were rejected since.
    private var lastDeparture: Now?
    private var rejectedInRow = 0
    private(set) var log = OutcomeLog()
    /// A late bounce counts at the time when its mail left.
    private var recipients = RecentCounts()
    private var lastLostRecipient: (at: Instant, upstream: String?)?
    /// When a transaction last ended that had hung at an MX site, by the hash of the site.
    private var hangs: [UInt64: Instant] = [:]

    mutating func record(_ outcome: MessageOutcome, of sender: FlowSender, at now: Now) {
        log.add(outcome, of: sender.key, named: sender.name, at: now.instant)
        if outcome.fate == .failed { rejectedInRow += 1 }
        guard let count = outcome.recipients else { return }
        (lastDeparture, rejectedInRow) = (now, 0)
        recipients.add(.sent, count, at: now.instant)
    }

    mutating func recordLost(_ kind: RecentCounts.Kind, _ count: Int, by upstream: String? = nil, at now: Instant) {
        guard count > 0 else { return }
        recipients.add(kind, count, at: now)
        lastLostRecipient = (now, upstream)
    }

    mutating func recordLateBounce(_ outcome: MessageOutcome, sentAgo: Duration, at now: Instant) {
        log.addLateBounce(outcome, at: now)
        let sent = now + (.zero - max(.zero, sentAgo))
        guard sentAgo < RecentCounts.period, sent.nanoseconds >= 0 else { return }
        recipients.add(.bounced, at: sent)
        lastLostRecipient = (now, outcome.reason?.upstream)
        if outcome.fate == .failed { recipients.add(.failedAfterAcceptance, at: sent) }
    }

    mutating func recordHang(of site: UInt64, at now: Instant) {
        hangs = hangs.filter { now - $0.value < Self.window }
        hangs[site] = now
    }

    func hasHung(_ site: UInt64, since then: Instant) -> Bool { hangs[site].map { $0 > then } ?? false }

    /// `baton upstreams reset`. Losses that involved no upstream, such as suppressions, are forgotten too.
    mutating func forgetLosses(by upstream: String, at now: Instant) {
        log.forgetLosses(by: upstream, upTo: now)
        rejectedInRow = 0
        if lastLostRecipient?.upstream ?? upstream == upstream { recipients = RecentCounts() }
        for index in slots.indices { slots[index].flows.forgetRejections(by: upstream) }
    }

    /// Messages have only wall times, so a step of the clock hides whether they came before the last departure.
    func hasClockStepped(at now: Now) -> Bool {
        lastDeparture.map { !$0.monotonicOrigin.agrees(with: now.monotonicOrigin) } ?? false
    }

    var lastDepartureAt: Instant? { lastDeparture?.instant }

    /// An instant just after the last departure, if that came before `time`. A wait that began at `time` began no earlier, even if
    /// the wall clock has gained a little since.
    func instantAfterDeparture(before time: WallTime) -> Instant? {
        lastDeparture.flatMap { $0.wall < time ? $0.instant + .milliseconds(1) : nil }
    }

    func outcomes(with overdue: OverdueMail, since start: Instant, at now: Instant) -> OutcomeReport {
        var report = log.report(with: overdue.log, since: start, at: now)
        report.recent.delivered = recipients.total(.sent, at: now)
        report.recent.suppressed = recipients.total(.suppressed, at: now)
        report.recent.rejectedInPart = recipients.total(.rejectedInPart, at: now)
        report.recent.secondsSinceLoss = lastLostRecipient.map { (now - $0.at).inSeconds }
        report.recent.bouncedLater = recipients.total(.bounced, at: now)
        report.recent.failedLater = recipients.total(.failedAfterAcceptance, at: now)
        return report
    }

    mutating func update(
        _ sender: UInt64, named name: @autoclosure () -> String, at now: Instant, _ change: (inout FlowCounts) -> Void
    ) {
        if slots.isEmpty || now - slots[slots.count - 1].start >= RecentFlow.slotDuration {
            slots.removeAll { now - $0.start >= RecentFlow.window }
            slots.append((now, SenderFlows()))
        }
        slots[slots.count - 1].flows.update(sender, named: name(), change)
    }

    /// Combines what has happened with what still waits.
    func report(with overdue: OverdueMail, limit: Duration, at now: Instant) -> MailFlow {
        var flows = sum(over: RecentFlow.window, at: now)
        flows.add(overdue.overdueBySender)

        let lately = overdue.backlog.entries.isEmpty ? [:] : sum(over: RecentFlow.backlogTrendWindow, at: now).entries
        for (sender, backlog) in overdue.backlog.entries {
            guard let counts = lately[sender]?.counts, counts.accepted > counts.departedCount else { continue }
            flows.update(sender, named: backlog.name) { $0.add(backlog.counts) }
        }
        var flow = MailFlow(flows, limit: limit)
        flow.rejectedInRow = rejectedInRow
        return flow
    }

    private func sum(over time: Duration, at now: Instant) -> SenderFlows {
        slots.filter { now - $0.start < time }.reduce(into: SenderFlows()) { $0.add($1.flows) }
    }
}
