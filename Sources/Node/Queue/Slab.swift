/// Names a slot's present tenant in a `Slab`, never a later one.
struct SlabKey: Hashable, Sendable {
    var slot: UInt32
    var generation: UInt32
}

extension SlabKey {
    /// As one number, for those outside.
    var number: UInt64 { UInt64(generation) << 32 | UInt64(slot) }

    init(number: UInt64) {
        self.init(slot: UInt32(truncatingIfNeeded: number), generation: UInt32(truncatingIfNeeded: number >> 32))
    }
}

/// Elements in reused slots; each is read and changed in place.
///
/// An array's subscript copies what it reads, some twenty references of a message for one of its fields. So the elements lie
/// in memory of our own, which addressors give access to. A slab of what can be copied is a value all the same: a change of one
/// whose memory has another owner copies it first.
struct Slab<Element: ~Copyable>: ~Copyable {
    private var memory = SlabMemory<Element>()
    private var free: [UInt32] = []

    var count: Int { memory.used - free.count }

    @inline(__always)
    func contains(_ key: SlabKey) -> Bool {
        // Live slots have odd generations, and so have keys.
        Int(key.slot) < memory.used && memory.generations[Int(key.slot)] == key.generation && key.generation & 1 == 1
    }

    /// How many places there are, empty ones too.
    var places: Int { memory.used }

    /// Slots that take memory.
    var allocatedPlaces: Int { memory.allocated }

    /// Of the present tenant of a slot that has one.
    func key(at slot: UInt32) -> SlabKey { SlabKey(slot: slot, generation: memory.generations[Int(slot)]) }

    /// Every element with its key, in no order.
    func forEach(_ body: (SlabKey, borrowing Element) -> Void) { forEach(in: 0..<places, body) }

    func forEach(in places: Range<Int>, _ body: (SlabKey, borrowing Element) -> Void) {
        for slot in places where memory.generations[slot] & 1 == 1 {
            body(SlabKey(slot: UInt32(slot), generation: memory.generations[slot]), memory.address(slot).pointee)
        }
    }

    @inline(__always)
    func address(_ key: SlabKey) -> UnsafeMutablePointer<Element> {
        precondition(contains(key), "a key outlived its element")
        return memory.address(Int(key.slot))
    }

    private mutating func put(_ element: consuming Element) -> SlabKey {
        let slot = free.popLast().map(Int.init) ?? memory.addSlot()
        memory.occupy(slot).initialize(to: element)
        return SlabKey(slot: UInt32(slot), generation: memory.generations[slot])
    }

    private mutating func extract(_ key: SlabKey) -> Element? {
        guard contains(key) else { return nil }
        free.append(key.slot)
        return memory.vacate(Int(key.slot)).move()
    }
}

extension Slab where Element: ~Copyable {
    /// The element, in place. Its key must be valid.
    subscript(key: SlabKey) -> Element {
        @inline(__always) unsafeAddress { UnsafePointer(address(key)) }
        @inline(__always) unsafeMutableAddress { address(key) }
    }

    mutating func insert(_ element: consuming Element) -> SlabKey { put(element) }

    /// Takes the element out; nil when its key is not valid.
    @discardableResult
    mutating func remove(_ key: SlabKey) -> Element? { extract(key) }
}

extension Slab: Copyable where Element: Copyable {}

extension Slab where Element: Copyable {
    subscript(key: SlabKey) -> Element {
        @inline(__always) unsafeAddress { UnsafePointer(address(key)) }
        @inline(__always) unsafeMutableAddress { mutableAddress(key) }
    }

    private mutating func mutableAddress(_ key: SlabKey) -> UnsafeMutablePointer<Element> {
        makeUnique()
        return address(key)
    }

    mutating func insert(_ element: consuming Element) -> SlabKey {
        makeUnique()
        return put(element)
    }

    @discardableResult
    mutating func remove(_ key: SlabKey) -> Element? {
        makeUnique()
        return extract(key)
    }

    private mutating func makeUnique() {
        if !isKnownUniquelyReferenced(&memory) { memory = SlabMemory(copying: memory) }
    }
}

// Sendable: the memory is reached through its slab alone, and a slab that shares it with another copies it before a change.
extension Slab: @unchecked Sendable where Element: Sendable, Element: ~Copyable {}
