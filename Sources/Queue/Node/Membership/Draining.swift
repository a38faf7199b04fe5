/// The progress of this node's drain.
struct Draining: Sendable {
    private(set) var haveSessionsEnded = false
    /// Whether the drain's timeout has passed.
    private(set) var isOverdue = false
    /// The value of the cluster record by which an operator asks for a drain.
    private var requestRecord: [UInt8]?
    /// The number of messages handed over since the last tick.
    private var releasedMessageCount = 0

    /// Removing messages from the index takes time, so beyond this budget further journals wait for the next turn.
    var hasSpentHandoverBudget: Bool { releasedMessageCount >= QueueReview.slotsPerTurn }

    /// Returns false if the record has not changed.
    mutating func updateRequestRecord(_ new: [UInt8]?) -> Bool { exchange(&requestRecord, with: new) != new }

    mutating func endSessions() { haveSessionsEnded = true }
    mutating func countReleased(_ messages: Int) { releasedMessageCount += messages }
    mutating func tick() { releasedMessageCount = 0 }

    mutating func timeOut() {
        haveSessionsEnded = true
        isOverdue = true
    }

    mutating func cancel() {
        haveSessionsEnded = false
        isOverdue = false
    }
}
