internal import Cluster
internal import Primitives

/// How much of one journal is finished, and how far its copy is compacted.
struct JournalUsage: Sendable {
    /// The estimated size in bytes of a message's frames, not counting its content.
    private static let overheadBytesPerMessage: UInt64 = 512

    /// Estimated bytes of unfinished messages, and of those that finished since the last checkpoint.
    private(set) var unfinishedBytes: UInt64 = 0
    private(set) var finishedBytes: UInt64 = 0
    /// The number of `body` frames that no accept refers to yet.
    private var unreferencedBodyCount = 0
    /// When a review first found a finished message, and first found the journal mostly finished.
    private var firstFinishedMessageSeenAt: Instant?
    private var mostlyFinishedSince: Instant?
    /// When a checkpoint became due, and where the journal ended then.
    private var checkpointDue: (since: Instant, end: UInt64)?
    /// Where the journal ended when prompt compaction was requested. A checkpoint after that offset fulfils the request.
    private var urgentCheckpointOffset: UInt64?
    /// The last checkpoint frame in this copy, and whether the copy is compacted up to it.
    private(set) var checkpoint: Range<UInt64>?
    private(set) var isCompacted = false
    private var nextCompactionAttempt = Instant(nanoseconds: .min)
    /// Whether compacting up to the last checkpoint has failed.
    private var hasCompactionFailed = false
    private(set) var hasGaps = false

    /// An estimate of the copy's size; nil unless it is compacted.
    var compactedSize: UInt64? { isCompacted ? unfinishedBytes &+ finishedBytes : nil }

    var needsUrgentCheckpoint: Bool { urgentCheckpointOffset != nil && finishedBytes > 0 }

    mutating func add(size: UInt64) { unfinishedBytes &+= size &+ JournalUsage.overheadBytesPerMessage }

    mutating func finish(size: UInt64) {
        unfinishedBytes &-= size &+ JournalUsage.overheadBytesPerMessage
        finishedBytes &+= size &+ JournalUsage.overheadBytesPerMessage
    }

    /// Resets the counts before the journal's frames are read again.
    mutating func resetForRescan() { (finishedBytes, unreferencedBodyCount, checkpoint) = (0, 0, nil) }

    /// Counts the content of a message that was never accepted as finished bytes.
    mutating func discardStream() { finishedBytes += UInt64(Node.maximumInlineContentBytes) }

    /// Counts the content of streams that were open at a takeover as finished bytes, because those streams are never accepted.
    mutating func discardUnreferencedBodies() {
        if unreferencedBodyCount > 0 { discardStream() }
        unreferencedBodyCount = 0
    }

    /// - Parameter listsFinished: The checkpoint retains finished messages, so another one must follow.
    mutating func recordCheckpoint(_ frame: Range<UInt64>, listsFinished: Bool) {
        // Messages that finished before `droppedBefore` are dropped: no checkpoint retains those finished before the previous one.
        let droppedBefore = listsFinished ? checkpoint?.lowerBound : frame.lowerBound
        (checkpoint, isCompacted, hasCompactionFailed) = (frame, false, false)
        finishedBytes = listsFinished ? 1 : 0
        (firstFinishedMessageSeenAt, mostlyFinishedSince, checkpointDue) = (nil, nil, nil)
        if let urgentCheckpointOffset, let droppedBefore, droppedBefore >= urgentCheckpointOffset {
            self.urgentCheckpointOffset = nil
        }
    }

    /// Advances the timers, and returns whether a checkpoint is due.
    ///
    /// - Parameter owner: Nil on a replica.
    mutating func checkIfCheckpointIsDue(
        _ settings: CompactionSettings, isSealed: Bool, isDiskLow: Bool, end: UInt64, owner: JournalOwner?,
        at now: Instant
    ) -> Bool {
        let isMostlyFinished =
            finishedBytes >= max(unfinishedBytes, settings.minimumFinishedSize.bytes) && isSealed
        let finishedSince = firstFinishedMessageSeenAt ?? now
        self.firstFinishedMessageSeenAt = finishedSince
        mostlyFinishedSince = isMostlyFinished ? mostlyFinishedSince ?? now : nil
        let isDue =
            now - finishedSince >= settings.maximumFinishedAge
            || mostlyFinishedSince.map { now - $0 >= settings.delay } ?? false
        checkpointDue = isDue ? checkpointDue ?? (now, end) : nil
        if needsUrgentCheckpoint || (isMostlyFinished && isDiskLow) { return true }
        // On a nearly full disk, retry with a new checkpoint: it retains fewer messages, so its smaller compacted copy may fit.
        if hasCompactionFailed, !isCompacted, isDiskLow, now >= nextCompactionAttempt { return true }
        guard let checkpointDue, let owner else { return false }
        return now - checkpointDue.since >= settings.laggingReplicaTimeout
            || owner.replicas.allSatisfy { owner.offsetAcknowledged(by: $0) >= checkpointDue.end }
    }

    /// The checkpoint up to which the copy should be compacted now.
    func checkpointToCompact(at now: Instant) -> Range<UInt64>? {
        !isCompacted && now >= nextCompactionAttempt ? checkpoint : nil
    }

    mutating func beginCompaction(at now: Instant) { nextCompactionAttempt = now + Compactor.retryDelay * 2 }

    mutating func endCompaction(upTo end: UInt64, hasFailed: Bool, at now: Instant) {
        if hasFailed {
            self.hasCompactionFailed = true
        } else {
            nextCompactionAttempt = now
            if checkpoint?.upperBound == end { isCompacted = true }
        }
    }

    mutating func requestCheckpoint(after offset: UInt64) { urgentCheckpointOffset = offset }
    mutating func countFinished(bytes: UInt64) { finishedBytes += bytes }
    mutating func adjustUnreferencedBodyCount(_ change: Int) { unreferencedBodyCount += change }
    mutating func recordGap() { hasGaps = true }
}
