/// Records which epoch wrote each byte range of a copy, which is all that log matching needs.
///
/// An epoch has one owner, and an owner writes each offset once. Two copies with the same epoch at an offset are
/// therefore identical up to and including that frame (Raft's log matching property). Comparing these runs replaces
/// comparing frames, and a run costs 16 bytes however many frames it has.
package struct EpochRuns: Hashable, Sendable {
    private struct Run: Hashable, Sendable {
        var end: UInt64
        var epoch: UInt64
    }

    private var runs: [Run] = []

    package var end: UInt64 { runs.last?.end ?? 0 }
    /// The epoch of the last frame; 0 if the copy is empty.
    package var lastEpoch: UInt64 { runs.last?.epoch ?? 0 }

    /// The epoch of the frame that contains the byte before `offset`; 0 at offset 0, and nil beyond the end.
    package func epoch(endingAt offset: UInt64) -> UInt64? {
        if offset == 0 { return 0 }
        guard offset <= end else { return nil }
        return runs[index(endingAt: offset)].epoch
    }

    /// The start of the run that contains the byte before `offset`. After a mismatch at `offset`, log matching retries from this
    /// position.
    package func runStart(endingAt offset: UInt64) -> UInt64 {
        guard offset > 0, !runs.isEmpty else { return 0 }
        guard offset <= end else { return end }
        let index = index(endingAt: offset)
        return index == 0 ? 0 : runs[index - 1].end
    }

    /// The end of the run of `epoch` that contains the byte at `offset`; `offset` itself if that byte is not of this
    /// epoch.
    func end(of epoch: UInt64, from offset: UInt64) -> UInt64 {
        self.epoch(endingAt: offset + 1) == epoch ? runs[index(endingAt: offset + 1)].end : offset
    }

    /// The offset to try after a `Mismatch`. It is a frame boundary in this copy, and possibly in the peer's.
    func retryOffset(for mismatch: Mismatch) -> UInt64 {
        let hint = min(mismatch.retryOffset, end)
        return hint == mismatch.retryOffset && epoch(endingAt: hint) == mismatch.epochAtRetryOffset
            ? hint : runStart(endingAt: hint)
    }

    package mutating func append(count: UInt64, epoch: UInt64) {
        precondition(epoch >= lastEpoch, "an epoch never follows a higher one")
        let newEnd = end + count
        if let last = runs.indices.last, runs[last].epoch == epoch {
            runs[last].end = newEnd
        } else {
            runs.append(Run(end: newEnd, epoch: epoch))
        }
    }

    package mutating func truncate(to offset: UInt64) {
        guard offset < end else { return }
        while let last = runs.indices.last {
            let start = last == 0 ? 0 : runs[last - 1].end
            if start < offset {
                runs[last].end = offset
                return
            }
            runs.removeLast()
        }
    }

    private func index(endingAt offset: UInt64) -> Int {
        // Search backwards, because most lookups are for the last runs.
        var index = runs.count - 1
        while index > 0, runs[index - 1].end >= offset { index -= 1 }
        return index
    }
}
