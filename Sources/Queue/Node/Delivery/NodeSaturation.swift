internal import Primitives
internal import Routing

/// Compares the mail that arrives for an upstream with the mail that leaves, while jobs wait for its connections.
struct BacklogWatch: Sendable {
    private static let period = Duration.seconds(10)

    /// The transactions that have ended in the current period.
    var finished = 0
    private var start: (at: Instant, ready: Int)?
    /// Arrivals divided by departures, in the last two periods.
    private var loads = (0.0, 0.0)

    /// The lower load of the last two periods, so that a single burst does not count as a growing backlog.
    var load: Double { min(loads.0, loads.1) }

    mutating func sample(ready: Int, at now: Instant) {
        guard ready > 0 else { return self = BacklogWatch() }
        if let start {
            guard now - start.at >= BacklogWatch.period else { return }
            loads = (loads.1, finished > 0 ? Double(finished + ready - start.ready) / Double(finished) : 0)
        }
        (start, finished) = ((now, ready), 0)
    }
}

extension Node {
    /// Saturation is reported only if the median transaction takes this long. Below it, the CPU is the more likely bottleneck.
    private static let slowTransaction = Duration.milliseconds(20)
    private static let connectionHeadroom = 1.25

    func saturationProblem(_ lane: Int, at now: Now) -> Problem? {
        // A transaction waits for a commit, so a slow disk keeps the connections busy too.
        guard diskProblem == nil else { return nil }
        let (upstream, load) = (outbound.lanes[lane].upstream, outbound.lanes[lane].backlog.load)
        // One connection below the limit counts as full, because a closed connection takes a moment to reopen.
        guard load > 1.02, outbound.lanes[lane].hasReady(), !router.health[lane].isRamping,
            outbound.lanes[lane].open + 1 >= router.limits.connections(upstream: lane, at: now.instant),
            let median = outbound.lanes[lane].times.median, median >= Node.slowTransaction
        else { return nil }
        // Connections are divided among the nodes by demand, so this node's load is about the same as the whole cluster's.
        let needed = Int((Double(upstream.maximumConnections) * load * Node.connectionHeadroom).rounded(.up))
        return Problem(
            .upstreamSaturated, severity: .degraded, subject: upstream.name,
            summary: "the queue for \(upstream.name) grows, because its \(upstream.maximumConnections) connections "
                + "carry only \(Int(100 / load))% of its mail",
            messages: outbound.lanes[lane].readyCount, effect: "messages wait for a connection",
            baton: "keeps to maximumConnections, and sends mail of a higher priority first",
            you: "raise maximumConnections of \(upstream.name) to \(needed), if the provider allows it")
    }
}
