internal import Cluster
internal import Journal
internal import Primitives

struct Draining: Sendable {
    var haveSessionsEnded = false
    /// Whether the drain's timeout has passed.
    var isOverdue = false
    /// The value of the cluster record by which an operator asks for a drain.
    var record: [UInt8]?
    /// The number of messages handed over since the last tick.
    var released = 0

    /// Removing messages from the index takes time, so beyond this budget further journals wait for the next turn.
    var isPaused: Bool { released >= QueueReview.perTurn }
}
