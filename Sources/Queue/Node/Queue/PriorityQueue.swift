/// One fair queue per priority. Higher priorities are served first (RFC 6710 §5.1).
///
/// Every tenth turn goes to a lower priority, so that a flood of urgent mail cannot starve the rest. Nearly all mail
/// has priority 0 and uses only `normal`.
struct PriorityQueue<Element: Sendable>: Sendable {
    struct Handle: Hashable, Sendable {
        fileprivate var priority: Int8
        fileprivate var queueHandle: FairQueue<Element>.Handle
    }

    private var normal = FairQueue<Element>()
    /// The non-empty queues of all priorities except 0, highest first.
    private var others: [(priority: Int8, queue: FairQueue<Element>)] = []
    private var dequeueCount: UInt = 0
    /// The highest handle number of the removed queues, from which new queues continue.
    private var lastNumber: UInt32 = 0

    var isEmpty: Bool { normal.isEmpty && others.isEmpty }
    var count: Int { others.reduce(normal.count) { $0 + $1.queue.count } }
    /// The highest priority with a waiting element; 0 if the queue is empty.
    var highestPriority: Int8 {
        guard let first = others.first else { return 0 }
        return first.priority > 0 || normal.isEmpty ? first.priority : 0
    }

    mutating func append(_ element: Element, for key: FairKey, priority: Int8) -> Handle {
        Handle(priority: priority, queueHandle: with(priority) { $0.append(element, for: key) })
    }

    mutating func prepend(_ element: Element, priority: Int8) -> Handle {
        Handle(priority: priority, queueHandle: with(priority) { $0.prepend(element) })
    }

    /// The element that `popFirst` would return.
    var first: Element? {
        let priority = others.isEmpty ? 0 : priority(at: dequeueCount &+ 1)
        return priority == 0 ? normal.first : others.first { $0.priority == priority }?.queue.first
    }

    mutating func popFirst() -> Element? {
        if others.isEmpty { return normal.popFirst() }
        dequeueCount &+= 1
        return with(priority(at: dequeueCount)) { $0.popFirst() }
    }

    private func priority(at turn: UInt) -> Int8 {
        var priorities = others.map(\.priority)
        if !normal.isEmpty { priorities.insert(0, at: priorities.firstIndex { $0 < 0 } ?? priorities.count) }
        let isLowerPriorityTurn = turn % 10 == 0 && priorities.count > 1
        return isLowerPriorityTurn ? priorities[1 + Int(turn / 10 % UInt(priorities.count - 1))] : priorities[0]
    }

    @discardableResult
    mutating func remove(_ handle: Handle) -> Element? { with(handle.priority) { $0.remove(handle.queueHandle) } }

    /// Removes and returns the matching elements, in no particular order.
    mutating func removeAll(where isMeant: (Element) -> Bool) -> [Element] {
        var removed = normal.removeAll(where: isMeant)
        for priority in others.map(\.priority) { removed += with(priority) { $0.removeAll(where: isMeant) } }
        return removed
    }

    mutating func drain() -> [Element] {
        let urgent = others.prefix { $0.priority > 0 }.count
        var all: [Element] = []
        for index in 0..<urgent { all += others[index].queue.drain() }
        all += normal.drain()
        for index in urgent..<others.count { all += others[index].queue.drain() }
        for other in others { lastNumber = max(lastNumber, other.queue.lastNumber) }
        others = []
        return all
    }

    /// Changes the queue of one priority, creating it if needed and removing it if it becomes empty.
    private mutating func with<Result>(_ priority: Int8, _ change: (inout FairQueue<Element>) -> Result) -> Result {
        if priority == 0 { return change(&normal) }
        let index = others.firstIndex { $0.priority <= priority } ?? others.count
        if index == others.count || others[index].priority != priority {
            others.insert((priority, FairQueue(after: lastNumber)), at: index)
        }
        let result = change(&others[index].queue)
        if others[index].queue.isEmpty {
            lastNumber = max(lastNumber, others[index].queue.lastNumber)
            others.remove(at: index)
        }
        return result
    }
}
