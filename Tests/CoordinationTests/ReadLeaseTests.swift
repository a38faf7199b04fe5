import Primitives
import TestSupport
import Testing

@testable import Coordination

@Suite("A request sees every change that was confirmed before it", .timeLimited)
struct ReadLeaseTests {
    private func started(nodes: Int = 3) -> ReadLeaseCluster {
        let simulation = ReadLeaseCluster(seed: nodes == 5 ? 2 : 0)
        simulation.cluster.run(for: .seconds(5))
        return simulation
    }

    /// Makes a change every 100 ms, and returns the nodes that accepted requests throughout.
    @discardableResult
    private func change(_ simulation: ReadLeaseCluster, at node: Int = 0, seconds: Int) -> [Int] {
        var accepting = Array(simulation.cluster.nodes)
        for _ in 0..<seconds * 10 {
            simulation.change(at: node)
            simulation.cluster.run(for: .milliseconds(100))
            accepting = accepting.filter(simulation.accepts)
        }
        return accepting
    }

    /// Passes on a grant of the peer b for session 1, and returns the id of the fetch that follows.
    private func grant(
        _ lease: inout ReadLease, peerSession: UInt64 = 2, members: [ReadLeaseMessage.Member] = [], at now: Instant
    ) throws -> UInt64 {
        let message = ReadLeaseMessage(
            session: peerSession, revision: 1, change: 1, isCurrent: true, isServing: true, hasFailed: false,
            members: members, reply: .init(session: 1), grant: now)
        let ids = lease.receive(message, from: "b", at: now).compactMap { action in
            if case .fetch(_, let id) = action { id } else { nil }
        }
        return try #require(ids.first)
    }

    private func runWithFaults(seed: UInt64, usesLeases: Bool) -> ReadLeaseCluster {
        let simulation = ReadLeaseCluster(seed: seed)
        let cluster = simulation.cluster
        simulation.usesLeases = usesLeases
        for round in 0..<4 {
            for _ in 0..<30 {
                cluster.after(cluster.duration(upTo: .seconds(20))) { simulation.change(at: cluster.anyNode()) }
            }
            // A disk is lost only while the other disks are in reach, since one of them may have the only other copy.
            let replacesDisks = round % 2 == 1
            for _ in 0..<3 {
                cluster.after(cluster.duration(upTo: .seconds(20))) {
                    let (node, other) = (cluster.anyNode(), cluster.anyNode())
                    let isolation = Set(cluster.nodes.map { Set([node, $0]) })
                    simulation.brokenLinks = replacesDisks || cluster.random.chance(0.5) ? [[node, other]] : isolation
                    simulation.slowness = [cluster.anyNode(): cluster.duration(upTo: .seconds(6))]
                }
            }
            cluster.runWithFaults(for: .seconds(20), longestPause: .seconds(6)) { node in
                if replacesDisks { simulation.replaceDisk(of: node) } else { simulation.restart(node) }
            }
            (simulation.brokenLinks, simulation.slowness) = ([], [:])
            cluster.run(for: .seconds(10))
        }
        return simulation
    }

    @Test("under delays, partitions, pauses and replacements, and all nodes accept again afterwards")
    func seeded() {
        for seed in 0..<scaled(3, full: 300) as Range<UInt64> {
            let simulation = runWithFaults(seed: seed, usesLeases: true)
            #expect(simulation.staleReads == 0 && simulation.confirmed.count > 40, "seed \(seed)")
            #expect(simulation.cluster.nodes.allSatisfy(simulation.isCurrent), "seed \(seed)")
        }
    }

