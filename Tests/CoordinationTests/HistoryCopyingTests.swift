import Primitives
import TestSupport
import Testing

@testable import MailHistory

/// One node's file of one day. Each frame of a journal yields one row.
private struct Day {
    struct Row: Hashable {
        let key: Int64
        let journal: String
    }

    var segments: [String: MailHistory.SegmentPosition] = [:]
    var rows: Set<Row> = []
    var stamp = 0
}

/// Nodes whose histories grow, and of which one loses a file.
private final class Simulation {
    static let days = [20_000, 20_001]
    static let replicas = 3
    private static let rowsPerPage = 2
    private static let totalsPerResponse = 2

    let seed: UInt64
    let cluster: FaultyCluster
    let failingDisk: Int
    var copying: [HistoryCopying]
    var files: [[Int: Day]]
    var quarantined: [[QuarantinedFile]]
    /// The segments as their journals define them.
    var expected: [Int: [String: MailHistory.SegmentPosition]] = [:]
    var comparisons = 0
    /// The nodes that have exchanged erasures in their current round.
    private var knowErasures: Set<Int> = []
    /// The nodes that have lost a file in their current round.
    private var damaged: Set<Int> = []
    private var lastStamp = 0

    init(seed: UInt64) {
        self.seed = seed
        cluster = FaultyCluster(seed: seed)
        failingDisk = cluster.anyNode()
        copying = cluster.nodes.map { _ in HistoryCopying() }
        files = cluster.nodes.map { _ in [:] }
        quarantined = cluster.nodes.map { _ in [] }
        cluster.nodes.forEach(restart)
    }

    func restart(_ node: Int) {
        copying[node] = HistoryCopying()
        scheduleRound(at: node)
    }

    // MARK: Files

    /// Adds a frame to a journal, or a note to its segment. Only two nodes learn of it by themselves.
    func grow() {
        let day = Simulation.days[cluster.random.chance(0.5) ? 0 : 1]
        let first = cluster.anyNode()
        let second = (first + 1) % cluster.nodes.count
        let journal = "journal-\(first)"
        var position =
            expected[day]?[journal] ?? .init(frames: 3, nodes: "\(first) \(second)", events: 0, hasRows: true, notes: 0)
        if cluster.random.chance(0.3) { position.notes? += 1 } else { position.frames += 1 }
        expected[day, default: [:]][journal] = position
        for node in [first, second] {
            change(day, at: node) { file in
                file.segments[journal] = position
                for frame in 0..<position.frames {
                    file.rows.insert(.init(key: Int64(10 * frame + first), journal: journal))
                }
            }
        }
    }

    func damage(_ day: Int, at node: Int) {
        guard files[node].removeValue(forKey: day) != nil,
            let file = QuarantinedFile(name: "damaged-1-mail-\(MailHistory.date(of: day)).db")
        else { return }
        quarantined[node].append(file)
        damaged.insert(node)
        // The writer may create the file again at once.
        if cluster.random.chance(0.5) { change(day, at: node) { _ in } }
    }

    private func change(_ day: Int, at node: Int, _ body: (inout Day) -> Void) {
        var file = files[node][day] ?? Day()
        body(&file)
        lastStamp += 1
        file.stamp = lastStamp
        files[node][day] = file
        for (journal, position) in file.segments {
            let rows = file.rows.count { $0.journal == journal }
            #expect(rows >= position.frames, "seed \(seed): the totals of \(journal) count rows that \(node) lacks")
        }
    }

    private func rows(of transfer: HistoryCopying.Transfer, after key: Int64) -> [Day.Row]? {
        if cluster.hasFaults, index(transfer.source) == failingDisk, cluster.random.chance(0.3) {
            damage(transfer.day, at: failingDisk)
        }
        guard let file = files[index(transfer.source)][transfer.day] else { return nil }
        // `CopyTests.sourceRefilling` checks this of the real files.
        guard transfer.journals.allSatisfy(file.segments.keys.contains) else { return nil }
        let rest = file.rows.filter { $0.key > key && transfer.journals.contains($0.journal) }
        return Array(rest.sorted { $0.key < $1.key }.prefix(Simulation.rowsPerPage))
    }

    private func store(_ totals: SegmentTotals, day: Int, at node: Int) {
        let own = files[node][day]?.segments[totals.journal]
        guard own.map({ $0.isBehind(totals.position) || $0.lacksNotes(of: totals.position) }) ?? true else { return }
        change(day, at: node) { $0.segments[totals.journal] = totals.position }
    }

    // MARK: Rounds

    private func index(_ name: String) -> Int { Int(name) ?? -1 }

    private func byName<Value>(_ values: [Int: Value]) -> [String: Value] {
        Dictionary(uniqueKeysWithValues: values.map { ("\($0.key)", $0.value) })
    }

    private func scheduleRound(at node: Int) {
        cluster.after(cluster.duration(upTo: .seconds(3)), on: node) { self.beginRound(at: node) }
    }

