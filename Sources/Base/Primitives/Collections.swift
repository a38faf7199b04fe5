/// A double-ended queue in a ring buffer, with constant-time operations that move elements instead of copying them.
///
/// Like all generic types in this module, it is public and inlinable, because other modules do not specialize generics
/// with `package` access. Every message passes through a dozen deques, and an unspecialized one is several times
/// slower.
public struct Deque<Element> {
    @usableFromInline var slots: [Element?] = []
    @usableFromInline var head = 0
    @usableFromInline package internal(set) var count = 0

    /// Creates an empty deque.
    @inlinable public init() {}

    /// Whether the deque has no elements.
    @inlinable public var isEmpty: Bool { count == 0 }
    /// The element at the front; nil if the deque is empty.
    @inlinable public var first: Element? { count == 0 ? nil : slots[head] }
    /// The element at the back; nil if the deque is empty.
    @inlinable public var last: Element? { count == 0 ? nil : slots[slot(count - 1)] }

    /// The element at this position, counted from the front.
    @inlinable public subscript(position: Int) -> Element {
        get {
            precondition(position >= 0 && position < count)
            guard let element = slots[slot(position)] else { preconditionFailure("a hole in the ring") }
            return element
        }
        set {
            precondition(position >= 0 && position < count)
            slots[slot(position)] = newValue
        }
    }

    /// Adds an element at the back.
    @inlinable public mutating func append(_ element: consuming Element) {
        if count == slots.count { grow() }
        slots[slot(count)] = element
        count += 1
    }

    /// Adds an element at the front.
    @inlinable public mutating func prepend(_ element: consuming Element) {
        if count == slots.count { grow() }
        head = head == 0 ? slots.count - 1 : head - 1
        slots[head] = element
        count += 1
    }

    /// Removes and returns the front element; nil if the deque is empty.
    @inlinable public mutating func popFirst() -> Element? {
        guard count > 0 else { return nil }
        let element = slots[head].take()
        head = head + 1 == slots.count ? 0 : head + 1
        count -= 1
        return element
    }

    /// Removes all elements and returns them in order.
    @inlinable public mutating func drain() -> [Element] {
        var all: [Element] = []
        all.reserveCapacity(count)
        while let element = popFirst() { all.append(element) }
        return all
    }

    /// Removes the elements that satisfy the predicate, keeping the others in order.
    @inlinable public mutating func removeAll(where isUnwanted: (Element) -> Bool) {
        for element in drain() where !isUnwanted(element) { append(element) }
    }

    @inlinable func slot(_ position: Int) -> Int {
        let raw = head + position
        return raw >= slots.count ? raw - slots.count : raw
    }

    @inlinable mutating func grow() {
        let capacity = max(16, slots.count * 2)
        var larger: [Element?] = []
        larger.reserveCapacity(capacity)
        for position in 0..<count { larger.append(slots[slot(position)].take()) }
        larger.append(contentsOf: repeatElement(nil, count: capacity - count))
        slots = larger
        head = 0
    }
}

extension Deque: Sendable where Element: Sendable {}

/// A binary min-heap.
public struct MinimumHeap<Element: Comparable> {
    @usableFromInline var items: [Element] = []

    /// Creates an empty heap.
    @inlinable public init() {}

    /// The smallest element; nil if the heap is empty.
    @inlinable public var first: Element? { items.first }
    /// The number of elements.
    @inlinable public var count: Int { items.count }

    /// Adds an element, in logarithmic time.
    @inlinable public mutating func insert(_ element: Element) {
        items.append(element)
        var child = items.count - 1
        while child > 0 {
            let parent = (child - 1) / 2
            guard items[child] < items[parent] else { return }
            items.swapAt(child, parent)
            child = parent
        }
    }

    /// Removes and returns the smallest element; nil if the heap is empty.
    @inlinable public mutating func popFirst() -> Element? {
        guard let least = items.first else { return nil }
        let moved = items.removeLast()
        // Shrink the storage after a large backlog has drained.
        if items.capacity > 4096, items.count < items.capacity / 16 { items = items.map { $0 } }
        guard !items.isEmpty else { return least }
        items[0] = moved
        var parent = 0
        while true {
            var child = 2 * parent + 1
            guard child < items.count else { return least }
            if child + 1 < items.count, items[child + 1] < items[child] { child += 1 }
            guard items[child] < items[parent] else { return least }
            items.swapAt(child, parent)
            parent = child
        }
    }

    /// Removes the elements that pass the test. A sorted array is a heap.
    @inlinable public mutating func removeAll(where isRemoved: (Element) -> Bool) {
        items = items.filter { !isRemoved($0) }.sorted()
    }
}

extension MinimumHeap: Sendable where Element: Sendable {}

extension [UInt8] {
    /// Copies raw memory in one operation. `Array(_:)` would copy such a slice byte by byte.
    package init(copying bytes: Slice<UnsafeRawBufferPointer>) {
        self = UnsafeRawBufferPointer(rebasing: bytes).withMemoryRebound(to: UInt8.self) { Array($0) }
    }

    /// Grows the capacity geometrically. Call this before `append(addingCapacity:)`, which grows only by the amount
    /// requested, so that repeated appends would copy the whole array each time.
    @inlinable public mutating func makeRoom(for count: Int) {
        if capacity - self.count < count { reserveCapacity(Swift.max(2 * capacity, self.count + count)) }
    }
}
