/// Identifies an element of a `Slab`. It never refers to a later element in the same slot.
struct SlabKey: Hashable, Sendable {
    var slot: UInt32
    var generation: UInt32
}

extension SlabKey {
    /// The key packed into one number, for the connection and transaction ids that are passed to `NodeHost`.
    var number: UInt64 { UInt64(generation) << 32 | UInt64(slot) }

    init(number: UInt64) {
        self.init(slot: UInt32(truncatingIfNeeded: number), generation: UInt32(truncatingIfNeeded: number >> 32))
    }
}

/// A pool of elements in reusable slots, which are read and changed in place.
///
/// An array's subscript copies the element, which for a message means retaining some twenty references to read one
/// field. A slab manages its own memory and uses addressors instead. If its elements are copyable, it has value
/// semantics through copy-on-write.
struct Slab<Element: ~Copyable>: ~Copyable {
    private var memory = SlabMemory<Element>()
    private var free: [UInt32] = []

    var count: Int { memory.slotHighWaterMark - free.count }

    @inline(__always)
    func contains(_ key: SlabKey) -> Bool {
        // Occupied slots, and therefore valid keys, have odd generations.
        Int(key.slot) < memory.slotHighWaterMark && memory.generations[Int(key.slot)] == key.generation
            && key.generation & 1 == 1
    }

    /// The number of slots, including empty ones.
    var slotCount: Int { memory.slotHighWaterMark }

    var allocatedSlotCount: Int { memory.allocatedSlotCount }

    func key(at slot: UInt32) -> SlabKey { SlabKey(slot: slot, generation: memory.generations[Int(slot)]) }

    /// Visits every element with its key, in no particular order.
    func forEach(_ body: (SlabKey, borrowing Element) -> Void) { forEach(in: 0..<slotCount, body) }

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
    /// Accesses an element in place. The key must be valid.
    subscript(key: SlabKey) -> Element {
        @inline(__always) unsafeAddress { UnsafePointer(address(key)) }
        @inline(__always) unsafeMutableAddress { address(key) }
    }

    mutating func insert(_ element: consuming Element) -> SlabKey { put(element) }

    /// Removes and returns an element; nil if the key is not valid.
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

// Sendable: the memory is reachable only through slabs, and a slab copies shared memory before changing it.
extension Slab: @unchecked Sendable where Element: Sendable, Element: ~Copyable {}
