/// A histogram of durations from 1 µs to 4 h, with four buckets per doubling. A quantile is at most 25 % or 1 µs too
/// large.
package struct Histogram: Hashable, Sendable {
    private static let bucketsPerOctave = 4
    private static let octaves = 34

    /// Shared, so that an empty histogram allocates nothing.
    private static let noCounts = [UInt64](repeating: 0, count: octaves * bucketsPerOctave)

    private var counts = Histogram.noCounts
    package private(set) var count: UInt64 = 0
    /// The sum of everything recorded, in seconds.
    package private(set) var sumInSeconds = 0.0
    package private(set) var maximum = Duration.zero

    package init() {}

    package mutating func record(_ duration: Duration) {
        let nanoseconds = UInt64(max(0, duration.nanoseconds))
        counts[Histogram.bucket(nanoseconds / 1000)] += 1
        count += 1
        sumInSeconds += Double(nanoseconds) / 1e9
        maximum = max(maximum, duration)
    }

    package mutating func merge(_ other: Histogram) {
        for index in counts.indices { counts[index] += other.counts[index] }
        count += other.count
        sumInSeconds += other.sumInSeconds
        maximum = max(maximum, other.maximum)
    }

    /// The durations recorded since the snapshot `earlier` was taken. The result keeps the overall maximum, because the
    /// maximum of that interval is unknown.
    package func subtracting(_ earlier: Histogram) -> Histogram {
        var difference = self
        for index in counts.indices { difference.counts[index] -= earlier.counts[index] }
        difference.count -= earlier.count
        difference.sumInSeconds -= earlier.sumInSeconds
        return difference
    }

    /// An upper bound on the quantile for `share`, from 0 to 1. Zero if the histogram is empty.
    package func quantile(_ share: Double) -> Duration {
        guard count > 0 else { return .zero }
        let wanted = max(1, UInt64((Double(count) * share).rounded(.up)))
        var seen: UInt64 = 0
        for index in counts.indices {
            seen += counts[index]
            // The last bucket has no upper bound, so use the maximum for it.
            if seen >= wanted, index < counts.count - 1 {
                return min(maximum, .nanoseconds(Int64((Histogram.upperBound(index) + 1) * 1000)))
            }
        }
        return maximum
    }

    /// The number of durations in the buckets that lie wholly at or below `duration`, for Prometheus' cumulative
    /// buckets.
    package func countAtMost(_ duration: Duration) -> UInt64 {
        let limit = UInt64(max(0, duration.nanoseconds)) / 1000
        var total: UInt64 = 0
        for index in counts.indices where Histogram.upperBound(index) <= limit { total += counts[index] }
        return total
    }

    // MARK: Serialization

    package var nonEmptyBuckets: [(bucket: Int, count: UInt64)] {
        counts.enumerated().compactMap { $1 > 0 ? (bucket: $0, count: $1) : nil }
    }

    /// Adds a count to one bucket. For `sumInSeconds` and `maximum`, each duration counts as the bucket's upper bound.
    package mutating func add(_ added: UInt64, inBucket bucket: Int) {
        guard counts.indices.contains(bucket) else { return }
        // Counts from other nodes can be arbitrarily large. Capping the total keeps merged histograms from overflowing.
        let added = min(added, (1 << 52) - min(count, 1 << 52))
        let longest = Duration.microseconds(Int64(Histogram.upperBound(bucket)))
        counts[bucket] += added
        count += added
        sumInSeconds += Double(added) * longest.inSeconds
        maximum = max(maximum, longest)
    }

    private static func bucket(_ microseconds: UInt64) -> Int {
        guard microseconds >= 4 else { return Int(microseconds) }
        let octave = 63 - microseconds.leadingZeroBitCount
        let quarter = Int(microseconds >> UInt64(octave - 2)) & 3
        return min((octave - 1) * bucketsPerOctave + quarter, octaves * bucketsPerOctave - 1)
    }

    /// The largest number of whole microseconds in the bucket.
    private static func upperBound(_ bucket: Int) -> UInt64 {
        guard bucket >= 4 else { return UInt64(bucket) }
        let octave = UInt64(bucket / bucketsPerOctave + 1)
        return (UInt64(4 + bucket % 4 + 1) << (octave - 2)) - 1
    }
}