    private func beginRound(at node: Int) {
        let live = cluster.nodes.filter { $0 != cluster.down }
        let quarantined = quarantined[node]
        knowErasures.remove(node)
        damaged.remove(node)
        cluster.gather(live, from: node, needing: live.count) { peer -> ClusterHistoryOverview.NodeOverview? in
            (self.files[peer].mapValues { "\($0.stamp)" }, [:], [:])
        } receive: { [self] overviews in
            guard let overviews else { return scheduleRound(at: node) }
            let survey = ClusterHistoryOverview(
                me: "\(node)", overviews: byName(overviews), absent: cluster.nodes.count - live.count,
                replicas: Simulation.replicas)
            copying[node].beginRound(survey, quarantined: quarantined, today: Simulation.days[1])
            continueRound(at: node)
        }
    }

    private func continueRound(at node: Int) {
        guard let step = copying[node].step else { return scheduleRound(at: node) }
        perform(step, at: node) { [self] outcome in
            guard let outcome else { return scheduleRound(at: node) }
            copying[node].advance(outcome, at: cluster.now)
            cluster.after(.milliseconds(10), on: node) { self.continueRound(at: node) }
        }
    }

    /// The outcome is nil if the step fails.
    private func perform(_ step: HistoryCopying.Step, at node: Int, then: @escaping (HistoryCopying.Outcome?) -> Void) {
        switch step {
        case .exchangeErasures:
            knowErasures.insert(node)
            then(.done)
        case .listSegments(let day, let nodes):
            comparisons += 1
            cluster.gather(nodes.map(index), from: node, needing: nodes.count) { peer in
                (self.files[peer][day] ?? Day()).segments
            } receive: { segments in
                then(segments.map { .segments(self.byName($0)) })
            }
        case .fetchTotals(let transfer):
            cluster.ask(index(transfer.source), from: node, { self.totals(of: transfer) }, receive: then)
        case .copyRows(let transfer, let key):
            #expect(knowErasures.contains(node), "seed \(seed): rows are copied before the erasures")
            cluster.ask(index(transfer.source), from: node) {
                self.rows(of: transfer, after: key)
            } receive: { [self] page in
                guard let page else { return then(nil) }
                change(transfer.day, at: node) { $0.rows.formUnion(page) }
                then(.rows(next: page.count == Simulation.rowsPerPage ? page.last?.key : nil))
            }
        case .storeTotals(let segments, let day, _):
            for totals in segments where !damaged.contains(node) { store(totals, day: day, at: node) }
            then(.done)
        case .alignTotals, .markGapsFilled: Issue.record("seed \(seed): \(step), although no node has a gap")
        case .markReplaced(let file):
            // In a larger cluster, other nodes may be chosen to make up for the lost copies.
            if cluster.nodes.count == Simulation.replicas, !damaged.contains(node), let day = file.day {
                #expect(files[node][day]?.segments.isEmpty == false, "seed \(seed): replaced before it was refilled")
            }
            quarantined[node].removeAll { $0 == file }
            then(.done)
        }
    }

    private func totals(of transfer: HistoryCopying.Transfer) -> HistoryCopying.Outcome? {
        let segments = files[index(transfer.source)][transfer.day]?.segments ?? [:]
        let lastRowKey = files[index(transfer.source)][transfer.day]?.rows.map(\.key).max()
        let totals = transfer.journals.compactMap { journal in
            segments[journal].map { SegmentTotals(journal: journal, position: $0, lastRowKey: lastRowKey) }
        }
        return totals.isEmpty ? nil : .totals(Array(totals.prefix(Simulation.totalsPerResponse)))
    }
}

@Suite("Rounds of copying the history", .timeLimited)
struct HistoryCopyingTests {
    @Test("under faults, totals never count missing rows, every segment gets its copies, and comparisons then end")
    func seeded() {
        for seed in 0..<scaled(8, full: 200) as Range<UInt64> {
            let simulation = Simulation(seed: seed)
            let cluster = simulation.cluster
            let period = Duration.seconds(40)
            for _ in 0..<30 { cluster.after(cluster.duration(upTo: period), simulation.grow) }
            for day in Simulation.days {
                cluster.after(cluster.duration(upTo: period)) { simulation.damage(day, at: simulation.failingDisk) }
            }
            cluster.runWithFaults(for: period, longestPause: .seconds(10), restart: simulation.restart)
            cluster.run(for: .seconds(20))
            // A day that had enough copies changes again.
            simulation.grow()
            cluster.run(for: .seconds(20))
            for (day, segments) in simulation.expected {
                for (journal, position) in segments {
                    let copies = simulation.files.count { $0[day]?.segments[journal] == position }
                    #expect(copies >= Simulation.replicas, "seed \(seed): \(journal) of day \(day)")
                }
            }
            #expect(simulation.quarantined[simulation.failingDisk].isEmpty, "seed \(seed)")
            // A surplus copy that lacks notes is not completed, and keeps its day under comparison.
            guard cluster.nodes.count == Simulation.replicas else { continue }
            simulation.comparisons = 0
            cluster.run(for: .seconds(5))
            #expect(simulation.comparisons == 0, "seed \(seed)")
        }
    }
}
