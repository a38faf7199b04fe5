import Primitives
import Routing

/// Reads an upstream's limits and costs: rates, account, price, budgets, warm-up plan and limits per mailbox provider.
extension Configuration {
    private static let expectedRateText = "a rate such as \"50/s\", \"10000/h\" or \"50 messages/s\""
    private static let maximumRates = 8
    private static let maximumProviders = 64
    private static let maximumRate = 1e12

    func readLimits(_ section: ConfigurationSection, into upstream: inout Upstream) {
        upstream.rates = rates(section)
        upstream.account = section.string("account", "a short name such as \"aws-1\"")
        if let account = upstream.account, account.utf8.count > 64 || account.contains(bytes: "/") {
            section.addError("account", "expected up to 64 characters and no slash, got \"\(account)\"")
        }
        readCost(section, into: &upstream)
        upstream.warmup = readWarmUp(section)
        upstream.quotaReserve = section.number("quotaReserve", in: 0...0.9) ?? upstream.quotaReserve
        readProviderLimits(section, into: &upstream)
    }

    func rates(_ section: ConfigurationSection) -> [Rate] {
        var result: [Rate] = []
        let items = section.strings("rate", Configuration.expectedRateText) ?? []
        for item in items.prefix(Configuration.maximumRates) {
            guard let rate = rate(item, section) else { continue }
            if result.contains(where: { $0.period == rate.period && $0.countedUnit == rate.countedUnit }) {
                section.report.addError(
                    item.path, item.value.position,
                    "\"\(item.text)\" is a second rate for the same period; keep only one")
            }
            result.append(rate)
        }
        if items.count > Configuration.maximumRates {
            section.addError("rate", "expected at most \(Configuration.maximumRates) rates, got \(items.count)")
        }
        return result
    }

    private func rate(_ item: (text: String, value: JSON5, path: String), _ section: ConfigurationSection) -> Rate? {
        guard let rate = Rate(text: item.text), rate.count <= Configuration.maximumRate else {
            section.report.addError(
                item.path, item.value.position,
                "expected \(Configuration.expectedRateText) (per s, m, h, d or 24h), got \"\(item.text)\"")
            return nil
        }
        return rate
    }

    private func readCost(_ section: ConfigurationSection, into upstream: inout Upstream) {
        if let text = section.string("price", "a price such as \"0.10/1000\"") {
            do throws(PriceError) {
                upstream.price = try Price(text: text)
            } catch {
                section.addError("price", error.description)
            }
        }
        guard let budget = section.section("budget", keys: ["day", "month"]) else { return }
        let range = 0.000001...1e12
        upstream.budgetPerDay = budget.number("day", in: range)
        upstream.budgetPerMonth = budget.number("month", in: range)
        if section.value("price") == nil {
            section.addError("budget", "has no effect without a price, such as price: \"0.10/1000\"")
        } else if budget.value("day") == nil, budget.value("month") == nil {
            section.addError("budget", "expected { day: 5 }, { month: 100 } or both, in the price's currency")
        }
        if let day = upstream.budgetPerDay, let month = upstream.budgetPerMonth, day > month {
            budget.addWarning("day", "exceeds the monthly budget, which therefore is the limit")
        }
    }

    private func readWarmUp(_ section: ConfigurationSection) -> WarmUp? {
        guard let plan = section.section("warmup", keys: ["from", "to", "over", "since"]) else { return nil }
        let example = "warmup: { from: \"200/d\", to: \"100000/d\", over: \"30d\" }"
        for key in ["from", "to", "over"] where plan.value(key) == nil {
            plan.addError(key, "missing: expected \(example)")
        }
        func daily(_ key: String) -> Rate? {
            guard let text = plan.string(key, "a daily rate such as \"200/d\"") else { return nil }
            guard let rate = Rate(text: text), rate.period == .days(1), !rate.isRolling,
                (1...Self.maximumRate).contains(rate.count)
            else {
                plan.addError(key, "expected a daily rate such as \"200/d\", got \"\(text)\"")
                return nil
            }
            return rate
        }
        let (from, to) = (daily("from"), daily("to"))
        let over = plan.duration("over", in: .days(1)...Duration.days(365))
        let since = plan.string("since", "a date such as \"2026-12-01\"").flatMap { text in
            let day = WallTime(day: text)
            if day == nil { plan.addError("since", "expected a date such as \"2026-12-01\", got \"\(text)\"") }
            return day
        }
        guard let from, let to, let over else { return nil }
        if from.countedUnit != to.countedUnit {
            plan.addError("to", "must use the same unit as from: both recipients or both messages")
        }
        if from.count > to.count { plan.addError("to", "is less than from; a warm-up rate must increase") }
        return WarmUp(from: from, to: to, over: over, since: since)
    }

    private func readProviderLimits(_ section: ConfigurationSection, into upstream: inout Upstream) {
        guard let value = section.value("perProvider"),
            let providers = ConfigurationSection(anyKeysOf: value, at: section.path("perProvider"), section.report)
        else { return }
        if providers.keys.count > Configuration.maximumProviders {
            section.addError(
                "perProvider",
                "expected at most \(Configuration.maximumProviders) providers, got \(providers.keys.count)")
        }
        for name in providers.keys {
            let isName = name.utf8.allSatisfy {
                (0x61...0x7a).contains($0) || (0x30...0x39).contains($0) || $0 == 0x2d || $0 == 0x2e || $0 == 0x5f
            }
            if name != "*", !isName || name.isEmpty || name.utf8.count > 64 {
                providers.addError(
                    name, "expected a provider name such as \"google\", or \"*\" for each provider, got \"\(name)\"")
                continue
            }
            let known = Providers.builtIn.name(for: name)
            if name != "*", known != name {
                let remedy = known.map { "write \"\($0)\"" } ?? "use a name such as \"google\" or \"microsoft\""
                providers.addWarning(name, "no provider has this name, so these limits apply to no mail; \(remedy)")
            }
            guard let limits = providers.section(name, keys: ["rate", "maximumConnections"]) else { continue }
            let found = ProviderLimits(
                rates: rates(limits), maximumConnections: limits.integer("maximumConnections", in: 1...10_000))
            if limits.keys.isEmpty {
                providers.addError(name, "expected { rate: \"20/s\" }, { maximumConnections: 5 } or both")
            }
            upstream.perProvider[name] = found
        }
    }
}

extension WallTime {
    /// Midnight UTC of a date such as `2026-12-01`; nil if the date is invalid or before 1970.
    init?(day text: String) {
        guard let midnight = WallTime(rfc3339: text + "T00:00:00Z"), midnight >= .epoch else { return nil }
        self = midnight
    }
}
