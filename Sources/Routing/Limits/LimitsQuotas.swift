package import Primitives

/// Daily quotas: daily rates, warm-up plans and budgets.
///
/// A budget is enforced as a daily limit on what the money buys, so that it is divided among the nodes in advance and
/// survives a crash like any other quota. `Cost` records what was actually spent.
extension Limits {
    mutating func addBudget(of upstream: Upstream) {
        guard let price = upstream.price, price.each > 0,
            let budget = [upstream.budgetPerDay, upstream.budgetPerMonth].compactMap(\.self).min()
        else { return budgets.append(nil) }
        let key = "\(upstream.name) budget"
        budgets.append(limiter(key, .day, price.counted, period: .days(1), limit: price.count(for: budget)))
    }

    /// Returns the rejected part of a transaction to the budget, because only accepted mail costs money.
    package mutating func refundBudget(upstream: Int, recipients: Int, accepted: @autoclosure () -> Int) {
        guard let index = budgets[upstream] else { return }
        let accepted = accepted()
        let paid = accepted > 0 ? limiters[index].amount(accepted) : 0
        limiters[index].giveBack(limiters[index].amount(recipients) - paid)
    }

    fileprivate func isQuotaExhausted(upstream: Int, provider: ProviderID) -> Bool {
        func isExhausted(_ index: Int) -> Bool {
            limiters[index].kind == .day && isSpent(index) && limiters[index].count.used >= limiters[index].share
        }
        return scopes[scopeOf[upstream]].taken.contains(where: isExhausted)
            || pairs[Limits.place(upstream, provider)].taken.contains(where: isExhausted)
    }
}

extension Router {
    /// Sets each budget's limit for today, which depends on what earlier days of the month have cost.
    package mutating func planBudgets(at now: Now) {
        for upstream in limits.budgets.indices {
            guard let index = limits.budgets[upstream], let price = upstreams[upstream].price,
                let allowance = cost.allowance(upstream: upstream, at: now)
            else { continue }
            limits.limiters[index].limit = price.count(for: allowance)
            limits.applyShare(index, at: now.instant)
        }
    }

    /// Whether the cluster has used up a quota that this transaction needs, so that waiting at this upstream is pointless.
    package func isQuotaExhausted(upstream: Int, provider: ProviderID) -> Bool {
        guard limits.isLimited[upstream] else { return false }
        return limits.isQuotaExhausted(upstream: upstream, provider: provider)
            || cost.overBudget(upstream: upstream) != nil
    }
}

extension Price {
    /// The number of messages or recipients whose cost reaches this amount. The tolerance absorbs binary rounding.
    fileprivate func count(for amount: Double) -> Double { max(0, (amount / each - 1e-6).rounded(.up)) }
}
