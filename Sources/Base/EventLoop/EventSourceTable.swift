/// Maps epoll tokens to event sources. A token holds a slot's index and generation, so an event that was pending when
/// its descriptor closed is ignored, even if the slot has been reused.
struct EventSourceTable {
    /// The receiver of a slot's events. Connections and listeners are not retained: they remove themselves when they
    /// close.
    enum Source {
        case free(next: Int)
        case connection(Unmanaged<Connection>)
        case listener(Unmanaged<Listener>)
        case watched(WatchedDescriptor)
    }

    /// The token of the eventfd that wakes the loop.
    static let wakeUpToken = UInt64.max

    private var sources: [Source] = []
    private var generations: [UInt32] = []
    private var firstFree = -1

    mutating func add(_ source: Source) -> UInt64 {
        if firstFree >= 0, case .free(let next) = sources[firstFree] {
            let index = firstFree
            firstFree = next
            sources[index] = source
            return UInt64(generations[index]) << 32 | UInt64(index)
        }
        sources.append(source)
        generations.append(0)
        return UInt64(sources.count - 1)
    }

    mutating func remove(_ token: UInt64) {
        let index = Int(token & 0xFFFF_FFFF)
        precondition(generations[index] == UInt32(token >> 32), "a slot is given back once")
        generations[index] = (generations[index] &+ 1) & 0x7FFF_FFFF
        sources[index] = .free(next: firstFree)
        firstFree = index
    }

    /// The source for a token; nil if it has been removed.
    subscript(token: UInt64) -> Source? {
        let index = Int(token & 0xFFFF_FFFF)
        guard index < sources.count, generations[index] == UInt32(token >> 32) else { return nil }
        return sources[index]
    }

    func connection(_ token: UInt64) -> Connection? {
        guard case .connection(let connection)? = self[token] else { return nil }
        return connection.takeUnretainedValue()
    }

    func listener(_ token: UInt64) -> Listener? {
        guard case .listener(let listener)? = self[token] else { return nil }
        return listener.takeUnretainedValue()
    }
}
