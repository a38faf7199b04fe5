import Primitives

/// Processes that pause and crash, on a network that loses, delays and reorders messages. Time is simulated.
final class FaultyCluster {
    var random: SeededRandom
    let nodes: Range<Int>
    private(set) var now = Instant(nanoseconds: 0)
    private(set) var incarnations: [UInt64]
    /// At most one node is down at a time.
    private(set) var down: Int?
    private(set) var lastCrash: Instant?
    private var pausedUntil: [Instant]
    private(set) var hasFaults = false
    /// The next event is last.
    private var events: [(due: Instant, work: () -> Void)] = []

    init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        nodes = 0..<(seed % 3 == 2 ? 5 : 3)
        incarnations = nodes.map { _ in 0 }
        pausedUntil = nodes.map { _ in Instant(nanoseconds: 0) }
    }

    func anyNode() -> Int { Int.random(in: nodes, using: &random) }

    func duration(upTo limit: Duration) -> Duration {
        .milliseconds(Int64.random(in: 0...limit.milliseconds, using: &random))
    }

    /// The time between two steps of a task, which sometimes stalls while the rest of its node runs.
    func stepDelay() -> Duration { hasFaults && random.chance(0.3) ? duration(upTo: .seconds(2)) : .milliseconds(1) }

    // MARK: Time

    func after(_ delay: Duration, _ work: @escaping () -> Void) {
        let due = now + delay
        var index = events.count
        while index > 0, events[index - 1].due <= due { index -= 1 }
        events.insert((due, work), at: index)
    }

    /// The work waits while the node is paused, and is dropped if the node's current process has crashed.
    func after(_ delay: Duration, on node: Int, _ work: @escaping () -> Void) {
        after(delay) { [self, incarnation = incarnations[node]] in
            guard down != node, incarnations[node] == incarnation else { return }
            if now < pausedUntil[node] { after(pausedUntil[node] - now, on: node, work) } else { work() }
        }
    }

    func run(for duration: Duration) {
        let end = now + duration
        while let event = events.last, event.due <= end {
            events.removeLast()
            now = event.due
            event.work()
        }
        now = end
    }

    // MARK: Faults

    /// - Parameter restart: Replaces the state that a node had in memory.
    func runWithFaults(for duration: Duration, longestPause: Duration, restart: @escaping (Int) -> Void) {
        hasFaults = true
        for _ in 0..<4 {
            after(self.duration(upTo: duration)) { [self] in
                let length = self.duration(upTo: longestPause)
                if random.chance(0.5) {
                    pausedUntil[anyNode()] = now + length
                } else {
                    crash(anyNode(), for: length, restart)
                }
            }
        }
        run(for: duration)
        hasFaults = false
        run(for: longestPause)
    }

    func crash(_ node: Int, for duration: Duration, _ restart: @escaping (Int) -> Void) {
        guard down == nil else { return }
        down = node
        lastCrash = now
        after(duration) { [self] in
            down = nil
            incarnations[node] += 1
            restart(node)
        }
    }

    // MARK: Messages

    func send(to node: Int, _ receive: @escaping () -> Void) {
        guard hasFaults else { return after(.milliseconds(1), on: node, receive) }
        if random.chance(0.05) { return }
        after(duration(upTo: random.chance(0.1) ? .seconds(3) : .milliseconds(100)), on: node, receive)
    }

    /// Runs `serve` on the peer. Unless the node crashes, calls `receive` once: with the response, or with nil after 2 s.
    func ask<Response>(
        _ peer: Int, from node: Int, _ serve: @escaping () -> Response?, receive: @escaping (Response?) -> Void
    ) {
        gather([peer], from: node, needing: 1, { _ in serve() }, receive: { receive($0?[peer]) })
    }

    /// Like `ask`, with the first `needed` responses of several nodes.
    func gather<Response>(
        _ peers: [Int], from node: Int, needing needed: Int, _ serve: @escaping (Int) -> Response?,
        receive: @escaping ([Int: Response]?) -> Void
    ) {
        let incarnation = incarnations[node]
        var responses: [Int: Response] = [:]
        var waiter = Optional(receive)
        for peer in peers {
            send(to: peer) { [self] in
                let response = serve(peer)
                send(to: node) { [self] in
                    responses[peer] = response
                    if responses.count == needed, incarnations[node] == incarnation { waiter.take()?(responses) }
                }
            }
        }
        after(.seconds(2), on: node) { waiter.take()?(nil) }
    }

    /// Like `ask`, with just enough peers to form a majority with the node. The others learn nothing.
    func askMajority<Response>(
        from node: Int, _ serve: @escaping (Int) -> Response?, receive: @escaping ([Int: Response]?) -> Void
    ) {
        let peers = nodes.filter { $0 != node && $0 != down }.shuffled(using: &random).prefix(nodes.count / 2)
        gather(Array(peers), from: node, needing: peers.count, serve, receive: receive)
    }
}
