/// How far a journal's messages are known to have been answered (`protocol.md`, 'Possible duplicates').
struct ClientReplyOffsets: Sendable {
    /// What this node's copy shows, by `attempt` and `answered` frames.
    private var journaledOffset: UInt64 = 0
    /// What this process has seen, as the owner or from the commits of the first owner.
    private var observedOffset: UInt64 = 0
    private var observedAtReview: UInt64 = 0

    var end: UInt64 { max(journaledOffset, observedOffset) }
    var isRecorded: Bool { journaledOffset >= observedOffset }

    mutating func record(upTo offset: UInt64) { journaledOffset = max(journaledOffset, offset) }
    mutating func observe(upTo offset: UInt64) { observedOffset = max(observedOffset, offset) }
    mutating func resetJournaledOffset() { journaledOffset = 0 }

    /// Whether an `answered` frame is due. Waiting for one review lets an attempt make it unnecessary.
    mutating func checkIfFrameIsDue() -> Bool {
        defer { observedAtReview = observedOffset }
        return observedAtReview > journaledOffset
    }
}
