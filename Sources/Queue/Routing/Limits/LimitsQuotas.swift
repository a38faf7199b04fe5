package import Primitives

/// Daily quotas: daily rates, warm-up plans and budgets.
///
/// A budget is converted to a daily limit on the messages or recipients that it pays for, so that it is divided among the nodes
/// in advance and survives a crash like any other quota. `CostTracker` records what was actually spent.
extension Limits {
    mutating func addBudget(of upstream: Upstream) {
        guard let price = upstream.price, price.each > 0,
            let budget = [upstream.budgetPerDay, upstream.budgetPerMonth].compactMap(\.self).min()
        else { return budgetLimiterIndices.append(nil) }
        let key = "\(upstream.name) budget"
        budgetLimiterIndices.append(
            findOrCreateLimiter(key, .day, price.counted, period: .days(1), limit: price.unitCount(for: budget)))
    }

    /// Returns the rejected part of a transaction to the budget, because only accepted mail costs money.
    package mutating func refundBudget(upstream: UpstreamID, recipients: Int, accepted: @autoclosure () -> Int) {
        guard let index = budgetLimiterIndices[upstream] else { return }
        let accepted = accepted()
        let paid = accepted > 0 ? limiters[index].chargedAmount(accepted) : 0
        limiters[index].giveBack(limiters[index].chargedAmount(recipients) - paid)
    }

    /// Whether a rolling 24-hour limit is used up. Unlike a daily limit, it does not reset at midnight.
    package func isRollingQuotaSpent(upstream: UpstreamID, provider: ProviderID) -> Bool {
        (scopes[scopeIndexByUpstream[upstream]].limiterIndices
            + upstreamProviderPairs[Limits.pairIndex(upstream, provider)].limiterIndices)
            .contains { limiters[$0].isRolling && isDailyLimitExhausted($0) }
    }

    /// - Parameter reserve: The share of each quota that the transaction must leave unused.
    fileprivate func isQuotaExhausted(upstream: UpstreamID, provider: ProviderID, recipients: Int, reserve: Double)
        -> Bool
    {
        func isExhausted(_ index: Int) -> Bool {
            guard limiters[index].kind == .day else { return false }
            let (total, used) = (limiters[index].totalShares, limiters[index].dailyUsage.used)
            let usable = total - Int(Double(total) * reserve)
            let needed = used + min(limiters[index].chargedAmount(recipients), max(1, usable))
            guard usable < total else {
                return limiters[index].dailyUsage.day != nil && needed + limiters[index].usageElsewhere > total
                    && needed > limiters[index].share
            }
            // `usageElsewhere` includes the other nodes' known reservations. Also allow for reservations still in
            // transit (`mayConflictWithPeer`).
            let unseen =
                limiters[index].dailyUsage.mayConflictWithPeer
                ? (liveNodeNames.count - 1) * limiters[index].largestReservation : 0
            return needed + limiters[index].usageElsewhere + unseen > usable
        }
        return scopes[scopeIndexByUpstream[upstream]].limiterIndices.contains(where: isExhausted)
            || budgetLimiterIndices[upstream].map(isExhausted) == true
            || upstreamProviderPairs[Limits.pairIndex(upstream, provider)].limiterIndices.contains(where: isExhausted)
    }
}

extension Router {
    /// The share of a daily quota or budget that mail leaves unused if it moves only for a better placement. An outage needs it more.
    private static let quotaKeptForOutages = 2.0 / 3

    /// The upstreams that have no quota to spare for a better placement.
    func upstreamsWithoutSpareQuota(for provider: ProviderID) -> UpstreamMask {
        UpstreamMask(upstreams.upstreamIDs) {
            limits.isQuotaExhausted(upstream: $0, provider: provider, recipients: 1, reserve: Self.quotaKeptForOutages)
        }
    }

    /// Sets each budget's limit for today, which depends on what earlier days of the month have cost.
    package mutating func updateDailyBudgetLimits(at now: Now) {
        for upstream in limits.budgetLimiterIndices.upstreamIDs {
            guard let index = limits.budgetLimiterIndices[upstream], let price = upstreams[upstream].price,
                let allowance = cost.spendingLimitToday(upstream: upstream, at: now)
            else { continue }
            limits.limiters[index].limit = price.unitCount(for: allowance)
            limits.applyShare(index, at: now.instant)
        }
    }

    /// Whether the cluster has used up a quota that this transaction needs, so that waiting at this upstream is pointless.
    /// Mail with a negative priority may not use the upstream's `quotaReserve`.
    package func isQuotaExhausted(upstream: UpstreamID, provider: ProviderID, recipients: Int, priority: Int8) -> Bool {
        guard limits.hasLimitsByUpstream[upstream] else { return false }
        let reserve = priority < 0 ? upstreams[upstream].quotaReserve : 0
        return limits.isQuotaExhausted(upstream: upstream, provider: provider, recipients: recipients, reserve: reserve)
            || cost.exhaustedBudget(upstream: upstream) != nil
    }
}

extension Price {
    /// How many messages or recipients it takes to spend `amount`, rounded up. Subtracting 1e-6 absorbs floating-point error.
    fileprivate func unitCount(for amount: Double) -> Double { max(0, (amount / each - 1e-6).rounded(.up)) }
}

extension [Rate] {
    /// The lowest of these rates, per second. A daily quota is no rate: all of it can be used at once.
    package var lowestPace: Double {
        lazy.filter { $0.period < .days(1) }.map(\.perSecond).min() ?? .greatestFiniteMagnitude
    }
}
