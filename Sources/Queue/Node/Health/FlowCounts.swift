internal import Primitives

/// What happened to mail in the last minute, and what is overdue now (`ops/docs/reference/health.md`). The property
/// names are JSON keys of `status`.
package struct FlowCounts: Codable, Hashable, Sendable {
    /// One of several replies with the same codes.
    package struct Reason: Codable, Hashable, Sendable {
        package var text: String
        package var upstream: String?
        package var count = 1
    }

    /// Fewer messages than this can be bad luck, unless nothing leaves at all.
    package static let minimumSampleSize = 3

    /// Submissions of authorised clients.
    package var accepted = 0
    package var deferred = 0
    /// Messages that have left. A wait because of the recipient, or behind bulk mail, does not make one late.
    package var inTime = 0
    package var late = 0
    /// Messages that an upstream has rejected, other than for their recipients.
    package var rejected = 0
    /// Overdue messages, and those of them after which no mail has left.
    package var waiting = 0
    package var stuck = 0
    /// Why messages wait or were rejected, and why submissions were deferred.
    package var reasons: [Reason] = []
    package var deferrals: [Reason] = []

    package init() {}

    package var departedCount: Int { inTime + late }
    package var overdueOrRejectedCount: Int { waiting + rejected }
    package var dueMessageCount: Int { inTime + late + overdueOrRejectedCount }
    package var acceptedShare: Double { deferred == 0 ? 1 : Double(accepted) / Double(accepted + deferred) }
    package var inTimeShare: Double { dueMessageCount == 0 ? 1 : Double(inTime) / Double(dueMessageCount) }

    package mutating func add(_ other: FlowCounts) {
        accepted += other.accepted
        deferred += other.deferred
        inTime += other.inTime
        late += other.late
        rejected += other.rejected
        waiting += other.waiting
        stuck += other.stuck
        for reason in other.reasons { reasons.add(reason) }
        for reason in other.deferrals { deferrals.add(reason) }
    }
}

extension String {
    /// The start of a reply, as in `451 4.3.0`. The rest often has an address or an id.
    package var replyCodes: Substring { prefix(9) }
}

extension [FlowCounts.Reason] {
    private static let limit = 8

    package var commonest: Element? { self.max { $0.count < $1.count } }

    mutating func add(_ new: Element) {
        let codes = new.text.replyCodes.utf8

        if let known = firstIndex(where: { $0.upstream == new.upstream && $0.text.utf8.starts(with: codes) }) {
            self[known].count += new.count
        } else if count < Self.limit {
            append(new)
        } else if let rarest = indices.min(by: { self[$0].count < self[$1].count }) {
            self[rarest] = new
        }
    }
}

/// The flow of all mail and of the most notable senders, on one node or summed over several.
package struct MailFlow: Codable, Hashable, Sendable {
    /// The period of the counts. Less than a minute, so that the headline follows within one.
    package static let windowSeconds = 50.0
    private static let sendersShown = 20

    /// Mail is in time if it leaves within this long of becoming due.
    package var limitSeconds = 0.0
    package var all = FlowCounts()
    /// The messages that were rejected since mail last left, however long ago.
    package var rejectedInRow = 0
    /// By user or API key, or else by the sender's domain.
    package var senders: [String: FlowCounts] = [:]

    package init() {}

    init(_ flows: SenderFlows, limit: Duration) {
        limitSeconds = limit.inSeconds
        func rank(_ entry: SenderFlows.Entry) -> (Int, Int, String) {
            (entry.counts.overdueOrRejectedCount + entry.counts.deferred, entry.counts.departedCount, entry.name)
        }
        for entry in flows.entries.values.sorted(by: { rank($0) > rank($1) }) {
            all.add(entry.counts)
            if !entry.name.isEmpty, senders.count < MailFlow.sendersShown {
                senders[entry.name, default: FlowCounts()].add(entry.counts)
            }
        }
    }

    package mutating func add(_ other: MailFlow) {
        limitSeconds = max(limitSeconds, other.limitSeconds)
        all.add(other.all)
        rejectedInRow += other.rejectedInRow
        for (name, counts) in other.senders { senders[name, default: FlowCounts()].add(counts) }
    }
}

/// Counts by `FlowSender.key`. Senders beyond the limit share an entry without a name.
struct SenderFlows: Sendable {
    struct Entry: Sendable {
        var name = ""
        var counts = FlowCounts()
    }

    private static let maximumSenders = 500

    private(set) var entries: [UInt64: Entry] = [:]

    mutating func update(_ sender: UInt64, named name: @autoclosure () -> String, _ change: (inout FlowCounts) -> Void)
    {
        if let known = entries.index(forKey: sender) {
            change(&entries.values[known].counts)
        } else if entries.count < SenderFlows.maximumSenders {
            change(&entries[sender, default: Entry(name: name())].counts)
        } else {
            change(&entries[0, default: Entry()].counts)
        }
    }

    mutating func forgetRejections(by upstream: String) {
        for index in entries.values.indices {
            let others = entries.values[index].counts.reasons.filter { $0.upstream != upstream }
            entries.values[index].counts.reasons = others
            entries.values[index].counts.rejected = others.reduce(0) { $0 + $1.count }
        }
    }

    mutating func add(_ other: SenderFlows) {
        for (sender, entry) in other.entries {
            entries[sender, default: Entry(name: entry.name)].counts.add(entry.counts)
        }
    }
}
