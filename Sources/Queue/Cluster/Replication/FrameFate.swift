/// What became of a frame whose owner lost the journal before it saw the commit.
package enum FrameFate: Sendable {
    case committed
    /// No copy that holds the frame can win a claim any more.
    case dropped
    case undecided
}

extension Replica {
    /// A truncation alone decides nothing: a later claimant may still have the frame, and commit it (Raft §5.4.2). Only the
    /// commit of the frame, or of a later epoch's frame in its place, does.
    package func fate(ofFrameEndingAt end: UInt64, epoch: UInt64) -> FrameFate {
        guard let committedEpoch = copy.epochRuns.epoch(endingAt: committedOffset),
            committedOffset >= end || committedEpoch > epoch
        else { return .undecided }
        return copy.epochRuns.epoch(endingAt: end) == epoch ? .committed : .dropped
    }
}
