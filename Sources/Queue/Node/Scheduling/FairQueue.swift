/// The hashed user and destination by which `FairQueue` schedules an element round-robin.
struct FairKey: Hashable, Sendable {
    var user: UInt64
    var destination: UInt64
    var author: UInt32 = 0
}

/// A hierarchical round-robin queue: it rotates among users, among each user's authors, and among each author's destinations.
///
/// The groups form a tree. The children of a group are linked in a ring, and each leaf has a list of elements, oldest first. A new
/// group joins at the end of its round and an empty one is removed, so memory is proportional to the number of elements. Every
/// operation takes constant time, including removal from the middle.
struct FairQueue<Element: Sendable>: Sendable {
    /// Identifies an element while it is queued. It never refers to a later element in the same slot.
    struct Handle: Hashable, Sendable {
        fileprivate var slot: Int32
        fileprivate var serialNumber: UInt32
    }

    /// A node of a leaf's linked list. In a free slot, `element` is nil and `next` is the next free slot.
    private struct Entry: Sendable {
        var element: Element?
        var serialNumber: UInt32
        var leaf: Int32
        var next: Int32
        var previous: Int32
    }

    private enum Level: UInt8, Sendable { case user, author, destination }

    /// Identifies a group. The parts of the key below its level are 0.
    private struct GroupKey: Hashable, Sendable {
        var key = FairKey(user: 0, destination: 0)
        var level = Level.user

        /// The parts are hashes already, so one word is enough.
        func hash(into hasher: inout Hasher) {
            hasher.combine(key.user &+ 31 &* key.destination &+ UInt64(key.author) << 2 &+ UInt64(level.rawValue))
        }

        var parent: GroupKey? {
            switch level {
            case .user: nil
            case .author: GroupKey(key: FairKey(user: key.user, destination: 0), level: .user)
            case .destination:
                GroupKey(key: FairKey(user: key.user, destination: 0, author: key.author), level: .author)
            }
        }
    }

    private struct Group: Sendable {
        var path = GroupKey()
        var parent = noSlot
        /// In a leaf, the first entry; otherwise the child whose turn it is.
        var first = noSlot
        /// In a leaf, the last entry.
        var last = noSlot
        /// The neighbours in the parent's ring. In a free slot, `next` is the next free slot.
        var next = noSlot
        var previous = noSlot
    }

    private var entries: [Entry] = []
    private var freeEntry = noSlot
    /// The first two groups are `frontGroupIndex` and `rootGroupIndex`.
    private var groups = [Group(), Group()]
    private var freeGroup = noSlot
    private var groupOf: [GroupKey: Int32] = [:]
    /// The slot of the queue's only element, which is in no group. This is a fast path: most messages find the queue empty.
    private var soleElementSlot: Int32 = -1
    private var soleElementKey = FairKey(user: 0, destination: 0)
    /// The number of the latest handle.
    private(set) var lastSerialNumber: UInt32
    private(set) var count = 0

    /// - Parameter lastNumber: The last handle number of the queue being replaced, so that old handles never match new elements.
    init(after lastNumber: UInt32 = 0) { self.lastSerialNumber = lastNumber }

    var isEmpty: Bool { count == 0 }
    /// The number of users, authors and destinations with waiting elements. A lone element has no groups.
    var groupCount: Int { groupOf.count }

    // MARK: Adding and removing

    @discardableResult
    mutating func append(_ element: Element, for key: FairKey) -> Handle {
        let entry = insert(element)
        if groups[rootGroupIndex].first == noSlot, soleElementSlot == noSlot {
            soleElementSlot = entry
            soleElementKey = key
        } else {
            if soleElementSlot != noSlot {
                link(soleElementSlot, at: group(GroupKey(key: soleElementKey, level: .destination)))
                soleElementSlot = noSlot
            }
            link(entry, at: group(GroupKey(key: key, level: .destination)))
        }
        return Handle(slot: entry, serialNumber: entries[Int(entry)].serialNumber)
    }

    /// Adds an element ahead of all others, including those that were prepended earlier.
    @discardableResult
    mutating func prepend(_ element: Element) -> Handle {
        let entry = insert(element)
        entries[Int(entry)].leaf = Int32(frontGroupIndex)
        let second = groups[frontGroupIndex].first
        entries[Int(entry)].next = second
        if second == noSlot { groups[frontGroupIndex].last = entry } else { entries[Int(second)].previous = entry }
        groups[frontGroupIndex].first = entry
        return Handle(slot: entry, serialNumber: entries[Int(entry)].serialNumber)
    }