    @Test("a majority of the disks is not enough")
    func withoutLeases() { #expect(runWithFaults(seed: 0, usesLeases: false).staleReads > 0) }

    @Test("a cluster that starts as a whole accepts within a few round trips", arguments: [0, 2] as [UInt64])
    func start(seed: UInt64) {
        let simulation = ReadLeaseCluster(seed: seed)
        simulation.cluster.run(for: .milliseconds(20))
        #expect(simulation.cluster.nodes.allSatisfy(simulation.accepts))
    }

    @Test("changes stop no node, and an idle cluster fetches nothing", arguments: [3, 5])
    func ordinary(nodes: Int) {
        let simulation = started(nodes: nodes)
        #expect(change(simulation, seconds: 10).count == nodes)
        #expect(simulation.delays.count == 100 && simulation.delays.allSatisfy { $0 < .milliseconds(100) })
        let fetches = simulation.fetchCount
        simulation.cluster.run(for: .seconds(30))
        #expect(simulation.fetchCount == fetches && simulation.cluster.nodes.allSatisfy(simulation.accepts))
    }

    @Test("a dead node stops no other, and delays only the first changes")
    func deadNode() {
        let simulation = started()
        simulation.cluster.crash(2, for: .hours(1), simulation.restart)
        #expect(change(simulation, seconds: 10) == [0, 1])
        #expect(simulation.delays.count == 100 && simulation.delays.allSatisfy { $0 < .milliseconds(3500) })
        #expect(simulation.delays.suffix(60).allSatisfy { $0 < .milliseconds(100) })
    }

    @Test("a broken link stops no node, and delays only the first changes")
    func brokenLink() {
        let simulation = started()
        simulation.brokenLinks = [[0, 2]]
        #expect(change(simulation, seconds: 10) == [0, 1, 2] && simulation.staleReads == 0)
        #expect(simulation.delays.count == 100 && simulation.delays.suffix(60).allSatisfy { $0 < .milliseconds(100) })
    }

    @Test("a node that is cut off stays closed, although it still counts its peers as alive", arguments: [3, 5])
    func unnoticedPartition(nodes: Int) {
        let simulation = started(nodes: nodes)
        simulation.noticesBrokenLinks = false
        simulation.brokenLinks = Set(simulation.cluster.nodes.map { [2, $0] })
        change(simulation, seconds: 4)
        for _ in 0..<300 {
            simulation.cluster.run(for: .milliseconds(100))
            #expect(!simulation.accepts(2) && simulation.accepts(0))
        }
    }

    @Test("a forgotten node does not count because a peer's last message names it", arguments: [true, false])
    func forgottenNode(isForgotten: Bool) throws {
        let now = Instant(nanoseconds: 0)
        var lease = ReadLease(me: "a", session: 1, at: now)
        (lease.surroundings.members, lease.surroundings.live) = (["b", "c"], ["b"])
        (lease.surroundings.isInMajority, lease.surroundings.forgotten) = (true, isForgotten ? ["d"] : [])
        let fetch = try grant(&lease, members: [.init(name: "d", isLive: false, session: 0, change: 0)], at: now)
        _ = lease.endFetch(from: "b", id: fetch, succeeded: true, at: now)
        #expect(lease.isCurrent(at: now) == isForgotten)
    }

    @Test("a fetch that began earlier does not pass the barrier of a later grant", arguments: [true, false])
    func earlierFetch(wasStoreLost: Bool) throws {
        let now = Instant(nanoseconds: 0)
        var lease = ReadLease(me: "a", session: wasStoreLost ? 99 : 1, at: now)
        (lease.surroundings.members, lease.surroundings.live) = (["b", "c"], ["b"])
        lease.surroundings.isInMajority = true
        let (earlier, surroundings) = (try grant(&lease, at: now), lease.surroundings)
        if wasStoreLost {
            lease = ReadLease(me: "a", session: 1, at: now)
            lease.surroundings = surroundings
        } else {
            // A late message of the peer's former process.
            _ = try grant(&lease, peerSession: 4, at: now)
        }
        let later = try grant(&lease, at: now)
        _ = lease.endFetch(from: "b", id: earlier, succeeded: true, at: now)
        #expect(!lease.isCurrent(at: now))
        _ = lease.endFetch(from: "b", id: later, succeeded: true, at: now)
        #expect(lease.isCurrent(at: now))
    }

    @Test("a slow node stops accepting instead of delaying every change, and returns when it has caught up")
    func slowNode() {
        let simulation = started()
        simulation.slowness = [2: .seconds(5)]
        #expect(change(simulation, seconds: 20) == [0, 1] && simulation.staleReads == 0)
        #expect(simulation.delays.count == 200 && simulation.delays.suffix(150).allSatisfy { $0 < .milliseconds(100) })
        simulation.cluster.run(for: .seconds(12))
        #expect(simulation.accepts(2))
    }

    @Test("a new disk accepts only once it has copied everything, however long that takes")
    func newDisk() {
        let simulation = started()
        change(simulation, seconds: 1)
        simulation.slowness = [2: .seconds(24)]
        simulation.cluster.crash(2, for: .seconds(1), simulation.replaceDisk)
        for _ in 0..<240 {
            simulation.cluster.run(for: .milliseconds(100))
            #expect(!simulation.accepts(2) && simulation.accepts(0) && simulation.accepts(1))
        }
        simulation.cluster.run(for: .seconds(2))
        #expect(simulation.accepts(2))
    }

    @Test("a failed store stops its node only while another node is current")
    func failedStores() {
        let simulation = started()
        let accepting = { simulation.cluster.nodes.filter(simulation.accepts) }
        simulation.failedNodes = [2]
        simulation.cluster.run(for: .seconds(10))
        #expect(accepting() == [0, 1])
        simulation.failedNodes = [0, 1, 2]
        simulation.cluster.run(for: .seconds(5))
        #expect(accepting() == [0, 1, 2] && !simulation.cluster.nodes.contains(where: simulation.isCurrent))
        simulation.failedNodes = [1]
        simulation.cluster.run(for: .seconds(2))
        #expect(accepting() == [0, 2])
    }

    @Test("a single node accepts although its store has failed, and a new one waits for its cluster")
    func alone() {
        let now = Instant(nanoseconds: 0)
        var lease = ReadLease(me: "a", session: 1, at: now)
        for second in 0..<10 { _ = lease.tick(at: now + .seconds(second)) }
        #expect(lease.acceptsUntil < now)
        (lease.surroundings.isInMajority, lease.surroundings.hasFailed) = (true, true)
        #expect(lease.acceptsUntil == .distantFuture && !lease.isCurrent(at: now))
    }

    @Test("messages survive their encoding, and no part of one is taken for the whole")
    func encoding() throws {
        var random = SeededRandom(seed: 1)
        for _ in 0..<200 {
            let members = (0..<Int.random(in: 0...4, using: &random)).map {
                ReadLeaseMessage.Member(name: "n\($0)", isLive: random.chance(0.5), session: random.next(), change: 7)
            }
            let time = Instant(nanoseconds: Int64(truncatingIfNeeded: random.next()))
            let message = ReadLeaseMessage(
                session: random.next(), revision: random.next(), change: random.next(), isCurrent: random.chance(0.5),
                isServing: random.chance(0.5), hasFailed: random.chance(0.5), members: members,
                reply: .init(session: random.next(), fetched: random.next(), settled: random.next()),
                request: random.chance(0.5) ? time : nil, grant: random.chance(0.5) ? time : nil)
            #expect(try ReadLeaseMessage(message.encoded) == message)
            #expect(throws: MalformedBytes.self) { try ReadLeaseMessage(Array(message.encoded.dropLast())) }
        }
    }
}
