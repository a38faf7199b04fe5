internal import Glibc
package import Primitives

/// Tracks the money spent at each upstream, and compares it with the budgets.
///
/// Each node counts its own spending, in millionths of the prices' currency, in cluster records that only it writes:
/// `spent/UPSTREAM/2026-12-01/NODE` and `spent/UPSTREAM/2026-12/NODE`. Their sum is the cluster's spending. The sum
/// lags by some seconds, so `LimitsQuotas` enforces the budgets in advance.
package struct CostTracker: Sendable {
    package enum BudgetPeriod: String, Hashable, Sendable { case day, month }

    /// The cluster's known spending in the current UTC day and month, in the prices' currency.
    package struct Spent: Hashable, Sendable {
        package var day = 0.0
        package var month = 0.0
    }

    /// Each node's spending at one upstream in one day or month.
    fileprivate struct PeriodSpending: Hashable, Sendable {
        /// `2026-12-01` or `2026-12`.
        var period = ""
        var ownSpending: UInt64 = 0
        /// The amount in this node's cluster record, which a previous process may have written.
        var persistedSpending: UInt64 = 0
        var peerSpending: [String: UInt64] = [:]
        var totalPeerSpending: UInt64 = 0

        var sum: UInt64 { ownSpending &+ totalPeerSpending }
    }

    private struct UpstreamCosts: Sendable {
        let name: String
        /// The price of one message or recipient, in millionths.
        let unitPriceInMillionths: Double
        let billedUnit: Rate.CountedUnit
        let budgets: (day: UInt64?, month: UInt64?)
        let preferenceFactor: Double
        var day = PeriodSpending()
        var month = PeriodSpending()
        /// The fraction of a millionth that is carried over to the next transaction.
        var fractionalCarry = 0.0
    }

    private static let millionthsPerUnit = 1_000_000.0
    private static let writeInterval = Duration.seconds(5)
    fileprivate static let maximumTrackedNodes = 256
    /// The cap on amounts. It is far above any real spending, and low enough that sums cannot overflow.
    private static let maximumAmount: UInt64 = 1 << 53

    private let me: String
    private var entries: [UpstreamCosts]
    private var currentPeriodKeys = (day: "", month: "")
    private var dayEnd = WallTime(milliseconds: .min)
    private var dayStart = WallTime(milliseconds: .max)
    private var nextWrite: Instant?

    /// - Parameter preference: How strongly a lower price is preferred: 0 ignores prices, and 1 doubles the weight at
    ///   half the price.
    package init(upstreams: [Upstream], me: String, preference: Double = 1) {
        self.me = me
        let prices = upstreams.map { $0.price?.each ?? 0 }
        // Price a free upstream at a quarter of the lowest nonzero price, so that the preference for it is finite.
        let least = prices.filter { $0 > 0 }.min() ?? 0
        let floor = prices.contains { $0 <= 0 } ? least / 4 : least
        func limit(_ budget: Double?) -> UInt64? {
            budget.map { UInt64(min(max($0, 0) * CostTracker.millionthsPerUnit, Double(CostTracker.maximumAmount))) }
        }
        entries = upstreams.map { upstream in
            let price = max(upstream.price?.each ?? 0, floor)
            return UpstreamCosts(
                name: upstream.name,
                unitPriceInMillionths: max(0, upstream.price?.each ?? 0) * CostTracker.millionthsPerUnit,
                billedUnit: upstream.price?.counted ?? .recipients,
                budgets: (limit(upstream.budgetPerDay), limit(upstream.budgetPerMonth)),
                preferenceFactor: price > 0 && preference > 0 ? pow(floor / price, preference) : 1)
        }
    }

    /// Applies new prices and budgets. An upstream whose name is unchanged keeps its recorded spending.
    mutating func reconfigure(upstreams: [Upstream], preference: Double) {
        var new = CostTracker(upstreams: upstreams, me: me, preference: preference)
        for index in new.entries.indices {
            guard let before = entries.first(where: { $0.name == new.entries[index].name }) else { continue }
            (new.entries[index].day, new.entries[index].month) = (before.day, before.month)
            new.entries[index].fractionalCarry = before.fractionalCarry
        }
        new.nextWrite = nextWrite
        self = new
    }

    /// Adds the cost of a completed transaction.
    package mutating func recordSent(upstream: UpstreamID, recipients: Int, at now: Now) {
        guard entries[upstream].unitPriceInMillionths > 0 else { return }
        updatePeriods(now.wall)
        let count = entries[upstream].billedUnit == .messages ? 1 : max(1, recipients)
        let amount = entries[upstream].unitPriceInMillionths * Double(count) + entries[upstream].fractionalCarry
        let whole = min(amount.rounded(.down), Double(CostTracker.maximumAmount))
        entries[upstream].fractionalCarry = amount - whole
        entries[upstream].day.ownSpending = min(
            entries[upstream].day.ownSpending + UInt64(whole), CostTracker.maximumAmount)
        entries[upstream].month.ownSpending = min(
            entries[upstream].month.ownSpending + UInt64(whole), CostTracker.maximumAmount)
    }

    /// The cost factor of the upstream's weight: 1 for the cheapest upstream, and 0 if a budget is used up.
    package func weightFactor(upstream: UpstreamID) -> Double {
        exhaustedBudget(upstream: upstream) == nil ? entries[upstream].preferenceFactor : 0
    }

    /// The budget that is used up, for the problem `upstream-budget-spent`. If both are used up, returns the monthly budget.
    package func exhaustedBudget(upstream: UpstreamID) -> BudgetPeriod? {
        let entry = entries[upstream]
        if let month = entry.budgets.month, entry.month.sum >= month { return .month }
        if let day = entry.budgets.day, entry.day.sum >= day { return .day }
        return nil
    }

    /// The total that may be spent today under both budgets, in the prices' currency; nil without a budget.
    mutating func spendingLimitToday(upstream: UpstreamID, at now: Now) -> Double? {
        updatePeriods(now.wall)
        let entry = entries[upstream]
        let earlierDays = entry.month.sum - min(entry.month.sum, entry.day.sum)
        let restOfMonth = entry.budgets.month.map { $0 - min($0, earlierDays) }
        return [entry.budgets.day, restOfMonth].compactMap(\.self).min().map {
            Double($0) / CostTracker.millionthsPerUnit
        }
    }

    package func spent(upstream: UpstreamID) -> Spent {
        Spent(
            day: Double(entries[upstream].day.sum) / CostTracker.millionthsPerUnit,
            month: Double(entries[upstream].month.sum) / CostTracker.millionthsPerUnit)
    }

    // MARK: Records

    /// This node's cluster records `spent/…` that need to be written. Call this about once a second: it also detects a new day.
    package mutating func recordsToWrite(at now: Now) -> [(key: String, value: [UInt8], expiry: WallTime)] {
        updatePeriods(now.wall)
        if let nextWrite, now.instant < nextWrite { return [] }
        var records: [(key: String, value: [UInt8], expiry: WallTime)] = []
        for index in entries.indices {
            let name = entries[index].name
            if let record = entries[index].day.takeRecordToWrite(name, me, expiry: dayEnd + .days(1)) {
                records.append(record)
            }
            if let record = entries[index].month.takeRecordToWrite(name, me, expiry: dayEnd + .days(62)) {
                records.append(record)
            }
        }
        if !records.isEmpty { nextWrite = now.instant + CostTracker.writeInterval }
        return records
    }

    package mutating func recordChanged(key: String, value: [UInt8]?, at now: Now) {
        updatePeriods(now.wall)
        let parts = key.split(bytes: "/", omittingEmptySubsequences: false)
        guard parts.count >= 4, parts[0] == "spent" else { return }
        var amount: UInt64 = 0
        if let value {
            var reader = ByteReader(value)
            guard let number = try? reader.readVarint() else { return }
            amount = min(number, CostTracker.maximumAmount)
        }
        let name = parts[1..<parts.count - 2].joined(separator: "/")
        let period = String(parts[parts.count - 2])
        let node = String(parts[parts.count - 1])
        guard let index = entries.firstIndex(where: { $0.name == name }) else { return }
        if period == currentPeriodKeys.day {
            entries[index].day.mergeReportedSpending(amount, from: node, me)
        } else if period == currentPeriodKeys.month {
            entries[index].month.mergeReportedSpending(amount, from: node, me)
        }
    }

    private mutating func updatePeriods(_ wall: WallTime) {
        guard wall < dayStart || wall >= dayEnd else { return }
        let civil = wall.civil
        func two(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }
        currentPeriodKeys.month = "\(civil.year)-\(two(civil.month))"
        currentPeriodKeys.day = "\(currentPeriodKeys.month)-\(two(civil.day))"
        dayStart = UTCDay.start(of: UTCDay.number(of: wall))
        dayEnd = dayStart + .days(1)
        for index in entries.indices {
            if entries[index].day.period != currentPeriodKeys.day {
                entries[index].day = PeriodSpending(period: currentPeriodKeys.day)
            }
            if entries[index].month.period != currentPeriodKeys.month {
                entries[index].month = PeriodSpending(period: currentPeriodKeys.month)
            }
        }
    }
}

extension CostTracker.PeriodSpending {
    fileprivate mutating func takeRecordToWrite(
        _ name: String, _ me: String, expiry: WallTime
    ) -> (key: String, value: [UInt8], expiry: WallTime)? {
        guard ownSpending > persistedSpending else { return nil }
        persistedSpending = ownSpending
        var writer = ByteWriter()
        writer.writeVarint(ownSpending)
        return ("spent/\(name)/\(period)/\(me)", writer.bytes, expiry)
    }

    fileprivate mutating func mergeReportedSpending(_ amount: UInt64, from node: String, _ me: String) {
        if node == me {
            // Add only what a previous process spent: this process's own records are also passed in here, and are counted already.
            guard amount > persistedSpending else { return }
            ownSpending += amount - persistedSpending
            persistedSpending = amount
            return
        }
        guard peerSpending[node] != nil || peerSpending.count < CostTracker.maximumTrackedNodes else { return }
        peerSpending[node] = amount
        totalPeerSpending = peerSpending.values.reduce(0, +)
    }
}