    /// The element that `popFirst` would return.
    var first: Element? {
        if groups[frontGroupIndex].first != noSlot { return entries[Int(groups[frontGroupIndex].first)].element }
        if soleElementSlot != noSlot { return entries[Int(soleElementSlot)].element }
        guard groups[rootGroupIndex].first != noSlot else { return nil }
        var group = rootGroupIndex
        repeat { group = Int(groups[group].first) } while groups[group].path.level != .destination
        return entries[Int(groups[group].first)].element
    }

    mutating func popFirst() -> Element? {
        if groups[frontGroupIndex].first != noSlot { return removeEntry(groups[frontGroupIndex].first) }
        if soleElementSlot != noSlot { return removeEntry(soleElementSlot) }
        guard groups[rootGroupIndex].first != noSlot else { return nil }
        var group = rootGroupIndex
        repeat {
            let child = Int(groups[group].first)
            groups[group].first = groups[child].next
            group = child
        } while groups[group].path.level != .destination
        return removeEntry(groups[group].first)
    }

    func contains(_ handle: Handle) -> Bool {
        guard handle.slot >= 0, Int(handle.slot) < entries.count else { return false }
        return entries[Int(handle.slot)].serialNumber == handle.serialNumber && entries[Int(handle.slot)].element != nil
    }

    /// Nil if the element has left the queue.
    subscript(handle: Handle) -> Element? { contains(handle) ? entries[Int(handle.slot)].element : nil }

    /// Removes and returns an element from any position; nil if it has already left the queue.
    @discardableResult
    mutating func remove(_ handle: Handle) -> Element? { contains(handle) ? removeEntry(handle.slot) : nil }

    func count(where isMeant: (Element) -> Bool) -> Int { entries.count { $0.element.map(isMeant) == true } }

    /// Removes and returns the matching elements, in no particular order.
    mutating func removeAll(where isMeant: (Element) -> Bool) -> [Element] {
        var removed: [Element] = []
        for slot in entries.indices {
            guard let element = entries[slot].element, isMeant(element), let taken = removeEntry(Int32(slot)) else {
                continue
            }
            removed.append(taken)
            // Removing the last element may have freed the storage.
            if entries.isEmpty { break }
        }
        return removed
    }

    /// Removes and returns all elements, in the order of their turns.
    mutating func drain() -> [Element] {
        var all: [Element] = []
        all.reserveCapacity(count)
        while let element = popFirst() { all.append(element) }
        return all
    }

    // MARK: Entries

    private mutating func insert(_ element: Element) -> Int32 {
        count += 1
        lastSerialNumber &+= 1
        let entry = Entry(element: element, serialNumber: lastSerialNumber, leaf: -1, next: -1, previous: -1)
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
        if entry == soleElementSlot { soleElementSlot = noSlot } else { unlink(entry) }
        let element = entries[Int(entry)].element.take()
        entries[Int(entry)].next = freeEntry
        freeEntry = entry
        count -= 1
        if count == 0, entries.count > 1024 { giveBackMemory() }
        return element
    }

    /// Frees the storage after a backlog. Handle numbers continue, so that old handles never match new elements.
    private mutating func giveBackMemory() {
        self = FairQueue(after: lastSerialNumber)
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
        if leaf != frontGroupIndex, groups[Int(leaf)].first == noSlot { removeGroup(leaf) }
    }

    // MARK: Rings

    /// Finds a group, or adds it at the end of its parent's round.
    private mutating func group(_ path: GroupKey) -> Int32 {
        if let known = groupOf[path] { return known }
        let parent = path.parent.map { group($0) } ?? Int32(rootGroupIndex)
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
        if parent != rootGroupIndex, groups[parent].first == noSlot { removeGroup(removed.parent) }
    }
}

/// The index of the leaf group for prepended elements, which are served before the round robin. It has no parent.
private let frontGroupIndex = 0
/// The index of the group that is the parent of all users.
private let rootGroupIndex = 1
/// The null value of a slot index.
private let noSlot: Int32 = -1

/// A case-insensitive 64-bit hash of a name (FNV-1a, then mixed). In a `FairKey`, a collision only makes two names
/// share turns.
func caseInsensitiveHash(_ bytes: some Sequence<UInt8>, kind: UInt8 = 0) -> UInt64 {
    var hash: UInt64 = 14_695_981_039_346_656_037 ^ UInt64(kind)
    for byte in bytes {
        let lower = byte >= 0x41 && byte <= 0x5a ? byte | 0x20 : byte
        hash = (hash ^ UInt64(lower)) &* 1_099_511_628_211
    }
    hash ^= hash >> 32
    return hash &* 0x9e37_79b9_7f4a_7c15
}
