internal import Primitives

/// A cache of the bytes that this node recently appended, one segment per turn, so that new mail is sent without a disk
/// read.
struct RecentSegments: Sendable {
    typealias Key = SlabKey

    private struct Segment: Sendable {
        let bytes: [UInt8]
        /// The journal offset of the first byte.
        let start: UInt64
        /// The number of unfinished messages in the segment.
        var unfinishedMessageCount: Int
        let added: Instant
    }

    /// The cache's capacity in bytes.
    private static let maximumBytes = 32 << 20
    /// How long a segment stays cached. Older mail is already delayed, so reading it from the disk costs little.
    private static let lifetime = Duration.seconds(30)

    private var segments = Slab<Segment>()
    /// The segments' keys, oldest first. Keys of dropped segments are removed lazily.
    private var evictionOrder = Deque<Key>()
    private var size = 0

    /// Caches a segment. Returns nil, without caching it, if it contains no message.
    mutating func add(_ bytes: [UInt8], at start: UInt64, messages: Int, now: Instant) -> Key? {
        guard messages > 0 else { return nil }
        let key = segments.insert(Segment(bytes: bytes, start: start, unfinishedMessageCount: messages, added: now))
        evictionOrder.append(key)
        size += bytes.count
        while let oldest = evictionOrder.first,
            size > RecentSegments.maximumBytes || !segments.contains(oldest)
                || now - segments[oldest].added > RecentSegments.lifetime
        {
            _ = evictionOrder.popFirst()
            drop(oldest)
        }
        if evictionOrder.count > 2 * segments.count + 1024 { evictionOrder.removeAll { !segments.contains($0) } }
        return key
    }

    /// Nil if the segment has been dropped.
    func segment(_ key: Key?) -> (bytes: [UInt8], start: UInt64)? {
        guard let key, segments.contains(key) else { return nil }
        return (segments[key].bytes, segments[key].start)
    }

    /// Notes that one of the segment's messages is finished, and drops the segment after the last.
    mutating func release(_ key: Key?) {
        guard let key, segments.contains(key) else { return }
        segments[key].unfinishedMessageCount -= 1
        if segments[key].unfinishedMessageCount == 0 { drop(key) }
    }

    private mutating func drop(_ key: Key) {
        if let gone = segments.remove(key) { size -= gone.bytes.count }
    }
}
