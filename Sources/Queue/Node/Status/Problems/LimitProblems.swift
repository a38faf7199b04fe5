internal import Primitives
internal import Routing

/// The problems of an upstream whose limits delay mail.
extension UpstreamSnapshot {
    /// Connections are blamed only if the median transaction takes this long. Below it, the CPU is the more likely bottleneck.
    private static let slowTransactionThreshold = Duration.milliseconds(20)
    private static let connectionHeadroom = 1.25

    func saturationProblem() -> Problem? {
        // Limits are divided among the nodes by demand, so this node's load is about the same as the whole cluster's.
        let utilization = router.monitor.congestion[lane].backlog.arrivalToDepartureRatio
        // Report nothing if the upstream has stalled, because more connections would not help.
        guard utilization > 1.02, router.monitor.congestion[lane].stalledFor == nil,
            health.isUsable,
            !health.isRefusing, let cause = saturationCause(of: utilization)
        else { return nil }
        return Problem(
            .upstreamSaturated, severity: cause.severity, subject: name,
            summary: "the queue for \(name) grows, because \(cause.limit) only \(Int(100 / utilization))% of its mail",
            affectedMessageCount: load.waiting, effect: "messages are delayed",
            automaticAction: "keeps to the limit, and sends mail of a higher priority first", remedy: cause.remedy)
    }

    private func saturationCause(of utilization: Double) -> (
        severity: Problem.Severity, limit: String, remedy: [Problem.Step]
    )? {
        let (alternative, show) = ("or add another upstream to the route", "baton upstreams show \(upstream.name)")
        guard router.monitor.congestion[lane].backlog.lacksConnections(at: now.instant) else {
            guard load.hasRateLimitedJobs else { return nil }
            // This is only a warning: a queue behind a rate limit is normal while bulk mail arrives.
            return (
                .warning, "its sending limits allow",
                [.step("raise the limit if the provider allows it, \(alternative)", run: show)]
            )
        }
        if health.isRamping {
            return (
                .degraded, "it refuses more connections, and the open ones carry",
                [.step("ask the provider for more connections, \(alternative)", run: show)]
            )
        }
        // One connection below the limit counts as full, because a closed connection takes a moment to reopen.
        guard load.connections + 1 >= router.limits.allowedConnections(upstream: lane, at: now.instant),
            let median = router.monitor.congestion[lane].medianTransaction, median >= Self.slowTransactionThreshold
        else { return nil }
        let wanted = Double(upstream.maximumConnections) * utilization * Self.connectionHeadroom
        let needed = Int(min(wanted, Double(Upstream.connectionRange.upperBound)).rounded(.up))
        let others = router.limits.adjustableLimits(upstream: lane, at: now.instant)
            .filter { $0.used * utilization > $0.limit }.map { ", and its limit of \($0.name)" }
        return (
            .degraded, "its \(upstream.maximumConnections) connections carry",
            ["raise maximumConnections of \(upstream.name) to \(needed)\(others.joined()), if the provider allows it"]
        )
    }

    /// Reports that mail waits for quota. Such mail is retried within twice `quotaRetryInterval`, which keeps the problem active.
    func quotaProblem() -> Problem? {
        guard let (provider, time) = load.lastQuotaExhaustion, now.instant - time < Node.quotaRetryInterval * 3,
            router.isQuotaExhausted(upstream: lane, provider: provider, recipients: 1, priority: 0)
        else { return nil }
        let isRolling = router.limits.isRollingQuotaSpent(upstream: lane, provider: provider)
        let end = isRolling ? "earlier mail is 24 to 25 hours old" : "the next day (UTC)"
        return Problem(
            .upstreamQuotaSpent, severity: .degraded, subject: name, summary: "\(name) has reached a daily limit",
            effect: "mail that has no other upstream waits until \(end)",
            automaticAction: "uses the other upstreams of its routes",
            remedy: [
                .step("see which limit", run: "baton upstreams show \(name)"),
                .step("to send more, raise it, then", run: "baton reload"),
            ])
    }

    func budgetProblem() -> Problem? {
        guard let budget = router.cost.exhaustedBudget(upstream: lane) else { return nil }
        let spent = router.cost.spent(upstream: lane)
        let (amount, period) = budget == .day ? (spent.day, "today") : (spent.month, "this month")
        return Problem(
            .upstreamBudgetSpent, severity: .warning, subject: name,
            summary: "\(name) has used up its budget for the \(budget.rawValue): \(amount.money) \(period)",
            effect: "it gets no mail until the next \(budget.rawValue) (UTC) begins",
            automaticAction: "uses the other upstreams of its routes",
            remedy: [.step("to spend more, raise upstreams[].budget, then", run: "baton reload")])
    }
}

extension Double {
    /// The value as an amount of money, such as `12.50`.
    fileprivate var money: String {
        guard let hundredths = Int(exactly: (self * 100).rounded()) else { return description }
        let rest = hundredths % 100
        return "\(hundredths / 100).\(rest < 10 ? "0" : "")\(rest)"
    }
}
