internal import Primitives

/// The median duration over the last few minutes, from the histograms of the current and the previous period.
struct RecentDurations: Sendable {
    private static let rotationInterval = Duration.seconds(150)
    private var current = Histogram()
    private var past = Histogram()
    private var since: Instant?

    mutating func record(_ duration: Duration, at now: Instant) {
        if let since, now - since > RecentDurations.rotationInterval {
            past = current
            current = Histogram()
            self.since = now
        }
        if since == nil { since = now }
        current.record(duration)
    }

    var median: Duration? {
        var both = current
        both.merge(past)
        return both.count > 0 ? both.quantile(0.5) : nil
    }
}
