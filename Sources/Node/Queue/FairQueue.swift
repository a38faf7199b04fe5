/// Whose turns an element takes. Each part is a hash of a name.
struct FairKey: Hashable, Sendable {
    var user: UInt64
    var destination: UInt64
    var author: UInt32 = 0
}

/// A hierarchical round-robin queue: users take turns, within a user its authors do, and within an author its destinations.
///
/// The groups form a tree. The children of a group are linked in a ring, and each leaf has a list of elements, oldest first. A
/// new group joins at the end of its round and an empty one is removed, so memory is proportional to what waits. Every
/// operation takes constant time, including removal from the middle.
struct FairQueue<Element: Sendable>: Sendable {
    /// Names one element while it is in the queue, and none after it.
    struct Handle: Hashable, Sendable {
        fileprivate var slot: Int32
        fileprivate var number: UInt32
    }

    /// An element in its list; a free slot has none, and `next` names the next free one.
    private struct Entry: Sendable {
        var element: Element?
        var number: UInt32
        var leaf: Int32
        var next: Int32
        var previous: Int32
    }

    private enum Level: UInt8, Sendable { case user, author, destination }

    /// Identifies a group. The parts of the key below its level are 0.
    private struct Path: Hashable, Sendable {
        var key = FairKey(user: 0, destination: 0)
        var level = Level.user

        var parent: Path? {
            switch level {
            case .user: nil
            case .author: Path(key: FairKey(user: key.user, destination: 0), level: .user)
            case .destination: Path(key: FairKey(user: key.user, destination: 0, author: key.author), level: .author)
            }
        }
    }

    private struct Group: Sendable {
        var path = Path()
        var parent = noSlot
        /// In a leaf, the first entry; otherwise the child whose turn it is.
        var first = noSlot
        /// In a leaf, the last entry.
        var last = noSlot
        /// In the parent's ring. In a free slot, `next` names the next free one.
        var next = noSlot
        var previous = noSlot
    }

    private var entries: [Entry] = []
    private var freeEntry = noSlot
    /// Begins with `front` and `root`.
    private var groups = [Group(), Group()]
    private var freeGroup = noSlot
    private var groupOf: [Path: Int32] = [:]
    /// An element that has the queue for itself stands in no ring: nearly every message finds the queue empty.
    private var lone: Int32 = -1
    private var loneKey = FairKey(user: 0, destination: 0)
    /// No handle that was given out has a higher one.
    private(set) var lastNumber: UInt32
    private(set) var count = 0

    /// - Parameter lastNumber: Of the queue in whose place this one comes, so that no handle of that one names what is in this.
    init(after lastNumber: UInt32 = 0) { self.lastNumber = lastNumber }

    var isEmpty: Bool { count == 0 }
    /// Users, authors and destinations with waiting elements; a lone element has none.
    var groupCount: Int { groupOf.count }

    // MARK: In and out

    @discardableResult
    mutating func append(_ element: Element, for key: FairKey) -> Handle {
        let entry = insert(element)
        if groups[root].first == noSlot, lone == noSlot {
            lone = entry
            loneKey = key
        } else {
            if lone != noSlot {
                link(lone, at: group(Path(key: loneKey, level: .destination)))
                lone = noSlot
            }
            link(entry, at: group(Path(key: key, level: .destination)))
        }
        return Handle(slot: entry, number: entries[Int(entry)].number)
    }

    /// Puts it before all others, those that were put there earlier too.
    @discardableResult
    mutating func prepend(_ element: Element) -> Handle {
        let entry = insert(element)
        entries[Int(entry)].leaf = Int32(front)
        let second = groups[front].first
        entries[Int(entry)].next = second
        if second == noSlot { groups[front].last = entry } else { entries[Int(second)].previous = entry }
        groups[front].first = entry
        return Handle(slot: entry, number: entries[Int(entry)].number)
    }

    /// The one whose turn it is.
    mutating func popFirst() -> Element? {
        if groups[front].first != noSlot { return removeEntry(groups[front].first) }
        if lone != noSlot { return removeEntry(lone) }
        guard groups[root].first != noSlot else { return nil }
        var group = root
        repeat {
            let child = Int(groups[group].first)
            groups[group].first = groups[child].next
            group = child
        } while groups[group].path.level != .destination
        return removeEntry(groups[group].first)
    }

    func contains(_ handle: Handle) -> Bool {
        guard handle.slot >= 0, Int(handle.slot) < entries.count else { return false }
        return entries[Int(handle.slot)].number == handle.number && entries[Int(handle.slot)].element != nil
    }

    /// Takes it out, wherever it stands; nil when it is gone already.
    @discardableResult
    mutating func remove(_ handle: Handle) -> Element? { contains(handle) ? removeEntry(handle.slot) : nil }

