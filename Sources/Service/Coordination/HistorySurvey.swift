internal import MailHistory

/// The nodes that take part in one round of `HistoryCopying`, and the days that they have.
package struct HistorySurvey: Sendable {
    /// A change stamp for each day's file, and `CopyPlan.Inventory.reading`.
    package typealias Overview = (stamps: [Int: String], reading: [String: Int])

    /// Everything that decides whether a day has enough copies.
    struct DayState: Equatable {
        var stamps: [String: String]
        var copies: Int
    }

    let localNode: String
    let overviews: [String: Overview]
    let hasAllNodes: Bool
    /// How many of the nodes in this round should hold each segment.
    let copies: Int

    /// - Parameters:
    ///   - overviews: By node, including this one.
    ///   - absent: The number of known nodes without an overview.
    package init(me: String, overviews: [String: Overview], absent: Int, replicas: Int) {
        self.localNode = me
        self.overviews = overviews
        hasAllNodes = absent == 0
        copies = CopyPlan.copies(replicas: replicas, responding: overviews.count, unknown: absent)
    }

    /// The days that any node has, newest first.
    func days(today: Int) -> [Int] {
        guard copies > 1 else { return [] }
        return Set(overviews.values.flatMap(\.stamps.keys)).filter { $0 > today - MailHistory.totalsRetentionDays }
            .sorted(by: >)
    }

    func state(of day: Int) -> DayState {
        DayState(stamps: overviews.compactMapValues { $0.stamps[day] }, copies: copies)
    }

    func peers(having day: Int) -> [String] {
        overviews.filter { $0.key != localNode && $0.value.stamps[day] != nil }.keys.sorted()
    }

    /// Whether a damaged file counts as replaced if this round finds nothing to copy.
    func canReplace(_ file: QuarantinedFile) -> Bool {
        copies > 1 && hasAllNodes && file.day.map { !peers(having: $0).isEmpty } ?? true
    }
}
