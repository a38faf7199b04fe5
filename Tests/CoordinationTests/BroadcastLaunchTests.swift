import Coordination
import Primitives
import TestSupport
import Testing

private enum Failure: Error { case duplicate, noMajority, diskFull }

/// The store's entries about one broadcast.
private struct Entries {
    var isStarted = false
    var isCancelled = false
    var publishedCount = 0
    var isFinished = false

    var status: BroadcastStatus {
        BroadcastStatus(
            isStarted: isStarted, isCancelled: isCancelled, finalMessageCount: isFinished ? publishedCount : nil)
    }

    func merging(_ other: Entries) -> Entries {
        Entries(
            isStarted: isStarted || other.isStarted, isCancelled: isCancelled || other.isCancelled,
            publishedCount: max(publishedCount, other.publishedCount), isFinished: isFinished || other.isFinished)
    }
}

/// Identical requests for a broadcast. None takes the claim, since any holder can lose it. The store gives only what `store.md`
/// promises: writes to a majority, and read barriers.
private final class Simulation {
    typealias Launch = BroadcastLaunch<Failure>

    private static let audience = 3

    let cluster: FaultyCluster
    var stores: [[JournalID: Entries]]
    var journals: [(id: JournalID, owner: Int)] = []
    var queued: [JournalID: Int] = [:]
    var failures: [JournalID: Failure] = [:]
    private var lastID: UInt64 = 0

    init(seed: UInt64) {
        cluster = FaultyCluster(seed: seed)
        stores = cluster.nodes.map { _ in [:] }
    }

    // MARK: The store

    private func merge(_ entries: [JournalID: Entries], into node: Int) {
        stores[node].merge(entries) { $0.merging($1) }
    }

    /// What replication does in the background once the faults have ended.
    func converge() {
        for source in cluster.nodes {
            for node in cluster.nodes { merge(stores[source], into: node) }
        }
    }

    private func write(_ entries: Entries, of id: JournalID, at node: Int, then: @escaping (Bool) -> Void) {
        merge([id: entries], into: node)
        cluster.askMajority(from: node, { self.merge([id: entries], into: $0) }, receive: { then($0 != nil) })
    }

    private func catchUp(_ node: Int, then: @escaping (Bool) -> Void) {
        cluster.askMajority(from: node) {
            self.stores[$0]
        } receive: { [self] logs in
            for log in (logs ?? [:]).values { merge(log, into: node) }
            then(logs != nil)
        }
    }

    // MARK: Requests

    @discardableResult
    func request(at node: Int) -> JournalID {
        lastID += 1
        let id = JournalID(ULID(high: 0, low: lastID))
        run(Launch(isDryRun: false), id, at: node)
        return id
    }

    /// Most races need a request that arrives while another broadcast's owner begins its work.
    private func retrySoon() {
        let node = cluster.anyNode()
        cluster.after(cluster.stepDelay(), on: node) { [self] in
            if cluster.random.chance(0.5) { cancelAll(at: node) }
            request(at: node)
        }
    }

    /// The operator cancels the broadcasts that a node knows, and the write reaches no peer.
    func cancelAll(at node: Int) { merge(stores[node].mapValues { _ in Entries(isCancelled: true) }, into: node) }

    private func run(_ launch: Launch, _ id: JournalID, at node: Int) {
        guard let step = launch.step else { return failures[id] = launch.failure }
        cluster.after(cluster.stepDelay(), on: node) { [self] in
            perform(step, id, at: node) { [self] outcome in
                var launch = launch
                launch.advance(outcome)
                run(launch, id, at: node)
            }
        }
    }

