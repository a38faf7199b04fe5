internal import Primitives
internal import Routing

/// Reports an upstream's queue that keeps growing, and the limit that causes it.
extension Node {
    /// Connections are blamed only if the median transaction takes this long. Below it, the CPU is the more likely bottleneck.
    private static let slowTransaction = Duration.milliseconds(20)
    private static let connectionHeadroom = 1.25

    func saturationProblem(_ lane: Int, at now: Now) -> Problem? {
        // Limits are divided among the nodes by demand, so this node's load is about the same as the whole cluster's.
        let load = router.monitor.congestion[lane].backlog.load
        // Report nothing if the disk is slow or the upstream has stalled, because more connections would not help.
        guard load > 1.02, diskProblem == nil, router.monitor.congestion[lane].stalledFor == nil,
            router.monitor.health[lane].isUsable,
            !router.monitor.health[lane].isRefusing, let cause = cause(ofLoad: load, lane, now)
        else { return nil }
        let name = outbound.lanes[lane].upstream.name
        return Problem(
            .upstreamSaturated, severity: cause.severity, subject: name,
            summary: "the queue for \(name) grows, because \(cause.limit) only \(Int(100 / load))% of its mail",
            messages: outbound.lanes[lane].countWaiting(), effect: "messages are delayed",
            baton: "keeps to the limit, and sends mail of a higher priority first", you: cause.remedy)
    }

    private func cause(
        ofLoad load: Double, _ lane: Int, _ now: Now
    ) -> (severity: Problem.Severity, limit: String, remedy: String)? {
        let upstream = outbound.lanes[lane].upstream
        let alternative = "or add another upstream to the route: baton upstreams show \(upstream.name)"
        guard router.monitor.congestion[lane].backlog.lacksConnections(at: now.instant) else {
            guard outbound.lanes[lane].isPaced else { return nil }
            // This is only a warning: a queue behind a rate limit is normal while bulk mail arrives.
            return (.warning, "its sending limits allow", "raise the limit if the provider allows it, \(alternative)")
        }
        if router.monitor.health[lane].isRamping {
            return (
                .degraded, "it refuses more connections, and the open ones carry",
                "ask the provider for more connections, \(alternative)"
            )
        }
        // One connection below the limit counts as full, because a closed connection takes a moment to reopen.
        guard outbound.lanes[lane].open + 1 >= router.limits.connections(upstream: lane, at: now.instant),
            let median = router.monitor.congestion[lane].medianTransaction, median >= Node.slowTransaction
        else { return nil }
        let wanted = Double(upstream.maximumConnections) * load * Node.connectionHeadroom
        let needed = Int(min(wanted, Double(Upstream.connectionRange.upperBound)).rounded(.up))
        let others = router.limits.adjustable(upstream: lane, at: now.instant)
            .filter { $0.used * load > $0.limit }.map { ", and its limit of \($0.name)" }
        return (
            .degraded, "its \(upstream.maximumConnections) connections carry",
            "raise maximumConnections of \(upstream.name) to \(needed)\(others.joined()), if the provider allows it"
        )
    }
}
