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

/// The submissions and departures of the last minute.
struct RecentFlow: Sendable {
    private static let slotDuration = Duration.seconds(5)
    /// Less than a minute, so that the headline follows within one.
    private static let window = Duration.seconds(50)
    /// The period in which a sender's arrivals and departures show whether its backlog drains.
    private static let backlogTrendWindow = Duration.seconds(15)
    private static let maximumRejectingDomains = 7

    private var slots: [(start: Instant, flows: SenderFlows)] = []
    /// When any mail last left this node.
    private var lastDeparture: Now?
    /// Since then: the rejected messages, and some domains whose mail was rejected for seemingly good reasons.
    private var rejectedInRow = 0
    private var rejectingDomains: Set<UInt64> = []

    mutating func recordDeparture(at now: Now) {
        (lastDeparture, rejectedInRow) = (now, 0)
        if !rejectingDomains.isEmpty { rejectingDomains = [] }
    }

    /// Nil if it is unknown. Messages have only wall times, so a step of the clock hides which of them came later.
    func timeSinceDeparture(at now: Now) -> Duration? {
        lastDeparture.flatMap { $0.monotonicOrigin.agrees(with: now.monotonicOrigin) ? now.instant - $0.instant : nil }
    }

    mutating func recordRejection() { rejectedInRow += 1 }

    /// Notes a rejection as a dead address or by a filter. Returns true if there are too many in a row to believe.
    mutating func recordRejectionAndDetectStreak(at domain: UInt64) -> Bool {
        if rejectingDomains.count == RecentFlow.maximumRejectingDomains { return true }
        rejectingDomains.insert(domain)
        return false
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
        if overdue.distinctRecipientCases.count >= FlowCounts.minimumSampleSize {
            flows.add(overdue.blamedOnRecipients)
        }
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
