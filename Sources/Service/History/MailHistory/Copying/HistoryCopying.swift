package import Primitives

/// Decides what a node compares and copies in each round, and in which order (`architecture.md`, 'History').
///
/// It does no I/O: the caller performs `step` and passes the outcome to `advance`. A round may be abandoned at any step.
package struct HistoryCopying: Sendable {
    /// Segments of one day that are copied from one node.
    package struct Transfer: Sendable {
        package let day: Int
        package let source: String
        package var journals: [String]
        var fillsGaps = false
    }

    package enum Step: Sendable {
        case exchangeErasures
        /// The outcome is `segments`.
        case listSegments(day: Int, nodes: [String])
        /// The outcome is `totals`.
        case fetchTotals(Transfer)
        /// Fetch one page and store it. The outcome is `rows` or `rowsUnwanted`.
        case copyRows(Transfer, after: Int64)
        case storeTotals([SegmentTotals], day: Int, hasRows: Bool)
        /// Fetch each segment's totals again, and store them once the local reader is at the same frame.
        case alignTotals(Transfer, gaps: [String: Int])
        case markGapsFilled([String: Int])
        case markReplaced(QuarantinedFile)
    }

    package enum Outcome: Sendable {
        case done
        /// By node and journal.
        case segments([String: [String: MailHistory.SegmentPosition]])
        /// At least one of the requested segments, in their order.
        case totals([SegmentTotals])
        case rows(next: Int64?)
        /// This node keeps only the day's totals.
        case rowsUnwanted
    }

    /// The most segments per request. The source node finds their rows in one pass over its file.
    private static let segmentsPerRequest = 64
    /// Missing notes get this long to arrive through the event log before they trigger a copy.
    private static let noteGracePeriod = Duration.seconds(5)

    /// The days that had enough copies, and need no comparison until their state changes. The key is whether all nodes took part in
    /// the round, so that a peer's restart does not discard the results.
    private var fullyReplicatedDays: [Bool: [Int: ClusterHistoryOverview.DayReplicationState]] = [:]
    /// Each day's `CopyPlan.highestNoteCounts` from an earlier plan, and when that plan was made.
    private var earlierNoteCountsByDay: [Int: (counts: [String: Int], since: Instant)] = [:]

    private var gapFilling = GapFilling()

    private var clusterOverview: ClusterHistoryOverview?
    private var uncomparedDays: ArraySlice<Int> = []
    private var transfers: [Transfer] = []
    /// The totals of the segments whose rows are being copied.
    private var pendingTotals: [SegmentTotals] = []
    private var unmarkedGaps: [String: Int]?
    private var replaceableFiles: ArraySlice<QuarantinedFile> = []

    /// Nil once the round has ended.
    package private(set) var step: Step?
    /// Whether this round has copied anything. If so, another round has to confirm that nothing is missing.
    package private(set) var hasCopiedThisRound = false

    package init() {}

    /// The number of days of which this round has yet to request segments.
    package var daysLeftToCopy: Int { Set(transfers.map(\.day)).count }

    /// Whether the history may be incomplete although this round finds nothing to copy.
    package var awaitsReader: Bool { gapFilling.awaitsReader }

    /// Call this before a round if the node may have missed frames, as after any change of the cluster.
    package mutating func expectGaps() { gapFilling = GapFilling() }

    package mutating func beginRound(_ survey: ClusterHistoryOverview, quarantined: [QuarantinedFile], today: Int) {
        let days = survey.days(today: today)
        let unchanged = fullyReplicatedDays[survey.hasAllNodes, default: [:]].filter { day, state in
            days.contains(day) && state == survey.state(of: day)
        }
        self.clusterOverview = survey
        fullyReplicatedDays[survey.hasAllNodes] = unchanged
        gapFilling.beginRound(survey)
        unmarkedGaps = gapFilling.fillableGaps.isEmpty ? nil : gapFilling.fillableGaps
        uncomparedDays = days.filter { unchanged[$0] == nil }[...]
        replaceableFiles = awaitsReader ? [] : quarantined.filter(survey.canMarkReplaced)[...]
        transfers = []
        hasCopiedThisRound = false
        // One peer may still have rows that another peer has erased.
        step = .exchangeErasures
    }

    package mutating func advance(_ outcome: Outcome, at now: Instant) {
        guard let clusterOverview, let completed = step else { preconditionFailure("no round is running") }
        switch (completed, outcome) {
        case (.listSegments(let day, _), .segments(let segments)):
            planTransfers(day, segments, clusterOverview, at: now)
            step = takeNextStep(clusterOverview)
        case (.fetchTotals(var transfer), .totals(let totals)):
            // Totals are read before the rows and stored after them, so that they never count a row that is missing.
            pendingTotals = totals
            transfer.journals = totals.map(\.journal)
            let rest = transfers[0].journals.drop { $0 != totals.last?.journal }.dropFirst()
            if rest.isEmpty { transfers.removeFirst() } else { transfers[0].journals = Array(rest) }
            step = .copyRows(transfer, after: -1)
        // Without this bound, a copy would not end while rows are added faster than they are copied.
        case (.copyRows(let transfer, _), .rows(let next?)) where next < pendingTotals.first?.lastRowKey ?? .max:
            step = .copyRows(transfer, after: next)
        case (.copyRows(let transfer, _), .rows) where transfer.fillsGaps:
            step = .alignTotals(transfer, gaps: gapFilling.fillableGaps.filter { transfer.journals.contains($0.key) })
        case (.copyRows(let transfer, _), .rows):
            step = .storeTotals(pendingTotals, day: transfer.day, hasRows: true)
        case (.copyRows(let transfer, _), .rowsUnwanted):
            step = .storeTotals(pendingTotals, day: transfer.day, hasRows: false)
        case (.storeTotals, .done), (.alignTotals, .done):
            pendingTotals = []
            hasCopiedThisRound = true
            step = takeNextStep(clusterOverview)
        case (.exchangeErasures, .done), (.markGapsFilled, .done), (.markReplaced, .done):
            step = takeNextStep(clusterOverview)
        default: preconditionFailure("\(outcome) is no outcome of \(completed)")
        }
    }

    private mutating func takeNextStep(_ survey: ClusterHistoryOverview) -> Step? {
        if let day = uncomparedDays.popFirst() {
            return .listSegments(day: day, nodes: [survey.localNode] + survey.peers(having: day))
        }
        if var transfer = transfers.first {
            transfer.journals = Array(transfer.journals.prefix(HistoryCopying.segmentsPerRequest))
            return .fetchTotals(transfer)
        }
        if let gaps = unmarkedGaps.take() { return .markGapsFilled(gaps) }
        return hasCopiedThisRound ? nil : replaceableFiles.popFirst().map(Step.markReplaced)
    }

    private mutating func planTransfers(
        _ day: Int, _ segments: [String: [String: MailHistory.SegmentPosition]], _ survey: ClusterHistoryOverview,
        at now: Instant
    ) {
        let inventories = survey.overviews.map { node, overview in
            CopyPlan.Inventory(node: node, segments: segments[node] ?? [:], framesReadByJournal: overview.reading)
        }
        let areNotesDue = earlierNoteCountsByDay[day].map { now - $0.since > HistoryCopying.noteGracePeriod } ?? true
        let plan = CopyPlan(
            day: day, me: survey.localNode, inventories: inventories, copies: survey.requiredCopyCount,
            earlierNotes: areNotesDue ? earlierNoteCountsByDay[day]?.counts ?? [:] : [:])
        if plan.highestNoteCounts.isEmpty {
            earlierNoteCountsByDay[day] = nil
        } else if areNotesDue {
            earlierNoteCountsByDay[day] = (plan.highestNoteCounts, now)
        }
        if plan.isFullyReplicated { fullyReplicatedDays[survey.hasAllNodes]?[day] = survey.state(of: day) }
        for (source, planned) in plan.journalsToCopyBySource.sorted(by: { $0.key < $1.key }) {
            let journals = planned.filter { !gapFilling.handles($0) }
            if !journals.isEmpty { transfers.append(Transfer(day: day, source: source, journals: journals)) }
        }
        transfers += gapFilling.transfers(of: day, segments, me: survey.localNode)
    }
}