    private func perform(_ step: Launch.Step, _ id: JournalID, at node: Int, then: @escaping (Launch.Outcome) -> Void) {
        let others = stores[node].filter { $0.key != id }.sorted { $0.key < $1.key }
        let duplicates = others.map(\.value).filter { !$0.isCancelled || $0.publishedCount > 0 }
        func found(_ isIncluded: (Entries) -> Bool) -> Launch.Outcome {
            .foundBroadcasts(
                others.filter { isIncluded($0.value) }.map { .init($0.key, $0.value.status, conflictError: .duplicate) }
            )
        }
        func confirm(_ isConfirmed: Bool) { then(isConfirmed ? .done : .unconfirmed(.noMajority)) }
        switch step {
        case .catchUpStore: catchUp(node) { then($0 ? .done : .failed(.noMajority)) }
        case .listUnfinished: then(found { !$0.isFinished })
        case .cancelAbandoned(let other), .confirmCancellation(let other):
            write(Entries(isCancelled: true), of: other, at: node, then: confirm)
        case .readStatus(let other, let delay, _):
            cluster.after(delay, on: node) { then(.status(self.stores[node][other.id]?.status)) }
        case .checkForDuplicate:
            then(duplicates.contains { $0.isStarted } ? .failed(.duplicate) : .done)
        case .storeBroadcast: write(Entries(), of: id, at: node, then: confirm)
        case .recheckForDuplicate: then(duplicates.isEmpty ? found(\.isCancelled) : .failed(.duplicate))
        case .openJournal:
            // The journal can open although the request times out, and another node can take it over.
            let owner = cluster.anyNode()
            cluster.ask(owner, from: node) { [self] in
                journals.append((id, owner))
                if cluster.hasFaults { retrySoon() }
                cluster.after(cluster.hasFaults ? cluster.duration(upTo: .seconds(5)) : .zero, on: owner) {
                    self.produce(id, at: owner, .setStarted)
                }
                return true
            } receive: {
                confirm($0 != nil)
            }
        case .setStarted where cluster.hasFaults && cluster.random.chance(0.7): then(.failed(.diskFull))
        case .setStarted: write(Entries(isStarted: true), of: id, at: node, then: confirm)
        case .cancelOwnBroadcast: write(Entries(isCancelled: true), of: id, at: node, then: confirm)
        }
    }

    // MARK: Owners of journals

    func restart(_ node: Int) {
        for (id, owner) in journals where owner == node {
            produce(id, at: node, queued[id] == nil ? .setStarted : .complete)
        }
    }

    private func produce(_ id: JournalID, at node: Int, _ announcement: BroadcastStartStep) {
        func proceed(_ isConfirmed: Bool) {
            var next = announcement
            if isConfirmed { next.advance() }
            produce(id, at: node, next)
        }
        let count = queued[id] ?? 0
        switch announcement {
        case .setStarted: write(Entries(isStarted: true), of: id, at: node, then: proceed)
        case .catchUpStore: catchUp(node, then: proceed)
        case .complete where stores[node][id]?.isCancelled == true || count == Simulation.audience:
            write(Entries(isStarted: true, publishedCount: count, isFinished: true), of: id, at: node) { isConfirmed in
                if !isConfirmed { proceed(false) }
            }
        case .complete:
            queued[id] = count + 1
            cluster.after(.seconds(2), on: node) { [self] in
                merge([id: Entries(publishedCount: count + 1)], into: node)
                produce(id, at: node, .complete)
            }
        }
    }
}

@Suite("The start of broadcasts", .timeLimited)
struct BroadcastLaunchTests {
    @Test("under faults, identical requests never queue mail twice, and a retry replaces those that queued none")
    func seeded() {
        for seed in 0..<scaled(200, full: 5000) as Range<UInt64> {
            let simulation = Simulation(seed: seed)
            let cluster = simulation.cluster
            for _ in 0..<1 + seed % 4 {
                cluster.after(cluster.duration(upTo: .seconds(6))) { simulation.request(at: cluster.anyNode()) }
            }
            cluster.runWithFaults(for: .seconds(20), longestPause: .seconds(8), restart: simulation.restart)
            cluster.run(for: .seconds(20))
            simulation.converge()
            simulation.request(at: cluster.anyNode())
            cluster.run(for: .seconds(20))
            #expect(simulation.queued.count == 1, "seed \(seed)")
        }
    }

    @Test("a retry does not repeat a cancelled broadcast that has queued mail but not yet published its count")
    func cancelledBeforePublishing() throws {
        let simulation = Simulation(seed: 0)
        let first = simulation.request(at: 0)
        simulation.cluster.run(for: .milliseconds(100))
        try #require(simulation.queued == [first: 1])
        simulation.cancelAll(at: 0)
        let retry = simulation.request(at: 0)
        simulation.cluster.run(for: .seconds(10))
        #expect(simulation.queued == [first: 1])
        #expect(simulation.failures == [retry: .duplicate])
    }
}
