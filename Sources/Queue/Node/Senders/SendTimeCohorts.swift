internal import Primitives

/// A sender's recipients, grouped by the time at which they were tried.
///
/// A late bounce is added to the cohort in which its message was sent. So reports that arrive in a burst cannot inflate the
/// rate, and earlier good mail cannot hide a bad list.
struct SendTimeCohorts: Sendable {
    struct Counts: Sendable {
        /// Numbers of recipients. `firstTries` counts those in `tried` that were first tries of recent mail.
        var tried = 0, firstTries = 0, bounced = 0, complained = 0

        mutating func add(_ other: Counts) {
            tried += other.tried
            firstTries += other.firstTries
            bounced += other.bounced
            complained += other.complained
        }
    }

    /// Consecutive cohorts with too many bounces or complaints.
    struct HighRateSpan {
        let count, tried: Int
        let times: Range<Int>
    }

    private struct FeedbackReport {
        let time: Int
        let counts: Counts
        let categories: MailCategories
    }

    static let maximumCount = 64
    /// Of each kind. It is more than a finding needs.
    private static let maximumReports = 200
    /// The most seconds by which the send time in a report can be later than the time of the try.
    private static let maximumSendTimeLagSeconds = 2

    /// Oldest first. A cohort lasts until the next one starts. Times are Unix seconds.
    private(set) var all: [(start: Int, counts: Counts)] = []
    private var lastTry = 0
    /// The latest reports, which show what mail is to blame.
    private var bounces: [FeedbackReport] = []
    private var complaints: [FeedbackReport] = []

    var tried: Int { all.reduce(0) { $0 + $1.counts.tried } }

    func covers(_ time: Int) -> Bool {
        time >= all.first?.start ?? .max && time <= lastTry + SendTimeCohorts.maximumSendTimeLagSeconds
    }

    /// Returns the cohort's index; nil for a report on mail that was not counted.
    mutating func add(_ counts: Counts, of categories: MailCategories? = nil, at time: Int) -> Int? {
        if counts.tried > 0, time > all.last?.start ?? .min {
            if all.count == SendTimeCohorts.maximumCount { mergeSmallestPair(at: time) }
            all.append((time, Counts()))
        } else if counts.tried > 0, time < all[0].start {
            all[0].start = time
        }
        if counts.tried > 0 { lastTry = max(lastTry, time) }
        guard let index = all.lastIndex(where: { $0.start <= time }) else { return nil }
        all[index].counts.add(counts)
        if let categories {
            let report = FeedbackReport(time: time, counts: counts, categories: categories)
            if counts.bounced > 0 { bounces = bounces.suffix(Self.maximumReports - 1) + [report] }
            if counts.complained > 0 { complaints = complaints.suffix(Self.maximumReports - 1) + [report] }
        }
        return index
    }

    /// Keeps only those reports that are known to be about other mail than this.
    mutating func discountReports(on held: MailCategories) {
        bounces.removeAll { held.isSubset(of: $0.categories) }
        complaints.removeAll { held.isSubset(of: $0.categories) }
        for index in all.indices {
            all[index].counts.bounced = 0
            all[index].counts.complained = 0
        }
        for report in bounces { _ = add(Counts(bounced: report.counts.bounced), at: report.time) }
        for report in complaints { _ = add(Counts(complained: report.counts.complained), at: report.time) }
    }

    /// The categories that most of a run's reports have.
    func majorityCategories(in run: HighRateSpan, by measure: (Counts) -> Int) -> (keys: [UInt32], isBulk: Bool) {
        var weights: [MailCategories: Int] = [:]
        for report in bounces + complaints where run.times.contains(report.time) {
            weights[report.categories, default: 0] += measure(report.counts)
        }
        var byKey: [UInt32: Int] = [:]
        for (categories, weight) in weights {
            for key in Set(categories.nameHashes) { byKey[key, default: 0] += weight }
        }
        let half = weights.values.reduce(0, +) / 2
        return (byKey.filter { $0.value > half }.keys.sorted(), weights.filter(\.key.isBulk).values.reduce(0, +) > half)
    }

    /// Merges the two adjacent cohorts with the fewest recipients relative to their age, so recent mail keeps a fine resolution.
    private mutating func mergeSmallestPair(at time: Int) {
        let costs = all.indices.dropFirst().map {
            (index: $0, cost: Double(all[$0 - 1].counts.tried + all[$0].counts.tried) / Double(time - all[$0].start))
        }
        guard let index = costs.min(by: { $0.cost < $1.cost })?.index else { return }
        let removed = all.remove(at: index)
        all[index - 1].counts.add(removed.counts)
    }

    mutating func keep(_ times: ClosedRange<Int>) { all.removeAll { !times.contains($0.start) } }

    /// Finds consecutive cohorts, including the one at `index`, whose `measure` totals at least `least` and `rate` of the tries.
    func highRateSpan(around index: Int, count least: Int, rate: Double, of measure: (Counts) -> Int) -> HighRateSpan? {
        var (end, count, tried) = (0, 0, 0)
        for start in 0...index {
            while end < all.count, end <= index || count < least {
                (count, tried, end) = (count + measure(all[end].counts), tried + all[end].counts.tried, end + 1)
            }
            guard count >= least else { return nil }
            let isClose =
                start > 0 && all[start].start - all[start - 1].start <= SendTimeCohorts.maximumSendTimeLagSeconds
            if Double(count) >= rate * Double(tried + (isClose ? all[start - 1].counts.tried : 0)) {
                return HighRateSpan(
                    count: count, tried: max(count, tried),
                    times: all[start].start..<(end < all.count ? all[end].start : .max))
            }
            (count, tried) = (count - measure(all[start].counts), tried - all[start].counts.tried)
        }
        return nil
    }
}
