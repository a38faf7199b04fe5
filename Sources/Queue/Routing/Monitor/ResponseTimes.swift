package import Primitives

/// How long an upstream's transactions take now, and how long they usually take.
package struct ResponseTimes: Hashable, Sendable {
    /// An upstream is slow if it takes this many times as long as usual.
    private static let slownessFactor = 4
    /// Bounds on the threshold for `isSlow`: a time below this range never counts as slow, and a time above it always does.
    private static let slowRange = Duration.milliseconds(500)...Duration.seconds(2)
    /// `usual` follows a decrease at once, but an increase only with this half-life, so that an incident does not become the norm.
    private static let halfLife = Duration.hours(6)

    /// A moving average of about the last ten transactions.
    package private(set) var recent = Duration.zero
    package private(set) var usual: Duration?
    private var updated = Instant(nanoseconds: 0)

    package init() {}

    package mutating func add(_ sample: Duration, at now: Instant) {
        defer { updated = now }
        guard let before = usual else { return (recent, usual) = (sample, sample) }
        recent = Duration.nanoseconds(recent.nanoseconds + (sample.nanoseconds - recent.nanoseconds) / 8)
        let left = Decay.factor(from: updated, to: now, perNanosecond: 1 / Double(Self.halfLife.nanoseconds))
        usual =
            recent <= before
            ? recent : .nanoseconds(recent.nanoseconds - Int64(Double((recent - before).nanoseconds) * left))
    }

    /// - Parameter peers: The usual times of comparable upstreams, to detect that this upstream has been slow from the start.
    package func isSlow(among peers: [Duration]) -> Bool {
        guard let usual = usual.map({ peers.reduce($0, min) }) else { return false }
        return recent > min(max(usual * Self.slownessFactor, Self.slowRange.lowerBound), Self.slowRange.upperBound)
    }
}
