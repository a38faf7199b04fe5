import Primitives
import TestSupport
import Testing

@testable import MailHistory

private let journal = "broadcast"
private let day = 20_000

private func number(_ frame: Int) -> Int { Int(HistoryWriter.ReadPosition.frameNumber(at: UInt64(frame))) }

/// One node's history of the journal. Each frame yields one row and one event.
private struct Disk {
    /// The earlier frames reached this disk as a gap.
    var firstFrame = 0
    var framesRead = 0
    var rows: Set<Int> = []
    var events = 0
    var gaps: [String: Int] = [:]

    var segments: [String: MailHistory.SegmentPosition] {
        events == 0 ? [:] : [journal: .init(frames: number(framesRead), nodes: "", events: events, hasRows: true)]
    }

    var overview: ClusterHistoryOverview.NodeOverview {
        ([day: "\(framesRead) \(events)"], [journal: framesRead == 0 ? 0 : number(framesRead)], gaps)
    }

    mutating func read(upTo end: Int) {
        if framesRead < firstFrame { (framesRead, gaps[journal]) = (firstFrame, number(firstFrame)) }
        while framesRead < end {
            if rows.insert(framesRead).inserted { events += 1 }
            framesRead += 1
        }
    }
}

/// The replicas of a compacted journal that grows faster than its rows can be copied.
private final class Simulation {
    private static let rowsPerPage = 5

    let seed: UInt64
    let cluster: FaultyCluster
    var disks: [Disk]
    var completeNodes: Set<Int> = []
    var copyingNodes: Set<Int> = []
    private var copying: [HistoryCopying]
    private var frameCount = 0

    init(seed: UInt64) {
        self.seed = seed
        cluster = FaultyCluster(seed: seed)
        disks = cluster.nodes.map { _ in Disk() }
        copying = cluster.nodes.map { _ in HistoryCopying() }
        cluster.nodes.forEach(restart)
        grow()
    }

    func restart(_ node: Int) {
        copying[node] = HistoryCopying()
        scheduleRead(at: node)
        scheduleRound(at: node)
    }

    func replaceDisk(of node: Int) {
        completeNodes.remove(node)
        disks[node] = Disk(firstFrame: Int.random(in: 1...frameCount, using: &cluster.random))
        restart(node)
    }

    private func grow() {
        frameCount += 1
        cluster.after(.seconds(1), grow)
    }

    private func scheduleRead(at node: Int) {
        cluster.after(cluster.duration(upTo: .seconds(4)), on: node) { [self] in
            disks[node].read(upTo: frameCount)
            scheduleRead(at: node)
        }
    }

    private func byName<Value>(_ nodes: [Int], _ value: (Disk) -> Value) -> [String: Value] {
        Dictionary(uniqueKeysWithValues: nodes.map { ("\($0)", value(disks[$0])) })
    }

    private func scheduleRound(at node: Int) {
        cluster.after(cluster.duration(upTo: .seconds(3)), on: node) { [self] in
            let live = cluster.nodes.filter { $0 != cluster.down }
            let survey = ClusterHistoryOverview(
                me: "\(node)", overviews: byName(live, \.overview), absent: cluster.nodes.count - live.count,
                replicas: cluster.nodes.count)
            copying[node].beginRound(survey, quarantined: [], today: day)
            continueRound(at: node)
        }
    }

    private func continueRound(at node: Int) {
        guard let step = copying[node].step else { return endRound(at: node) }
        if cluster.hasFaults, cluster.random.chance(0.05) { return scheduleRound(at: node) }
        copying[node].advance(perform(step, at: node), at: cluster.now)
        cluster.after(cluster.stepDelay(), on: node) { self.continueRound(at: node) }
    }

    private func endRound(at node: Int) {
        defer { scheduleRound(at: node) }
        guard !copying[node].hasCopiedThisRound, !copying[node].awaitsReader else { return }
        completeNodes.insert(node)
        let disk = disks[node]
        #expect(disk.rows == Set(0..<disk.framesRead), "seed \(seed): \(node) lacks rows")
        #expect(disk.events == disk.framesRead, "seed \(seed): the totals of \(node)")
        #expect(disk.events > 0 || disk.firstFrame == 0, "seed \(seed): \(node) is complete before it has read")
    }

    private func perform(_ step: HistoryCopying.Step, at node: Int) -> HistoryCopying.Outcome {
        switch step {
        case .exchangeErasures: break
        case .listSegments(_, let nodes): return .segments(byName(nodes.compactMap { Int($0) }, \.segments))
        case .fetchTotals(let transfer):
            copyingNodes.insert(node)
            let disk = disks[source(of: transfer)]
            return .totals(
                disk.segments.map { .init(journal: $0.key, position: $0.value, lastRowKey: Int64(disk.framesRead - 1)) }
            )
        case .copyRows(let transfer, let key):
            frameCount += Simulation.rowsPerPage
            disks[source(of: transfer)].read(upTo: frameCount)
            let page = (1...Simulation.rowsPerPage).map { Int(key) + $0 }
            disks[node].rows.formUnion(page.filter(disks[source(of: transfer)].rows.contains))
            return .rows(next: key + Int64(Simulation.rowsPerPage))
        case .alignTotals(let transfer, _):
            // `CopyTests.gaps` checks of the real files that both readers must be at the same frame.
            for reader in [node, source(of: transfer)] { disks[reader].read(upTo: frameCount) }
            disks[node].events = disks[source(of: transfer)].events
        case .markGapsFilled(let gaps): if disks[node].gaps == gaps { disks[node].gaps = [:] }
        case .storeTotals, .markReplaced: Issue.record("seed \(seed): \(step)")
        }
        return .done
    }

    private func source(of transfer: HistoryCopying.Transfer) -> Int { Int(transfer.source) ?? -1 }
}

@Suite("Filling the gaps of a growing journal", .timeLimited)
struct GapFillingTests {
    @Test("a new disk is complete only with all rows and exact totals, and no other node copies")
    func seeded() {
        for seed in 0..<scaled(6, full: 100) as Range<UInt64> {
            let simulation = Simulation(seed: seed)
            let cluster = simulation.cluster
            cluster.run(for: .seconds(10))
            for node in 0..<3 {
                cluster.crash(node, for: .seconds(1), simulation.replaceDisk)
                cluster.runWithFaults(for: .seconds(15), longestPause: .seconds(5), restart: simulation.restart)
                cluster.run(for: .seconds(20))
                #expect(simulation.completeNodes == Set(cluster.nodes), "seed \(seed)")
                #expect(simulation.copyingNodes == [node], "seed \(seed)")
                simulation.copyingNodes = []
            }
        }
    }
}
