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
        /// The median time from acceptance to delivery.
        package var p50Seconds: Double?
        package var p95Seconds: Double?
        /// The number of resends after an upstream had already accepted the recipient; nil if there were none.
        package var resent: Int?
        /// The recipients that may have got their message twice; nil if there are none.
        package var uncertain: Int?
        /// Nil unless some of the mail went through an upstream that reports deliveries.
        package var confirmation: Confirmation?
        /// The figures of the preceding period of the same length.
        package var before: PreviousPeriod?
        /// Nil unless some of the mail was tracked.
        package var engagement: Engagement?
        package var rates: Rates?

        /// Fractions from 0 to 1. A rate is nil if its denominator is zero.
        package struct Rates: Codable, Hashable, Sendable {
            package var delivery: Double?
            package var bounce: Double?
            package var complaint: Double?
            package var open: Double?
            package var click: Double?
            package var unsubscribe: Double?
        }

        package struct PreviousPeriod: Codable, Hashable, Sendable {
            package var accepted: Int
            package var delivered: Int
            package var deferred: Int
            package var bounced: Int
        }
    }

    package struct Confirmation: Codable, Hashable, Sendable {
        /// The number of recipients accepted by upstreams that report deliveries.
        package var expected: Int
        package var confirmed: Int
        package var share: Double
        /// Percentiles of the time from the upstream's `250` to the arrival of its confirmation.
        package var p50Seconds, p95Seconds: Double?
    }

    /// Statistics for tracked mail. All fields count recipients, except `opens` and `clicks`.
    package struct Engagement: Codable, Hashable, Sendable {
        /// The denominators of the rates: deliveries with a tracking pixel, with tracked links, and with an unsubscribe link.
        package var trackedForOpens, trackedForClicks, listed: Int
        package var opened, opens, clicked, clicks, unsubscribed: Int
        /// The recipients in `opened` and `clicked` whose requests all came from a likely scanner or privacy proxy.
        package var openedByMachine, clickedByMachine: Int
    }

    package struct Link: Codable, Hashable, Sendable {
        /// The link's URL without its fragment, or only its origin (`ReportQuery.links`).
        package var url: String
        package var clicked: Int
        package var clicks: Int
    }

    package struct Cause: Codable, Hashable, Sendable {
        package var cause: String
        package var deferred: Int
        package var bounced: Int
        package var resent: Int?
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
    package var links: [Link]?
    /// True if further links were clicked.
    package var moreLinks: Bool?
    /// The start of the per-message history. Totals are kept longer.
    package var remembered: String?
    package var silent: [String]
    /// The dates that may be incomplete, because a node's history file is damaged and not replaced yet.
    package var damaged: [String]?
    /// Set if a node's history is behind. What happened after this time may be missing.
    package var completeUpTo: String?
    /// The number of rows beyond the requested limit; nil if there are none.
    package var omittedRows: Int?
}

extension ReportAnswer.Row {
    package init(_ key: String, _ sums: OutcomeSums) {
        self.init(
            key: key, accepted: sums.accepted, delivered: sums.delivered, deferred: sums.deferred,
            bounced: sums.bounced, complained: sums.complained, suppressed: sums.suppressed, cancelled: sums.cancelled,
            waiting: max(0, sums.accepted - sums.finishedCount))
        if sums.delays.count > 0 {
            p50Seconds = sums.delays.quantile(0.5).inSeconds
            p95Seconds = sums.delays.quantile(0.95).inSeconds
        }
        applyNoteCounts(sums.noteCounts)
    }

    private mutating func applyNoteCounts(_ counts: NoteCounts) {
        func share(_ count: Int, of base: Int) -> Double? { base > 0 ? min(1, Double(count) / Double(base)) : nil }
        resent = counts[.resent] > 0 ? counts[.resent] : nil
        uncertain = counts[.uncertain] > 0 ? counts[.uncertain] : nil
        let (expected, times) = (max(counts[.confirmable], counts[.confirmed]), counts.confirmationTimes)
        confirmation = share(counts[.confirmed], of: expected).map {
            .init(
                expected: expected, confirmed: counts[.confirmed], share: $0,
                p50Seconds: times.count > 0 ? times.quantile(0.5).inSeconds : nil,
                p95Seconds: times.count > 0 ? times.quantile(0.95).inSeconds : nil)
        }
        if [.trackedForOpens, .trackedForClicks, .withUnsubscribeLink, .opened, .unsubscribed].contains(where: {
            counts[$0] > 0
        }) {
            engagement = .init(
                trackedForOpens: counts[.trackedForOpens], trackedForClicks: counts[.trackedForClicks],
                listed: counts[.withUnsubscribeLink],
                opened: counts[.opened], opens: counts[.opens], clicked: counts[.clicked], clicks: counts[.clicks],
                unsubscribed: counts[.unsubscribed], openedByMachine: counts[.openedByMachine],
                clickedByMachine: counts[.clickedByMachine])
        }
        rates = Rates(
            delivery: share(delivered, of: delivered + bounced), bounce: share(bounced, of: delivered + bounced),
            complaint: share(complained, of: delivered),
            open: share(counts[.openedWithPixel], of: counts[.trackedForOpens]),
            click: share(counts[.clicked], of: counts[.trackedForClicks]),
            unsubscribe: share(counts[.unsubscribed], of: counts[.withUnsubscribeLink]))
    }

    /// Counts resent recipients as failures, for a row that describes one upstream.
    mutating func countResendsAsFailures() {
        guard let resent, case let all = Double(delivered + bounced + resent), all > 0 else { return }
        rates?.delivery = Double(delivered) / all
        rates?.bounce = Double(bounced + resent) / all
    }

}
