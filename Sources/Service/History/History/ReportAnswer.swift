package import EventStore
package import MailHistory
internal import Primitives

/// `GET /api/v1/report`: recipients of messages, counted at the time when the message was accepted.
package struct ReportAnswer: Codable, Hashable, Sendable {
    package struct Row: Codable, Hashable, Sendable {
        package var key: String
        package var accepted: Int
        package var delivered: Int
        /// Deferred at least once.
        package var deferred: Int
        package var bounced: Int
        package var complained: Int
        package var suppressed: Int
        package var cancelled: Int
        /// Accepted, and not finished yet.
        package var waiting: Int
        /// From acceptance to delivery.
        package var p50Seconds: Double?
        package var p95Seconds: Double?
        /// The figures of the preceding period of the same length.
        package var before: Before?
        /// Nil unless some of the mail was tracked.
        package var engagement: Engagement?
        package var rates: Rates?
        /// Only between nodes: the histogram of delivery delays, as alternating bucket indexes and counts.
        var delays: [UInt64]?

        /// From 0 to 1; nil where there is no mail to count.
        package struct Rates: Codable, Hashable, Sendable {
            package var delivery: Double?
            package var bounce: Double?
            package var complaint: Double?
            package var open: Double?
            package var click: Double?
            package var unsubscribe: Double?
        }

        package struct Before: Codable, Hashable, Sendable {
            package var accepted: Int
            package var delivered: Int
            package var deferred: Int
            package var bounced: Int
        }
    }

    package struct Cause: Codable, Hashable, Sendable {
        package var cause: String
        package var deferred: Int
        package var bounced: Int
        /// The last reply of this kind.
        package var example: String
    }

    package var by: String
    package var since: String
    package var until: String
    /// The mailbox provider that the report is restricted to.
    package var provider: String?
    package var rows: [Row]
    package var total: Row
    /// The most frequent first.
    package var causes: [Cause]
    /// The most clicked first.
    package var links: [EventReport.Link]?
    /// The start of the per-message history. Totals are kept longer.
    package var remembered: String?
    package var silent: [String]
    /// As in `FindAnswer`.
    package var damaged: [String]?
}

extension ReportAnswer.Row {
    package init(_ key: String, _ sums: Sums, isShared: Bool) {
        self.init(
            key: key, accepted: sums.accepted, delivered: sums.delivered, deferred: sums.deferred,
            bounced: sums.bounced, complained: sums.complained, suppressed: sums.suppressed, cancelled: sums.cancelled,
            waiting: max(0, sums.accepted - sums.finished))
        if sums.delays.count > 0 {
            p50Seconds = sums.delays.quantile(0.5).inSeconds
            p95Seconds = sums.delays.quantile(0.95).inSeconds
            if isShared { delays = sums.delays.filled.flatMap { [UInt64($0.bucket), $0.count] } }
        }
    }

    /// The totals in a row that another node sent.
    var sums: Sums {
        var sums = Sums()
        sums.accepted = accepted
        sums.delivered = delivered
        sums.deferred = deferred
        sums.bounced = bounced
        sums.complained = complained
        sums.suppressed = suppressed
        sums.cancelled = cancelled
        let pairs = delays ?? []
        for index in stride(from: 0, to: pairs.count - 1, by: 2) {
            sums.delays.add(pairs[index + 1], inBucket: Int(truncatingIfNeeded: pairs[index]))
        }
        return sums
    }
}
