import Coordination
import MailHistory
import Primitives
import Store
import TestSupport
import Testing

private func replica(_ node: Int) -> ReplicaID {
    ReplicaID(node: "\(node)", disk: DiskID(ULID(high: 0, low: UInt64(node))))
}

extension ReplicaID {
    fileprivate var index: Int { Int(disk.bits.low) }
}

private struct Liveness: PeerLiveness {
    let cluster: FaultyCluster
    let node: Int

    var livePeers: [ReplicaID] { cluster.nodes.filter { $0 != node && $0 != cluster.down }.map(replica) }
    var clusterSize: Int { cluster.nodes.count }
    func incarnation(of peer: ReplicaID) -> UInt64? { cluster.incarnations[peer.index] }
}

/// Requests with idempotency keys, which take a claim, work for a while, and may store a response.
private final class Simulation {
    struct Request {
        enum State { case waiting, working, released, rejected }

        let name: String
        let node: Int
        let incarnation: UInt64
        let began: Instant
        let work: Duration
        /// Whether a majority had a response when the request began.
        let isRetry: Bool
        var state = State.waiting
    }

    let seed: UInt64
    let cluster: FaultyCluster
    /// The voters in a large cluster.
    let homes: [ReplicaID]?
    var claims: [RequestClaims] = []
    var stored: [[String: StoreEntry]]
    var requests: [Request] = []
    var voteRequests = 0
    private var reminderDelays: [UInt64: Duration] = [:]
    var replays = 0

    init(seed: UInt64) {
        self.seed = seed
        cluster = FaultyCluster(seed: seed)
        homes = seed % 6 == 5 ? [0, 1, 2].map(replica) : nil
        stored = cluster.nodes.map { _ in [:] }
        claims = cluster.nodes.map { _ in RequestClaims(seed: cluster.random.next()) }
    }

    func restart(_ node: Int) { claims[node] = RequestClaims(seed: cluster.random.next()) }

    func request(_ name: String, at node: Int, working work: Duration) {
        requests.append(
            Request(
                name: name, node: node, incarnation: cluster.incarnations[node], began: cluster.now, work: work,
                isRetry: stored.count { $0[name] != nil } > cluster.nodes.count / 2))
        acquire(RequestClaims.Request(id: requests.count - 1, name: name, among: homes, at: cluster.now), at: node)
    }

    private func acquire(_ request: RequestClaims.Request, at node: Int) {
        perform(claims[node].acquire(request, Liveness(cluster: cluster, node: node), at: cluster.now), at: node)
    }

    private func perform(_ actions: [RequestClaims.Action], at node: Int) {
        for action in actions {
            switch action {
            case .requestVote(let message, let voter):
                voteRequests += 1
                cluster.ask(voter.index, from: node) { [self] in
                    let peers = Liveness(cluster: cluster, node: voter.index)
                    let isGranted = claims[voter.index].grant(message, to: replica(node), peers, at: cluster.now)
                    return RequestClaimVote(isGranted: isGranted, storedResponse: stored[voter.index][message.name])
                        .encoded
                } receive: { [self] (response: [UInt8]?) in
                    perform(
                        claims[node].recordVote(response.map(RequestClaimVote.init), of: voter, on: message), at: node)
                }
            case .sendRelease(let message, let voter):
                cluster.send(to: voter.index) { [self] in claims[voter.index].revoke(message) }
            case .remind(let token, let delay):
                reminderDelays[token] = delay
                cluster.after(delay, on: node) { [self] in
                    if reminderDelays[token] == delay { perform(claims[node].askRemainingVoters(token), at: node) }
                }
            case .retry(let request, let delay): cluster.after(delay, on: node) { [self] in acquire(request, at: node) }
            case .finish(let request, let claim):
                #expect(requests[request.id].state == .waiting, "seed \(seed)")
                if let claim { work(on: request.id, claim) } else { requests[request.id].state = .rejected }
            }
        }
    }

