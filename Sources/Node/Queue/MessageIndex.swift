internal import Primitives

/// Finds messages in their slab by their ids. It holds nothing but slots, as the messages know their ids: 8 bytes for each, where
/// a dictionary takes 50.
///
/// In many tables, since one that grows holds up the event loop while it places all its messages anew.
struct MessageIndex: Sendable {
    private var tables = [Table](repeating: Table(), count: 1 << MessageID.tableBits)

    func key(of id: MessageID, in messages: borrowing Slab<Message>) -> MessageKey? {
        tables[id.table].key(of: id, in: messages)
    }

    /// Another message with its id is found no more.
    mutating func insert(_ key: MessageKey, in messages: borrowing Slab<Message>) {
        tables[messages[key].id.table].insert(key, in: messages)
    }

    /// Before it leaves the slab.
    mutating func remove(_ key: MessageKey, in messages: borrowing Slab<Message>) {
        tables[messages[key].id.table].remove(key, in: messages)
    }
}

extension MessageID {
    fileprivate static var tableBits: Int { 8 }

    /// Ids of one millisecond count up (`ULIDGenerator`): the golden ratio spreads them (Knuth, §6.4, 'Fibonacci hashing').
    fileprivate var spread: UInt64 { ulid.low &* 0x9e37_79b9_7f4a_7c15 }
    fileprivate var table: Int { Int(spread >> (64 - MessageID.tableBits)) }
}

/// Open addressing with linear probing (Knuth, 'The Art of Computer Programming' 3, §6.4). What is removed leaves no mark: those
/// behind it move up (Algorithm R there).
private struct Table: Sendable {
    /// Slots, each plus one; 0 where there is none. A power of two in number.
    private var slots = [UInt32](repeating: 0, count: 8)
    private var count = 0

    func key(of id: MessageID, in messages: borrowing Slab<Message>) -> MessageKey? {
        var place = home(of: id)
        while slots[place] != 0 {
            let key = messages.key(at: slots[place] - 1)
            if messages[key].id == id { return key }
            place = next(place)
        }
        return nil
    }

    mutating func insert(_ key: MessageKey, in messages: borrowing Slab<Message>) {
        if count >= slots.count / 4 * 3 { grow(messages) }
        var place = home(of: messages[key].id)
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
        var hole = home(of: messages[key].id)
        while slots[hole] != key.slot + 1 {
            if slots[hole] == 0 { return }
            hole = next(hole)
        }
        count -= 1
        var place = next(hole)
        while slots[place] != 0 {
            let distance = place &- home(of: messages[messages.key(at: slots[place] - 1)].id)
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

    private func home(of id: MessageID) -> Int {
        Int((id.spread << MessageID.tableBits) >> (64 - slots.count.trailingZeroBitCount))
    }
}
