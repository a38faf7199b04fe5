import Coordination
import Primitives
import Store
import TestSupport
import Testing

/// Node 0 owns a journal of which every node is a replica, and drops its notes as early as it may.
private final class Simulation {
    private static let journal = JournalID(ULID(high: 0, low: 1))

    let cluster: FaultyCluster
    private(set) var acknowledged: [UInt64] = []
    /// The offsets of the notes in each node's copy. A note's offset is also its key.
    private(set) var copies: [Set<UInt64>]
    private var noted: [NotedResponses]
    private var stores: [Set<String>]

    init(seed: UInt64) {
        cluster = FaultyCluster(seed: seed)
        copies = cluster.nodes.map { _ in [] }
        noted = cluster.nodes.map { _ in NotedResponses() }
        stores = cluster.nodes.map { _ in [] }
        for node in cluster.nodes { start(node) }
    }

    func start(_ node: Int) {
        noted[node] = NotedResponses()
        for offset in copies[node] { receive(offset, at: node) }
        scheduleBatch(at: node)
    }

    func commitNote(at offset: UInt64) {
        receive(offset, at: 0)
        cluster.askMajority(
            from: 0, { self.receive(offset, at: $0) }, receive: { if $0 != nil { self.acknowledged.append(offset) } })
    }

    func compact() {
        let needed = noted[0].firstNeededOffset(in: Self.journal)
        copies = copies.map { $0.filter { $0 >= needed } }
    }

    /// The number of nodes that would know the response even after a restart.
    func durableCount(_ offset: UInt64) -> Int {
        cluster.nodes.count { node in
            stores[node].contains("\(offset)")
                || copies[node].contains(offset) && noted[node].entry("\(offset)", at: .epoch) != nil
        }
    }

    private func receive(_ offset: UInt64, at node: Int) {
        copies[node].insert(offset)
        noted[node].add(StoreEntry(collection: "c", key: "\(offset)", value: [1]), in: Self.journal, at: offset)
    }

    private func scheduleBatch(at node: Int) {
        cluster.after(cluster.duration(upTo: .seconds(5)), on: node) { [self] in
            guard noted[node].beginBatch() else { return scheduleBatch(at: node) }
            let entries = Array(noted[node].unstored)
            cluster.after(cluster.stepDelay(), on: node) { [self] in store(entries, at: node) }
        }
    }

    private func store(_ entries: [StoreEntry], at node: Int) {
        stores[node].formUnion(entries.map(\.key))
        noted[node].recordStored(entries)
        let log = stores[node]
        cluster.askMajority(from: node) { [self] peer in
            stores[peer].formUnion(log)
        } receive: { [self] responses in
            if responses != nil { noted[node].endBatch() }
            scheduleBatch(at: node)
        }
    }
}

@Suite("Noted responses", .timeLimited)
struct NotedResponsesTests {
    @Test("under faults, a majority always has an acknowledged response on disk, and every note is dropped in the end")
    func seeded() {
        for seed in 0..<scaled(6, full: 200) as Range<UInt64> {
            let simulation = Simulation(seed: seed)
            let cluster = simulation.cluster
            for offset in 0..<60 as Range<UInt64> {
                cluster.after(.milliseconds(500 * offset)) {
                    cluster.after(.zero, on: 0) {
                        simulation.commitNote(at: offset)
                        simulation.compact()
                        let lost = simulation.acknowledged.filter {
                            simulation.durableCount($0) <= cluster.nodes.count / 2
                        }
                        #expect(lost == [], "seed \(seed)")
                    }
                }
            }
            cluster.runWithFaults(for: .seconds(30), longestPause: .seconds(5), restart: simulation.start)
            cluster.run(for: .seconds(20))
            simulation.compact()
            #expect(!simulation.acknowledged.isEmpty && simulation.copies.joined().isEmpty, "seed \(seed)")
        }
    }

    @Test("while the store fails, responses and their notes are kept up to the limit")
    func limit() {
        let journal = JournalID(ULID(high: 0, low: 1))
        var noted = NotedResponses()
        for offset in 1...NotedResponses.maximumUnstored {
            noted.add(StoreEntry(collection: "c", key: "\(offset)", value: [1]), in: journal, at: UInt64(offset))
        }
        #expect(noted.dropIfFull() == nil)
        #expect(noted.entry("1", at: .epoch) != nil && noted.firstNeededOffset(in: journal) == 1)
        noted.add(StoreEntry(collection: "c", key: "last", value: [1]), in: journal, at: 1 << 20)
        #expect(noted.dropIfFull() == NotedResponses.maximumUnstored + 1)
        #expect(noted.unstored.isEmpty && noted.firstNeededOffset(in: journal) == .max)
    }
}
