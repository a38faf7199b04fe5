/// The open connections of one server. When it is full, it closes the unauthenticated connection that has been idle longest.
///
/// Rejecting new connections instead would let anyone lock out every client behind the same load balancer.
struct ConnectionTable {
    /// Identifies a connection until it is removed.
    typealias Key = Int

    private struct Entry {
        let socket: Int32
        let address: String
        var isProtected = false
        /// The value of `clock` at its last progress.
        var lastUse: UInt64
    }

    private let limit: Int
    /// 0 for none.
    private let limitPerAddress: Int
    private var entries: [Key: Entry] = [:]
    private var clock: UInt64 = 0

    init(limit: Int, limitPerAddress: Int) {
        self.limit = limit
        self.limitPerAddress = limitPerAddress
    }

    /// Returns a socket to close, which is the new one if its address has only protected connections and may have no more.
    mutating func add(_ key: Key, socket: Int32, address: String) -> Int32? {
        clock += 1
        entries[key] = Entry(socket: socket, address: address, lastUse: clock)
        guard limitPerAddress > 0 else { return makeRoom() }
        let sameAddress = entries.filter { $0.value.address == address }
        return sameAddress.count > limitPerAddress ? evictOldest(of: sameAddress) : makeRoom()
    }

    mutating func remove(_ key: Key) { entries[key] = nil }

    /// Notes progress on a connection. A protected one is never closed to make room. Returns a socket to close.
    mutating func use(_ key: Key, isProtected: Bool) -> Int32? {
        clock += 1
        entries[key]?.lastUse = clock
        entries[key]?.isProtected = isProtected
        return isProtected ? nil : makeRoom()
    }

    /// A server that is full of authenticated clients lets new ones wait, so that they do not evict each other.
    private mutating func makeRoom() -> Int32? {
        guard entries.count >= limit, entries.count(where: { !$0.value.isProtected }) > limit / 4 else { return nil }
        return evictOldest(of: entries)
    }

    private mutating func evictOldest(of candidates: [Key: Entry]) -> Int32? {
        let oldest = candidates.lazy.filter { !$0.value.isProtected }.min { $0.value.lastUse < $1.value.lastUse }
        return oldest.flatMap { entries.removeValue(forKey: $0.key)?.socket }
    }
}
