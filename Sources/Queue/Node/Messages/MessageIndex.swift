internal import Primitives

/// A hash index from message ids to slab keys. It stores only slot numbers, since messages contain their ids: 8 bytes
/// per message instead of a dictionary's 50.
///
/// It is split into many tables, because rehashing a single large one would block the event loop.
struct MessageIndex: Sendable {
    private var tables = [Table](repeating: Table(), count: 1 << MessageID.tableBits)

    func key(of id: MessageID, in messages: borrowing Slab<Message>) -> MessageKey? {
        tables[id.tableIndex].key(of: id, in: messages)
    }

    /// Adds a message, replacing any other with the same id.
    mutating func insert(_ key: MessageKey, in messages: borrowing Slab<Message>) {
        tables[messages[key].id.tableIndex].insert(key, in: messages)
    }

    /// Call this before the message is removed from the slab.
    mutating func remove(_ key: MessageKey, in messages: borrowing Slab<Message>) {
        tables[messages[key].id.tableIndex].remove(key, in: messages)
    }
}

extension MessageID {
    fileprivate static var tableBits: Int { 8 }

    /// Ids within a millisecond are consecutive (`ULIDGenerator`), so spread them by Fibonacci hashing (Knuth, §6.4).
    fileprivate var fibonacciHash: UInt64 { ulid.low &* 0x9e37_79b9_7f4a_7c15 }
    fileprivate var tableIndex: Int { Int(fibonacciHash >> (64 - MessageID.tableBits)) }
}

/// Open addressing with linear probing (Knuth, 'The Art of Computer Programming' 3, §6.4). Removal shifts later entries
/// back instead of leaving a tombstone (Algorithm R).
private struct Table: Sendable {
    /// Each entry is a slab slot plus one, or 0 if empty. The count is a power of two.
    private var slots = [UInt32](repeating: 0, count: 8)
    private var count = 0

    func key(of id: MessageID, in messages: borrowing Slab<Message>) -> MessageKey? {
        var place = homeSlot(of: id)
        while slots[place] != 0 {
            let key = messages.key(at: slots[place] - 1)
            if messages[key].id == id { return key }
            place = next(place)
        }
        return nil
    }

    mutating func insert(_ key: MessageKey, in messages: borrowing Slab<Message>) {
        if count >= slots.count / 4 * 3 { grow(messages) }
        var place = homeSlot(of: messages[key].id)
        while slots[place] != 0 {
            guard messages[messages.key(at: slots[place] - 1)].id != messages[key].id else {
                slots[place] = key.slot + 1
                return
            }
            place = next(place)
        }
        slots[place] = key.slot + 1
        count += 1
    }

    mutating func remove(_ key: MessageKey, in messages: borrowing Slab<Message>) {
        var hole = homeSlot(of: messages[key].id)
        while slots[hole] != key.slot + 1 {
            if slots[hole] == 0 { return }
            hole = next(hole)
        }
        count -= 1
        var place = next(hole)
        while slots[place] != 0 {
            let distance = place &- homeSlot(of: messages[messages.key(at: slots[place] - 1)].id)
            if distance & (slots.count - 1) >= (place &- hole) & (slots.count - 1) {
                slots[hole] = slots[place]
                hole = place
            }
            place = next(place)
        }
        slots[hole] = 0
    }

    private mutating func grow(_ messages: borrowing Slab<Message>) {
        let old = slots
        slots = [UInt32](repeating: 0, count: slots.count * 2)
        count = 0
        for slot in old where slot != 0 { insert(messages.key(at: slot - 1), in: messages) }
    }

    private func next(_ place: Int) -> Int { (place + 1) & (slots.count - 1) }

    private func homeSlot(of id: MessageID) -> Int {
        Int((id.fibonacciHash << MessageID.tableBits) >> (64 - slots.count.trailingZeroBitCount))
    }
}
