internal import Primitives

/// Adapts the rate at which lost copies are replaced. It slows down while clients wait longer than usual for their 250.
struct HealingPace: Sendable {
    /// The number of accepts needed for a meaningful 95th percentile.
    private static let minimumSampleSize: UInt64 = 50
    private static let minimumShare = 1.0 / 64
    /// The fraction of `cluster.healRate` at which copying starts while clients are submitting mail.
    private static let initialShare = 1.0 / 8
    /// The accept latency that is assumed until one has been measured.
    private static let assumedLatency = Duration.milliseconds(10)

    /// A moving average of the 95th percentile of accept latency, measured while nothing was being copied.
    private var baselineLatency: Duration?
    /// The histogram of accept latencies at the end of the last sample.
    private var previousHistogram = Histogram()
    private var acceptCount: UInt64 = 0
    private var lastAccept = Instant(nanoseconds: 0)
    /// The fraction of `cluster.healRate` to use.
    private(set) var rateShare = 1.0

    /// Updates `rateShare` from the accept latencies. Returns true if it changed.
    mutating func adapt(at accepts: Histogram, isCopying: Bool, _ now: Instant) -> Bool {
        let before = rateShare
        if accepts.count > acceptCount {
            (acceptCount, lastAccept) = (accepts.count, now)
        } else if now - lastAccept >= .seconds(1) {
            // No client is submitting mail, so copy at the full rate.
            rateShare = 1
        }
        guard acceptCount >= previousHistogram.count + HealingPace.minimumSampleSize else { return rateShare != before }
        let slow = accepts.subtracting(previousHistogram).quantile(0.95)
        previousHistogram = accepts
        if !isCopying {
            baselineLatency = baselineLatency.map { $0 * 0.9 + slow * 0.1 } ?? slow
            rateShare = HealingPace.initialShare
        } else {
            // Tolerate one extra millisecond, so that noise on a fast disk does not slow healing.
            let isBurden = slow > (baselineLatency ?? HealingPace.assumedLatency) * 1.5 + .milliseconds(1)
            rateShare = isBurden ? max(rateShare / 2, HealingPace.minimumShare) : min(rateShare * 1.25, 1)
        }
        return rateShare != before
    }
}
