/// The nodes that take part in one round of `HistoryCopying`, and the days that they have.
package struct ClusterHistoryOverview: Sendable {
    /// A change stamp for each day's file, `CopyPlan.Inventory.framesReadByJournal`, and the node's `JournalGaps`.
    package typealias NodeOverview = (stamps: [Int: String], reading: [String: Int], gaps: [String: Int])

    /// Everything that decides whether a day has enough copies.
    struct DayReplicationState: Equatable {
        var changeStampsByNode: [String: String]
        var requiredCopyCount: Int
    }

    let localNode: String
    let overviews: [String: NodeOverview]
    let hasAllNodes: Bool
    /// How many of the nodes in this round should hold each segment.
    let requiredCopyCount: Int

    /// - Parameters:
    ///   - overviews: By node, including this one.
    ///   - absent: The number of known nodes without an overview.
    package init(me: String, overviews: [String: NodeOverview], absent: Int, replicas: Int) {
        self.localNode = me
        self.overviews = overviews
        hasAllNodes = absent == 0
        requiredCopyCount = CopyPlan.requiredCopyCount(replicas: replicas, responding: overviews.count, unknown: absent)
    }

    /// The days that any node has, newest first.
    func days(today: Int) -> [Int] {
        guard requiredCopyCount > 1 else { return [] }
        return Set(overviews.values.flatMap(\.stamps.keys)).filter { $0 > today - MailHistory.totalsRetentionDays }
            .sorted(by: >)
    }

    func state(of day: Int) -> DayReplicationState {
        DayReplicationState(
            changeStampsByNode: overviews.compactMapValues { $0.stamps[day] }, requiredCopyCount: requiredCopyCount)
    }

    func peers(having day: Int) -> [String] {
        overviews.filter { $0.key != localNode && $0.value.stamps[day] != nil }.keys.sorted()
    }

    /// Whether a damaged file counts as replaced if this round finds nothing to copy.
    func canMarkReplaced(_ file: QuarantinedFile) -> Bool {
        requiredCopyCount > 1 && hasAllNodes && file.day.map { !peers(having: $0).isEmpty } ?? true
    }
}
