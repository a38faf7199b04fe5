package import Primitives

/// How long an upstream's transactions take now, and how long they usually take.
package struct ResponseTimes: Hashable, Sendable {
    /// An upstream is slow if it takes this many times as long as usual.
    private static let slownessFactor = 4
    /// Bounds on the threshold for `isSlow`: a time below this range never counts as slow, and a time above it always does.
    private static let slowThresholdRange = Duration.milliseconds(500)...Duration.seconds(2)
    /// `baseline` follows a decrease at once, but an increase only with this half-life, so that an incident does not
    /// become the norm.
    private static let baselineRiseHalfLife = Duration.hours(6)

    /// A moving average of about the last ten transactions.
    package private(set) var recentAverage = Duration.zero
    package private(set) var baseline: Duration?
    private var updated = Instant(nanoseconds: 0)

    package init() {}

    package mutating func add(_ sample: Duration, at now: Instant) {
        defer { updated = now }
        guard let before = baseline else { return (recentAverage, baseline) = (sample, sample) }
        recentAverage = Duration.nanoseconds(
            recentAverage.nanoseconds + (sample.nanoseconds - recentAverage.nanoseconds) / 8)
        let left = Decay.factor(
            from: updated, to: now, perNanosecond: 1 / Double(Self.baselineRiseHalfLife.nanoseconds))
        baseline =
            recentAverage <= before
            ? recentAverage
            : .nanoseconds(recentAverage.nanoseconds - Int64(Double((recentAverage - before).nanoseconds) * left))
    }

    /// - Parameter peers: The usual times of comparable upstreams, to detect that this upstream has been slow from the start.
    package func isSlow(among peers: [Duration]) -> Bool {
        guard let usual = baseline.map({ peers.reduce($0, min) }) else { return false }
        return recentAverage
            > min(
                max(usual * Self.slownessFactor, Self.slowThresholdRange.lowerBound), Self.slowThresholdRange.upperBound
            )
    }
}
