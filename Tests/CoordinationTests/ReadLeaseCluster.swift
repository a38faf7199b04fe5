import Primitives

@testable import Coordination

/// Nodes that replicate a set of changes in the background, and use `ReadLease` to decide when to accept requests.
final class ReadLeaseCluster {
    let cluster: FaultyCluster
    /// If false, a majority confirms a change, and any node in the majority accepts requests.
    var usesLeases = true
    /// The pairs of nodes that cannot reach each other.
    var brokenLinks: Set<Set<Int>> = [] { didSet { knownLiveNodes = [:] } }
    /// Nodes that take this long to fetch anything.
    var slowness: [Int: Duration] = [:]
    var failedNodes: Set<Int> = []
    /// False while a long `cluster.lease` keeps the nodes from noticing broken links.
    var noticesBrokenLinks = true { didSet { knownLiveNodes = [:] } }

    private(set) var disks: [Set<Int>]
    private(set) var confirmed: Set<Int> = []
    /// How long each confirmed change has taken.
    private(set) var delays: [Duration] = []
    /// Requests that a node accepted without a confirmed change, and without reporting that it may lack one.
    private(set) var staleReads = 0
    private(set) var fetchCount = 0
    private var leases: [ReadLease] = []
    private var waiting: [[(id: Int, since: Instant, number: UInt64?)]]
    private var clockRates: [Double] = []
    private var lastChange = 0
    /// By the node that is down, and then by the observer. Finding them anew at each step would triple a run's time.
    private var knownLiveNodes: [Int?: [Set<Int>]] = [:]

    init(seed: UInt64) {
        cluster = FaultyCluster(seed: seed)
        disks = cluster.nodes.map { _ in [] }
        waiting = cluster.nodes.map { _ in [] }
        clockRates = cluster.nodes.map { _ in Double.random(in: 0.95...1.05, using: &cluster.random) }
        leases = cluster.nodes.map(makeLease)
        cluster.nodes.forEach(restart)
    }

    func restart(_ node: Int) {
        (leases[node], waiting[node]) = (makeLease(node), [])
        tick(node)
        read(at: node)
        replicate(to: node)
    }

    func replaceDisk(of node: Int) {
        disks[node] = []
        restart(node)
    }

    func accepts(_ node: Int) -> Bool {
        cluster.down != node && isInMajority(node) && (!usesLeases || clock(node) < leases[node].acceptsUntil)
    }

    func isCurrent(_ node: Int) -> Bool { cluster.down != node && leases[node].isCurrent(at: clock(node)) }

    func change(at node: Int) {
        cluster.after(.zero, on: node) { [self] in
            lastChange += 1
            disks[node].insert(lastChange)
            waiting[node].append((lastChange, cluster.now, nil))
            for peer in cluster.nodes where peer != node {
                cluster.after(.zero, on: peer) { self.fetch(node, at: peer) { _ in } }
            }
        }
    }

    // MARK: A node

    private func clock(_ node: Int) -> Instant {
        Instant(nanoseconds: Int64(Double(cluster.now.nanoseconds) * clockRates[node]))
    }

    private func makeLease(_ node: Int) -> ReadLease {
        ReadLease(me: "\(node)", session: cluster.random.next() | 1, at: clock(node))
    }

    private func tick(_ node: Int) {
        step(node) { $0.tick(at: $1) }
        cluster.after(.milliseconds(isCurrent(node) && waiting[node].isEmpty ? 750 : 100), on: node) { self.tick(node) }
    }

    private func read(at node: Int) {
        if accepts(node), !disks[node].isSuperset(of: confirmed), !usesLeases || isCurrent(node) { staleReads += 1 }
        cluster.after(.milliseconds(20), on: node) { [self] in
            confirmChanges(at: node)
            read(at: node)
        }
    }

    private func replicate(to node: Int) {
        fetch(cluster.anyNode(), at: node) { _ in }
        cluster.after(.seconds(2), on: node) { self.replicate(to: node) }
    }

    private func step(_ node: Int, _ event: (inout ReadLease, Instant) -> [ReadLease.Action]) {
        var surroundings = ReadLease.Surroundings()
        surroundings.members = Set(cluster.nodes.filter { $0 != node }.map(String.init))
        surroundings.live = Set(live(at: node).map(String.init))
        surroundings.isInMajority = isInMajority(node)
        surroundings.hasFailed = failedNodes.contains(node)
        surroundings.isServing = isCurrent(node) && surroundings.isInMajority
        leases[node].surroundings = surroundings
        for action in event(&leases[node], clock(node)) {
            switch action {
            case .send(let message, let name):
                guard let peer = Int(name), !brokenLinks.contains([node, peer]) else { continue }
                cluster.send(to: peer) { self.step(peer) { $0.receive(message, from: "\(node)", at: $1) } }
            case .fetch(let name, let id):
                fetchCount += 1
                fetch(Int(name) ?? node, at: node) { succeeded in
                    self.step(node) { $0.endFetch(from: name, id: id, succeeded: succeeded, at: $1) }
                }
            }
        }
    }

    private func confirmChanges(at node: Int) {
        for (index, change) in waiting[node].enumerated()
        where change.number == nil && 2 * disks.count(where: { $0.contains(change.id) }) > disks.count {
            step(node) { lease, now in
                let begun = lease.beginChange(at: now)
                waiting[node][index].number = begun.change
                return begun.actions
            }
        }
        waiting[node].removeAll { change in
            guard let number = change.number, !usesLeases || leases[node].isConfirmed(number, at: clock(node)) else {
                return false
            }
            confirmed.insert(change.id)
            delays.append(cluster.now - change.since)
            return true
        }
    }

    /// Like the store's read barrier, it fails if the peer's process is another one by then.
    private func fetch(_ peer: Int, at node: Int, done: @escaping (Bool) -> Void) {
        let incarnation = cluster.incarnations[peer]
        cluster.ask(peer, from: node) { [self] in
            let works = failedNodes.isDisjoint(with: [node, peer]) && !brokenLinks.contains([node, peer])
            return works && cluster.incarnations[peer] == incarnation ? disks[peer] : nil
        } receive: { [self] changes in
            let isIdle = changes?.isSubset(of: disks[node]) ?? true
            cluster.after(isIdle ? .zero : slowness[node] ?? .zero, on: node) { [self] in
                disks[node].formUnion(changes ?? [])
                done(changes != nil)
            }
        }
    }

    // MARK: Gossip

    private func live(at node: Int) -> Set<Int> {
        if let known = knownLiveNodes[cluster.down] { return known[node] }
        let found = cluster.nodes.map(reachable)
        knownLiveNodes[cluster.down] = found
        return found[node]
    }

    /// Gossip is relayed, so any path will do.
    private func reachable(from node: Int) -> Set<Int> {
        var reached: Set = [node]
        for _ in cluster.nodes {
            reached.formUnion(
                cluster.nodes.filter { peer in
                    peer != cluster.down
                        && reached.contains { !noticesBrokenLinks || !brokenLinks.contains([$0, peer]) }
                })
        }
        return reached.subtracting([node])
    }

    private func isInMajority(_ node: Int) -> Bool { 2 * (live(at: node).count + 1) > cluster.nodes.count }
}
