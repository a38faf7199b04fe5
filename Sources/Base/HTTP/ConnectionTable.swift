/// One server's open connections. A full table evicts the unauthenticated connection that has been idle longest.
///
/// Rejecting new connections instead would let anyone lock out every client behind the same load balancer.
struct ConnectionTable {
    /// Identifies a connection until it is removed.
    typealias Key = Int

    private struct Entry {
        let socket: Int32
        let address: String
        var isEvictionExempt = false
        /// The value of `useCounter` when the connection last made progress.
        var lastUseTick: UInt64
    }

    private let limit: Int
    /// The limit on connections from one address; 0 means no limit.
    private let limitPerAddress: Int
    private var entries: [Key: Entry] = [:]
    private var useCounter: UInt64 = 0

    init(limit: Int, limitPerAddress: Int) {
        self.limit = limit
        self.limitPerAddress = limitPerAddress
    }

    /// Adds a connection, and returns a socket to evict, if any. The new socket itself is evicted if its address is over the limit
    /// and all other connections from that address are protected.
    mutating func add(_ key: Key, socket: Int32, address: String) -> Int32? {
        useCounter += 1
        entries[key] = Entry(socket: socket, address: address, lastUseTick: useCounter)
        guard limitPerAddress > 0 else { return evictIfFull() }
        let sameAddress = entries.filter { $0.value.address == address }
        return sameAddress.count > limitPerAddress ? evictOldest(of: sameAddress) : evictIfFull()
    }

    mutating func remove(_ key: Key) { entries[key] = nil }

    /// Notes progress on a connection, and whether it is protected from eviction. Returns a socket to close, if the table is full.
    mutating func recordActivity(_ key: Key, isProtected: Bool) -> Int32? {
        useCounter += 1
        entries[key]?.lastUseTick = useCounter
        entries[key]?.isEvictionExempt = isProtected
        return isProtected ? nil : evictIfFull()
    }

    /// Picks a socket to evict if the table is full, unless most connections are protected: new ones would only evict each other.
    private mutating func evictIfFull() -> Int32? {
        guard entries.count >= limit, entries.count(where: { !$0.value.isEvictionExempt }) > limit / 4 else {
            return nil
        }
        return evictOldest(of: entries)
    }

    private mutating func evictOldest(of candidates: [Key: Entry]) -> Int32? {
        let oldest = candidates.lazy.filter { !$0.value.isEvictionExempt }.min {
            $0.value.lastUseTick < $1.value.lastUseTick
        }
        return oldest.flatMap { entries.removeValue(forKey: $0.key)?.socket }
    }
}