    private func work(on id: Int, _ claim: RequestClaim) {
        let request = requests[id]
        func release() {
            requests[id].state = .released
            perform(claims[request.node].release(claim), at: request.node)
        }
        guard claim.earlierResponse == nil, stored[request.node][request.name] == nil else {
            replays += 1
            return release()
        }
        #expect(!request.isRetry || cluster.down != nil && homes != nil, "seed \(seed): a stored response was missed")
        for other in requests where other.name == request.name && other.state == .working {
            // Grants are kept in memory, and for one minute.
            let since = min(other.began, request.began)
            let mayBeLost = cluster.now - since >= .seconds(60) || cluster.lastCrash.map { $0 >= since } == true
            #expect(mayBeLost, "seed \(seed): two requests hold \(request.name)")
        }
        requests[id].state = .working
        cluster.after(request.work, on: request.node) { [self] in
            guard cluster.random.chance(0.3) else { return release() }
            let entry = StoredResponse(name: request.name, digest: "", answer: "sent", at: .epoch).storeEntry
            stored[request.node][request.name] = entry
            cluster.askMajority(
                from: request.node, { self.stored[$0][request.name] = entry }, receive: { _ in release() })
        }
    }
}

@Suite("Request claims", .timeLimited)
struct RequestClaimsTests {
    @Test(
        "under faults, a name has one holder, a retry finds the stored response, and no request or name stays blocked")
    func seeded() {
        var replays = 0
        for seed in 0..<scaled(6, full: 200) as Range<UInt64> {
            let simulation = Simulation(seed: seed)
            let cluster = simulation.cluster
            let keys = 0..<6
            for key in keys {
                for _ in 0..<5 {
                    cluster.after(.seconds(5 * key) + cluster.duration(upTo: .seconds(3))) {
                        let node = cluster.anyNode()
                        cluster.after(.zero, on: node) {
                            simulation.request("\(key)", at: node, working: cluster.duration(upTo: .seconds(1)))
                        }
                    }
                }
            }
            cluster.runWithFaults(
                for: .seconds(30), longestPause: .seconds(seed % 4 == 3 ? 90 : 5), restart: simulation.restart)
            cluster.run(for: .seconds(80))
            replays += simulation.replays
            for request in simulation.requests where request.incarnation == cluster.incarnations[request.node] {
                #expect(request.state == .released || request.state == .rejected, "seed \(seed)")
            }
            for key in keys {
                simulation.request("\(key)", at: cluster.anyNode(), working: .zero)
                cluster.run(for: .seconds(1))
                #expect(simulation.requests.last?.state == .released, "seed \(seed): \(key) stays blocked")
            }
        }
        #expect(replays > 0)
    }

    @Test("a short request asks one of two peers, and a long one both", arguments: [(100, 1), (400, 2)])
    func voters(milliseconds: Int, expected: Int) {
        let simulation = Simulation(seed: 0)
        for name in ["first", "second"] {
            simulation.voteRequests = 0
            simulation.request(name, at: 0, working: .milliseconds(milliseconds))
            simulation.cluster.run(for: .seconds(1))
        }
        #expect(simulation.voteRequests == expected)
    }

    @Test("a voter that does not respond delays a claim only briefly", arguments: [1, 2])
    func silentVoter(node: Int) {
        let simulation = Simulation(seed: 0)
        simulation.request("first", at: 0, working: .zero)
        simulation.cluster.run(for: .seconds(1))
        simulation.request("second", at: 0, working: .zero)
        simulation.cluster.crash(node, for: .seconds(10), simulation.restart)
        simulation.cluster.run(for: .milliseconds(60))
        #expect(simulation.requests[1].state == .released)
    }

    @Test("a loser tries for 10 s, and a name is free once its holder has died or restarted", arguments: [0, 30])
    func holderDies(secondsDown: Int) {
        let simulation = Simulation(seed: 0)
        simulation.request("key", at: 0, working: .seconds(50))
        simulation.cluster.run(for: .seconds(1))
        simulation.request("key", at: 1, working: .zero)
        simulation.cluster.run(for: .seconds(9))
        #expect(simulation.requests[1].state == .waiting)
        simulation.cluster.run(for: .seconds(2))
        #expect(simulation.requests[1].state == .rejected)
        simulation.cluster.crash(0, for: .seconds(secondsDown), simulation.restart)
        simulation.cluster.run(for: .zero)
        simulation.request("key", at: 1, working: .zero)
        simulation.cluster.run(for: .seconds(1))
        #expect(simulation.requests[2].state == .released)
    }
}
