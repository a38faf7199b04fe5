internal import Journal
internal import Primitives

/// Finds where the trace of a deleted journal has to end.
///
/// A node that was down while a journal was finished deletes its stale copy without updating it. That copy can end with uncommitted
/// messages, which the history would show as waiting forever. Other nodes' complete copies supply the later frames.
struct UnconfirmedAccepts {
    struct Accept {
        let message: MessageID
        /// The frame's offset in the journal.
        let offset: UInt64
        /// The size of the trace before the frame.
        let traceSize: Int
    }

    private var accepts = Deque<Accept>()

    /// The first `accept` frame that no later frame proves to be committed.
    var first: Accept? { accepts.first }

    mutating func add(_ frame: ScannedFrame, traceSize: Int) {
        switch frame.record {
        case .accept(let accept): accepts.append(Accept(message: accept.id, offset: frame.offset, traceSize: traceSize))
        // Delivery begins after the commit, and ids increase within a journal.
        case .attempt(let attempt): confirm(through: attempt.message)
        case .outcome(let outcome): confirm(through: outcome.message)
        case .retire: accepts = Deque()
        default: break
        }
    }

    private mutating func confirm(through message: MessageID) {
        while let first, first.message.ulid <= message.ulid { _ = accepts.popFirst() }
    }
}
