/// A queue in a ring: constant time at both ends, nothing copied on its way through.
///
/// Public and inlinable, as all generics here are: every message goes through a dozen of these, and one that is not
/// specialized for its element costs several times as much. Those with `package` access never are, in another module.
public struct Deque<Element> {
    @usableFromInline var slots: [Element?] = []
    @usableFromInline var head = 0
    @usableFromInline package internal(set) var count = 0

    /// An empty one.
    @inlinable public init() {}

    /// Whether it holds nothing.
    @inlinable public var isEmpty: Bool { count == 0 }
    /// The next that `popFirst` gives; nil when it is empty.
    @inlinable public var first: Element? { count == 0 ? nil : slots[head] }
    /// The newest; nil when it is empty.
    @inlinable public var last: Element? { count == 0 ? nil : slots[slot(count - 1)] }

    /// The element at this place, counted from the first.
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

    /// Puts it behind all others.
    @inlinable public mutating func append(_ element: consuming Element) {
        if count == slots.count { grow() }
        slots[slot(count)] = element
        count += 1
    }

    /// Puts it before all others.
    @inlinable public mutating func prepend(_ element: consuming Element) {
        if count == slots.count { grow() }
        head = head == 0 ? slots.count - 1 : head - 1
        slots[head] = element
        count += 1
    }

    /// Takes the first out; nil when there is none.
    @inlinable public mutating func popFirst() -> Element? {
        guard count > 0 else { return nil }
        let element = slots[head].take()
        head = head + 1 == slots.count ? 0 : head + 1
        count -= 1
        return element
    }

    /// Empties it, and returns what it held in order.
    @inlinable public mutating func drain() -> [Element] {
        var all: [Element] = []
        all.reserveCapacity(count)
        while let element = popFirst() { all.append(element) }
        return all
    }

    /// Takes out those that this is true of; the others keep their order.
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

/// A binary heap: the least element first.
public struct MinimumHeap<Element: Comparable> {
    @usableFromInline var items: [Element] = []

    /// An empty one.
    @inlinable public init() {}

    /// The least; nil when it is empty.
    @inlinable public var first: Element? { items.first }
    /// How many it holds.
    @inlinable public var count: Int { items.count }

    /// Puts it in its place.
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

    /// Takes the least out; nil when there is none.
    @inlinable public mutating func popFirst() -> Element? {
        guard let least = items.first else { return nil }
        let moved = items.removeLast()
        // A backlog that is gone leaves no memory behind.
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
}

extension MinimumHeap: Sendable where Element: Sendable {}

extension [UInt8] {
    /// `Array(_:)` copies a slice of raw memory byte by byte.
    package init(copying bytes: Slice<UnsafeRawBufferPointer>) {
        self = UnsafeRawBufferPointer(rebasing: bytes).withMemoryRebound(to: UInt8.self) { Array($0) }
    }

    /// Before `append(addingCapacity:)`, which makes no more room than it is told: a long row of appends would copy all of it
    /// each time.
    @inlinable public mutating func makeRoom(for count: Int) {
        if capacity - self.count < count { reserveCapacity(Swift.max(2 * capacity, self.count + count)) }
    }
}