    /// Takes out those that this is true of, in no order.
    mutating func removeAll(where isMeant: (Element) -> Bool) -> [Element] {
        var removed: [Element] = []
        for slot in entries.indices {
            guard let element = entries[slot].element, isMeant(element), let taken = removeEntry(Int32(slot)) else {
                continue
            }
            removed.append(taken)
            // The last one gives the memory back.
            if entries.isEmpty { break }
        }
        return removed
    }

    /// Empties it, and returns what it held in order of the turns.
    mutating func drain() -> [Element] {
        var all: [Element] = []
        all.reserveCapacity(count)
        while let element = popFirst() { all.append(element) }
        return all
    }

    // MARK: Entries

    private mutating func insert(_ element: Element) -> Int32 {
        count += 1
        lastNumber &+= 1
        let entry = Entry(element: element, number: lastNumber, leaf: -1, next: -1, previous: -1)
        let slot = freeEntry
        guard slot != noSlot else {
            entries.append(entry)
            return Int32(entries.count - 1)
        }
        freeEntry = entries[Int(slot)].next
        entries[Int(slot)] = entry
        return slot
    }

    private mutating func removeEntry(_ entry: Int32) -> Element? {
        if entry == lone { lone = noSlot } else { unlink(entry) }
        let element = entries[Int(entry)].element.take()
        entries[Int(entry)].next = freeEntry
        freeEntry = entry
        count -= 1
        if count == 0, entries.count > 1024 { giveBackMemory() }
        return element
    }

    /// A backlog that is gone leaves nothing behind. Numbers go on, so that no handle of before names what comes.
    private mutating func giveBackMemory() {
        self = FairQueue(after: lastNumber)
    }

    private mutating func link(_ entry: Int32, at leaf: Int32) {
        let last = groups[Int(leaf)].last
        entries[Int(entry)].leaf = leaf
        entries[Int(entry)].previous = last
        if last == noSlot { groups[Int(leaf)].first = entry } else { entries[Int(last)].next = entry }
        groups[Int(leaf)].last = entry
    }

    private mutating func unlink(_ entry: Int32) {
        let (leaf, next, previous) = (
            entries[Int(entry)].leaf, entries[Int(entry)].next, entries[Int(entry)].previous
        )
        if previous == noSlot { groups[Int(leaf)].first = next } else { entries[Int(previous)].next = next }
        if next == noSlot { groups[Int(leaf)].last = previous } else { entries[Int(next)].previous = previous }
        if leaf != front, groups[Int(leaf)].first == noSlot { removeGroup(leaf) }
    }

    // MARK: Rings

    /// Finds a group, or adds it at the end of its parent's round.
    private mutating func group(_ path: Path) -> Int32 {
        if let known = groupOf[path] { return known }
        let parent = path.parent.map { group($0) } ?? Int32(root)
        var new = Group(path: path, parent: parent)
        let slot = freeGroup == noSlot ? Int32(groups.count) : freeGroup
        if freeGroup == noSlot { groups.append(new) } else { freeGroup = groups[Int(slot)].next }
        let current = groups[Int(parent)].first
        if current == noSlot {
            (new.next, new.previous) = (slot, slot)
            groups[Int(parent)].first = slot
        } else {
            let last = groups[Int(current)].previous
            (new.next, new.previous) = (current, last)
            groups[Int(last)].next = slot
            groups[Int(current)].previous = slot
        }
        groups[Int(slot)] = new
        groupOf[path] = slot
        return slot
    }

    /// Removes an empty group, and its parent if that has no other child.
    private mutating func removeGroup(_ slot: Int32) {
        let removed = groups[Int(slot)]
        let parent = Int(removed.parent)
        groupOf[removed.path] = nil
        groups[Int(removed.previous)].next = removed.next
        groups[Int(removed.next)].previous = removed.previous
        if groups[parent].first == slot { groups[parent].first = removed.next == slot ? noSlot : removed.next }
        groups[Int(slot)].next = freeGroup
        freeGroup = slot
        if parent != root, groups[parent].first == noSlot { removeGroup(removed.parent) }
    }
}

/// The leaf of the elements that precede all turns. It has no parent.
private let front = 0
/// The parent of all users.
private let root = 1
/// In place of a slot.
private let noSlot: Int32 = -1

/// What stands for a name in a `FairKey`: 64 bits of it, without regard to case (FNV-1a, then mixed). Two names with the same
/// one share their turns, which harms neither much.
func nameKey(_ bytes: some Sequence<UInt8>, kind: UInt8 = 0) -> UInt64 {
    var hash: UInt64 = 14_695_981_039_346_656_037 ^ UInt64(kind)
    for byte in bytes {
        let lower = byte >= 0x41 && byte <= 0x5a ? byte | 0x20 : byte
        hash = (hash ^ UInt64(lower)) &* 1_099_511_628_211
    }
    hash ^= hash >> 32
    return hash &* 0x9e37_79b9_7f4a_7c15
}
