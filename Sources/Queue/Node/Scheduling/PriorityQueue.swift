/// One fair queue per priority. Higher priorities are served first (RFC 6710 §5.1).
///
/// Every tenth turn goes to a lower priority, so that a flood of urgent mail cannot starve the rest. Nearly all mail
/// has priority 0 and uses only `defaultPriorityQueue`.
struct PriorityQueue<Element: Sendable>: Sendable {
    struct Handle: Hashable, Sendable {
        fileprivate var priority: Int8
        fileprivate var queueHandle: FairQueue<Element>.Handle
    }

    private var defaultPriorityQueue = FairQueue<Element>()
    /// The non-empty queues of all priorities except 0, highest first.
    private var nonDefaultQueues: [(priority: Int8, queue: FairQueue<Element>)] = []
    private var nonDefaultCount = 0
    private var dequeueCount: UInt = 0
    /// The highest handle number of the removed queues, from which new queues continue.
    private var lastHandleSerialNumber: UInt32 = 0

    var isEmpty: Bool { defaultPriorityQueue.isEmpty && nonDefaultQueues.isEmpty }
    var count: Int { defaultPriorityQueue.count + nonDefaultCount }
    /// The highest priority with a waiting element; 0 if the queue is empty.
    var highestPriority: Int8 {
        guard let first = nonDefaultQueues.first else { return 0 }
        return first.priority > 0 || defaultPriorityQueue.isEmpty ? first.priority : 0
    }

    mutating func append(_ element: Element, for key: FairKey, priority: Int8) -> Handle {
        Handle(priority: priority, queueHandle: with(priority) { $0.append(element, for: key) })
    }

    mutating func prepend(_ element: Element, priority: Int8) -> Handle {
        Handle(priority: priority, queueHandle: with(priority) { $0.prepend(element) })
    }

    /// Nil if the element has left the queue.
    subscript(handle: Handle) -> Element? {
        handle.priority == 0
            ? defaultPriorityQueue[handle.queueHandle]
            : nonDefaultQueues.first { $0.priority == handle.priority }?.queue[handle.queueHandle]
    }

    /// The element that `popFirst` would return.
    var first: Element? {
        let priority = nonDefaultQueues.isEmpty ? 0 : priority(at: dequeueCount &+ 1)
        return priority == 0
            ? defaultPriorityQueue.first : nonDefaultQueues.first { $0.priority == priority }?.queue.first
    }

    mutating func popFirst() -> Element? {
        if nonDefaultQueues.isEmpty { return defaultPriorityQueue.popFirst() }
        dequeueCount &+= 1
        return with(priority(at: dequeueCount)) { $0.popFirst() }
    }

    private func priority(at turn: UInt) -> Int8 {
        var priorities = nonDefaultQueues.map(\.priority)
        if !defaultPriorityQueue.isEmpty {
            priorities.insert(0, at: priorities.firstIndex { $0 < 0 } ?? priorities.count)
        }
        let isLowerPriorityTurn = turn % 10 == 0 && priorities.count > 1
        return isLowerPriorityTurn ? priorities[1 + Int(turn / 10 % UInt(priorities.count - 1))] : priorities[0]
    }

    @discardableResult
    mutating func remove(_ handle: Handle) -> Element? { with(handle.priority) { $0.remove(handle.queueHandle) } }

    func count(where isMeant: (Element) -> Bool) -> Int {
        nonDefaultQueues.reduce(defaultPriorityQueue.count(where: isMeant)) { $0 + $1.queue.count(where: isMeant) }
    }

    /// Removes and returns the matching elements, in no particular order.
    mutating func removeAll(where isMeant: (Element) -> Bool) -> [Element] {
        var removed = defaultPriorityQueue.removeAll(where: isMeant)
        for priority in nonDefaultQueues.map(\.priority) { removed += with(priority) { $0.removeAll(where: isMeant) } }
        return removed
    }

    mutating func drain() -> [Element] {
        let urgent = nonDefaultQueues.prefix { $0.priority > 0 }.count
        var all: [Element] = []
        for index in 0..<urgent { all += nonDefaultQueues[index].queue.drain() }
        all += defaultPriorityQueue.drain()
        for index in urgent..<nonDefaultQueues.count { all += nonDefaultQueues[index].queue.drain() }
        for other in nonDefaultQueues {
            lastHandleSerialNumber = max(lastHandleSerialNumber, other.queue.lastSerialNumber)
        }
        nonDefaultQueues = []
        nonDefaultCount = 0
        return all
    }

    /// Changes the queue of one priority, creating it if needed and removing it if it becomes empty.
    private mutating func with<Result>(_ priority: Int8, _ change: (inout FairQueue<Element>) -> Result) -> Result {
        if priority == 0 { return change(&defaultPriorityQueue) }
        let index = nonDefaultQueues.firstIndex { $0.priority <= priority } ?? nonDefaultQueues.count
        if index == nonDefaultQueues.count || nonDefaultQueues[index].priority != priority {
            nonDefaultQueues.insert((priority, FairQueue(after: lastHandleSerialNumber)), at: index)
        }
        let before = nonDefaultQueues[index].queue.count
        let result = change(&nonDefaultQueues[index].queue)
        nonDefaultCount += nonDefaultQueues[index].queue.count - before
        if nonDefaultQueues[index].queue.isEmpty {
            lastHandleSerialNumber = max(lastHandleSerialNumber, nonDefaultQueues[index].queue.lastSerialNumber)
            nonDefaultQueues.remove(at: index)
        }
        return result
    }
}
