internal import Primitives

/// The accepts whose journal this node lost before their commit. Their clients wait until a takeover has kept or dropped them.
struct UndecidedAccepts: Sendable {
    struct Accept: Sendable {
        let ticket: Ticket
        let epoch: UInt64
        /// Where its frame ends.
        let end: UInt64
        let since: Instant
        let logEvent: LogEvent.Accepted
        let deadline: Instant
    }

    /// In the order of their frames, which is also the order in which they are decided.
    private var accepts: [JournalID: Deque<Accept>] = [:]

    var isEmpty: Bool { accepts.isEmpty }
    var journals: [JournalID] { accepts.keys.sorted() }

    mutating func add(_ accept: Accept, in journal: JournalID) { accepts[journal, default: Deque()].append(accept) }

    func first(in journal: JournalID) -> Accept? { accepts[journal]?.first }

    mutating func removeFirst(in journal: JournalID) {
        _ = accepts[journal]?.popFirst()
        if accepts[journal]?.isEmpty == true { accepts[journal] = nil }
    }
}
