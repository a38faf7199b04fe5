/// Counts one upstream's connections, and knows which of them can take a transaction.
struct ConnectionPool: Sendable {
    /// The connections without a transaction, most recently used last.
    private(set) var idle: [ConnectionID] = []
    /// The connections that have sent a final dot, so that the next transaction can be pipelined behind it.
    private var pipelinable: [ConnectionID] = []
    /// All connections, including those that are not ready yet.
    private(set) var openCount = 0
    /// The connections that are not ready yet.
    private(set) var connectingCount = 0

    var busyCount: Int { openCount - idle.count }

    mutating func beginConnecting() {
        openCount += 1
        connectingCount += 1
    }

    mutating func endConnecting() {
        assert(connectingCount > 0)
        connectingCount -= 1
    }

    mutating func remove(_ id: ConnectionID, wasReady: Bool) {
        openCount -= 1
        if !wasReady { endConnecting() }
        assert(connectingCount <= openCount)
        removeIdle(id)
        removePipelinable(id)
    }

    mutating func addIdle(_ id: ConnectionID) { idle.append(id) }
    mutating func removeIdle(_ id: ConnectionID) { idle.removeAll { $0 == id } }
    /// Takes the most recently used one, so that surplus connections time out.
    mutating func takeIdle() -> ConnectionID? { idle.popLast() }

    mutating func addPipelinable(_ id: ConnectionID) { pipelinable.append(id) }
    mutating func removePipelinable(_ id: ConnectionID) { pipelinable.removeAll { $0 == id } }
    mutating func takePipelinable() -> ConnectionID? { pipelinable.popLast() }
}
