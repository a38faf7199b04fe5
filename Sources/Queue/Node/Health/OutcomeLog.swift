internal import Primitives

/// What has become of one of a client's messages. The property names are JSON keys in a node's report to a peer.
package struct MessageOutcome: Codable, Hashable, Sendable {
    package enum Fate: String, Codable, Sendable {
        case delivered
        /// Rejected or overdue, for no reason that lies with its recipients.
        case failed
        /// The same for a reason that working relays meet too, such as a dead address, a filter or a suppression.
        case doubtful
        case greylisted
    }

    package let fate: Fate
    /// A hash of its id.
    package let message: UInt32
    /// For overdue mail, since it became due.
    package var secondsAgo = 0.0
    /// How many recipients were delivered.
    package var recipients: Int?
    /// A hash of the mailbox or the domain that is blamed. Many different ones make a common cause more likely.
    package var place: UInt32?
    package var isOverdue: Bool?
    package var reason: FlowCounts.Reason?

    init(_ fate: Fate, of message: MessageID, place: UInt64? = nil, reason: FlowCounts.Reason? = nil) {
        (self.fate, self.reason) = (fate, reason)
        self.message = UInt32(truncatingIfNeeded: message.ulid.low ^ message.ulid.high >> 16)
        self.place = place.map { UInt32(truncatingIfNeeded: $0) }
    }
}

/// One node's latest outcomes, from which the cluster finds out whether the last messages have failed (`ClusterOutcomes`).
package struct OutcomeReport: Codable, Hashable, Sendable {
    /// The number of different mailboxes or domains that cannot all be at fault.
    package static let implausiblePlaceCount = 20

    /// The node knows of each sender's last delivery in this time.
    package var observedSeconds = 0.0
    package var bySender: [String: [MessageOutcome]] = [:]
    /// Recipients that bounced after the upstream's 250. Another node may have delivered them.
    package var lateBounces: [MessageOutcome] = []
    /// Of the recipients whose mail left, or was suppressed or rejected, in the last five minutes.
    package var recent = RecentRecipients()

    package init() {}
}

package struct RecentRecipients: Codable, Hashable, Sendable {
    package var delivered = 0
    package var suppressed = 0
    /// Those of `delivered` that bounced later, and those of them that did so for no reason of their own.
    package var bouncedLater = 0
    package var failedLater = 0
    /// Rejected for no reason of their own, in messages with several recipients.
    package var rejectedInPart = 0
    package var secondsSinceLoss: Double?

    package init() {}

    package mutating func add(_ other: RecentRecipients) {
        delivered += other.delivered
        suppressed += other.suppressed
        bouncedLater += other.bouncedLater
        failedLater += other.failedLater
        rejectedInPart += other.rejectedInPart
        secondsSinceLoss = [secondsSinceLoss, other.secondsSinceLoss].compactMap(\.self).min()
    }
}

/// The last few outcomes of each sender's mail, however old.
struct OutcomeLog: Sendable {
    private struct Entry: Sendable {
        let outcome: MessageOutcome
        let at: Instant
    }

    private struct Sender: Sendable {
        let name: String
        /// Oldest first.
        var entries: [Entry] = []

        var lastActiveAt: Instant { entries[entries.count - 1].at }

        mutating func add(_ new: Entry) {
            entries.insert(new, at: entries.lastIndex { $0.at <= new.at }.map { $0 + 1 } ?? 0)
            guard new.outcome.fate != .delivered else {
                return entries.removeFirst(max(0, entries.count - OutcomeLog.entriesUpToDelivery))
            }
            let alike = entries.indices.filter { entries[$0].outcome.fate == new.outcome.fate }
            guard alike.count > OutcomeReport.implausiblePlaceCount else { return }
            let repeated = alike.first { index in
                alike.contains { $0 > index && entries[$0].outcome.place == entries[index].outcome.place }
            }
            entries.remove(at: repeated ?? alike[0])
        }
    }

    /// More than the last delivery is kept, because that may still bounce.
    private static let entriesUpToDelivery = 8
    /// At twice as many, those that were active longest ago are forgotten.
    private static let senderCount = 100
    private static let maximumLateBounces = 32

    private var senders: [UInt64: Sender] = [:]
    private var lateBounces: [Entry] = []
    /// What came before may have been forgotten.
    private var completeSince: Instant?
    private var lastResets: [String: Instant] = [:]

    func contains(_ outcome: MessageOutcome, of sender: UInt64) -> Bool {
        senders[sender]?.entries.contains { $0.outcome.message == outcome.message && $0.outcome.fate == outcome.fate }
            ?? false
    }

    func lastDelivery(of sender: UInt64) -> Instant? {
        senders[sender]?.entries.last { $0.outcome.fate == .delivered }?.at
    }

    mutating func add(
        _ outcome: MessageOutcome, of sender: UInt64, named name: @autoclosure () -> String, at time: Instant
    ) {
        senders[sender, default: Sender(name: name())].add(Entry(outcome: outcome, at: time))
        guard senders.count > 2 * Self.senderCount else { return }
        for (key, sender) in senders.sorted(by: { $0.value.lastActiveAt > $1.value.lastActiveAt }).dropFirst(
            Self.senderCount)
        {
            senders[key] = nil
            completeSince = max(sender.lastActiveAt, completeSince ?? sender.lastActiveAt)
        }
    }

    mutating func addLateBounce(_ outcome: MessageOutcome, at now: Instant) {
        lateBounces = lateBounces.suffix(Self.maximumLateBounces - 1) + [Entry(outcome: outcome, at: now)]
    }

    mutating func forgetLosses(by upstream: String, upTo time: Instant) { lastResets[upstream] = time }

    func report(with overdue: OutcomeLog, since start: Instant, at now: Instant) -> OutcomeReport {
        var report = OutcomeReport()
        report.observedSeconds = (now - (completeSince ?? start)).inSeconds
        for sender in Array(senders.values) + overdue.senders.values {
            report.bySender[sender.name, default: []] += outcomes(of: sender.entries, at: now)
        }
        report.lateBounces = outcomes(of: lateBounces, at: now)
        return report
    }

    /// To keep the report small, only the newest outcome of each fate has its reason.
    private func outcomes(of entries: [Entry], at now: Instant) -> [MessageOutcome] {
        var explained: Set<MessageOutcome.Fate> = []
        return entries.filter { !isForgotten($0) }.reversed().map { entry in
            var outcome = entry.outcome
            outcome.secondsAgo = (now - entry.at).inSeconds
            if !explained.insert(outcome.fate).inserted { outcome.reason = nil }
            return outcome
        }
    }

    /// Mail that still waits for no reason of its own is a fault, whatever was reset.
    private func isForgotten(_ entry: Entry) -> Bool {
        let outcome = entry.outcome
        if outcome.fate == .delivered || outcome.fate == .failed && outcome.isOverdue == true { return false }
        let reset = if let upstream = outcome.reason?.upstream { lastResets[upstream] } else { lastResets.values.max() }
        return reset.map { entry.at <= $0 } ?? false
    }
}
