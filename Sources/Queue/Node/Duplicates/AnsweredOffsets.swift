/// How far a journal's messages are known to have been answered (`protocol.md`, 'Possible duplicates').
struct AnsweredOffsets: Sendable {
    /// What this node's copy shows, by `attempt` and `answered` frames.
    private var recorded: UInt64 = 0
    /// What this process has seen, as the owner or from the commits of the first owner.
    private var observed: UInt64 = 0
    private var observedAtReview: UInt64 = 0

    var end: UInt64 { max(recorded, observed) }
    var isRecorded: Bool { recorded >= observed }

    mutating func record(upTo offset: UInt64) { recorded = max(recorded, offset) }
    mutating func observe(upTo offset: UInt64) { observed = max(observed, offset) }
    mutating func forgetFrames() { recorded = 0 }

    /// Whether an `answered` frame is due. Waiting for one review lets an attempt make it unnecessary.
    mutating func checkIfFrameIsDue() -> Bool {
        defer { observedAtReview = observed }
        return observedAtReview > recorded
    }
}
