internal import Glibc
package import Primitives

/// A warm-up plan for a new sending IP address: a daily limit that grows by the same factor every day.
package struct WarmUp: Hashable, Sendable {
    /// The limits of the first and the last day. Both are daily rates in the same unit.
    package var from: Rate
    package var to: Rate
    package var over: Duration
    /// Midnight UTC of the first day. If nil, the plan starts on the day that a node first loads it (cluster record
    /// `warmup/NAME`).
    package var since: WallTime?

    package init(from: Rate, to: Rate, over: Duration, since: WallTime? = nil) {
        self.from = from
        self.to = to
        self.over = over
        self.since = since
    }
}

/// Limits on one upstream's mail to one mailbox provider. They apply in addition to the upstream's own limits.
package struct ProviderLimits: Hashable, Sendable {
    package var rates: [Rate] = []
    package var maximumConnections: Int?

    package init(rates: [Rate] = [], maximumConnections: Int? = nil) {
        self.rates = rates
        self.maximumConnections = maximumConnections
    }
}

extension WarmUp {
    /// The limit for a day, counted from 0. It grows geometrically until the last day, and then stays constant.
    package func limit(onDay day: Int) -> Double {
        let first = max(1, (from.perSecond * 86_400).rounded())
        let last = max(1, (to.perSecond * 86_400).rounded())
        let days = (over.inSeconds / 86_400).rounded()
        guard day > 0 else { return first }
        guard Double(day) < days else { return last }
        return (first * pow(last / first, Double(day) / days)).rounded()
    }
}
