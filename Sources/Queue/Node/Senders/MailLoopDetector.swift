/// Counts the copies of one message to one recipient, by their hash, in tables of a fixed size.
///
/// Each count is a leaky bucket that drains slightly more than one copy per minute, so a per-minute cron job never fills it.
struct MailLoopDetector: Sendable {
    private struct Bucket {
        var key: UInt64 = 0
        var level = 0.0
        /// In seconds: when the count began, and when it was last updated.
        var startedAt = 0.0
        var updatedAt = 0.0
        /// The last copy that this node accepted: when, and the time of day in its `Date` field.
        var lastLocalCopyAt = 0.0
        var dateHeaderSecondOfDay: Int32?
        /// The copies that this node accepted in about the last two seconds, which its peers may not have counted yet.
        var recentLocalCopies = 0.0
        /// When the loop was last reported.
        var loopReportedAt = -Double.infinity
    }

    static let loopThreshold = 50.0
    private static let secondsPerLeak = 55.0

    /// Both tables are allocated on first use.
    private var recentHashFilter: [UInt32] = []
    private var buckets: [Bucket] = []

    /// Records the hash, and returns whether it was seen recently. This cheap filter lets most messages skip the counting.
    mutating func recordSighting(_ key: UInt64) -> Bool {
        if recentHashFilter.isEmpty { recentHashFilter = Array(repeating: 0, count: 1 << 17) }
        let (slot, tag) = (Int(key >> 47), UInt32(truncatingIfNeeded: key))
        defer { recentHashFilter[slot] = tag }
        return recentHashFilter[slot] == tag
    }

    /// Counts a copy that this node accepted, and returns whether to report a loop, at most once a second. Nil if the copy
    /// does not count.
    mutating func add(_ key: UInt64, date: Int32?, nodes: Int, at time: Double) -> Bool? {
        guard let slot = slot(of: key, at: time) else { return nil }
        let (elapsed, previous) = (time - buckets[slot].lastLocalCopyAt, buckets[slot].dateHeaderSecondOfDay)
        (buckets[slot].lastLocalCopyAt, buckets[slot].dateHeaderSecondOfDay) = (time, date)
        // Copies whose `Date` fields are much further apart than their arrivals come from a client's backlog, not from a loop.
        if let date, let previous, Double(abs(date - previous)) - elapsed >= 30 { return nil }
        buckets[slot].level = min(buckets[slot].level + 1, MailLoopDetector.loopThreshold)
        buckets[slot].recentLocalCopies = buckets[slot].recentLocalCopies * max(0, 1 - elapsed / 2) + 1
        let isLoop =
            buckets[slot].level >= MailLoopDetector.loopThreshold
            || buckets[slot].recentLocalCopies >= Double(max(10, 75 / nodes))
        guard isLoop, time - buckets[slot].loopReportedAt >= 1 else { return false }
        buckets[slot].loopReportedAt = time
        return true
    }

    mutating func addFromPeer(_ count: Int, of key: UInt64, at time: Double) {
        if let slot = slot(of: key, at: time) { buckets[slot].level += Double(count) }
    }

    /// Discards a count that began before this time.
    mutating func forget(_ key: UInt64, before time: Double) {
        let slot = Int(key >> 51)
        if !buckets.isEmpty, buckets[slot].key == key, buckets[slot].startedAt < time { buckets[slot] = Bucket() }
    }

    /// The key's bucket; nil if another key occupies it. Each collision drains the bucket a little, so the more frequent key wins.
    private mutating func slot(of key: UInt64, at time: Double) -> Int? {
        if buckets.isEmpty { buckets = Array(repeating: Bucket(), count: 1 << 13) }
        let slot = Int(key >> 51)
        let leaked =
            (time - buckets[slot].updatedAt) / MailLoopDetector.secondsPerLeak + (buckets[slot].key == key ? 0 : 0.25)
        (buckets[slot].level, buckets[slot].updatedAt) = (max(0, buckets[slot].level - leaked), time)
        if buckets[slot].key != key, buckets[slot].level == 0 {
            buckets[slot] = Bucket(key: key, startedAt: time, updatedAt: time)
        }
        return buckets[slot].key == key ? slot : nil
    }
}
