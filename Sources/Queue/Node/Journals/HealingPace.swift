internal import Primitives

/// Adapts the rate at which lost copies are replaced. It slows down while clients wait longer than usual for their 250.
struct HealingPace: Sendable {
    /// The number of accepts needed for a meaningful 95th percentile.
    private static let sample: UInt64 = 50
    private static let least = 1.0 / 64
    /// The fraction of `cluster.healRate` at which copying starts while clients are submitting mail.
    private static let first = 1.0 / 8
    /// The accept latency that is assumed until one has been measured.
    private static let assumedLatency = Duration.milliseconds(10)

    /// A moving average of the 95th percentile of accept latency, measured while nothing was being copied.
    private var usual: Duration?
    /// The histogram of accept latencies at the end of the last sample.
    private var seen = Histogram()
    private var count: UInt64 = 0
    private var lastAccept = Instant(nanoseconds: 0)
    /// The fraction of `cluster.healRate` to use.
    private(set) var share = 1.0

    /// Updates `share` from the accept latencies. Returns true if it changed.
    mutating func adapt(at accepts: Histogram, isCopying: Bool, _ now: Instant) -> Bool {
        let before = share
        if accepts.count > count {
            (count, lastAccept) = (accepts.count, now)
        } else if now - lastAccept >= .seconds(1) {
            // No client is submitting mail, so copy at the full rate.
            share = 1
        }
        guard count >= seen.count + HealingPace.sample else { return share != before }
        let slow = accepts.since(seen).quantile(0.95)
        seen = accepts
        if !isCopying {
            usual = usual.map { $0 * 0.9 + slow * 0.1 } ?? slow
            share = HealingPace.first
        } else {
            // Tolerate one extra millisecond, so that noise on a fast disk does not slow healing.
            let isBurden = slow > (usual ?? HealingPace.assumedLatency) * 1.5 + .milliseconds(1)
            share = isBurden ? max(share / 2, HealingPace.least) : min(share * 1.25, 1)
        }
        return share != before
    }
}
