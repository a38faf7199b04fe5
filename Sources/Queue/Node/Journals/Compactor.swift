internal import Cluster
internal import Primitives

/// The compaction that this node's disk is working on, and when the next may start.
struct Compactor: Sendable {
    private static let reviewInterval = Duration.milliseconds(500)
    /// The retry delay after a failed compaction. A compaction that has been pending this long, as on a full disk, also stops
    /// blocking other compactions.
    static let retryDelay = Duration.seconds(20)

    private var running: (journal: JournalID, since: Instant)?
    private var pausedUntil = Instant(nanoseconds: .min)
    private var nextReview = Instant(nanoseconds: .min)

    mutating func requestReview(at now: Instant) { nextReview = now }

    /// Returns false if no review is due.
    mutating func beginReview(at now: Instant) -> Bool {
        guard now >= nextReview else { return false }
        nextReview = now + Self.reviewInterval
        return true
    }

    func mayBegin(at now: Instant) -> Bool {
        if let running, now - running.since < Self.retryDelay { return false }
        return now >= pausedUntil
    }

    mutating func begin(_ id: JournalID, at now: Instant) {
        assert(mayBegin(at: now))
        running = (id, now)
    }

    /// Returns false if the compactor has stopped waiting for this journal.
    mutating func end(_ id: JournalID, isDiskLow: Bool, at now: Instant) -> Bool {
        guard let running, running.journal == id else { return false }
        self.running = nil
        // Pause after a long compaction to leave half of the disk's time free, unless space is short. Brief ones run back to back.
        let took = now - running.since
        if took > Self.reviewInterval / 4, !isDiskLow { pausedUntil = now + min(took, .seconds(2)) }
        return true
    }

    mutating func compactNext(_ journals: inout JournalTable, _ cluster: ClusterNode, _ turn: inout Turn) {
        guard mayBegin(at: turn.now.instant) else { return }
        for id in journals.all {
            guard let checkpoint = journals.usage(of: id)?.checkpointToCompact(at: turn.now.instant),
                let replica = cluster.journals[id], replica.copy.retireFrameEnd == nil,
                replica.copy.end >= checkpoint.upperBound,
                replica.committedOffset >= checkpoint.upperBound || cluster.settings.has(.compactUncommitted)
            else { continue }
            begin(id, at: turn.now.instant)
            journals[id]?.usage.beginCompaction(at: turn.now.instant)
            return turn.emit(.cluster(.disk(.compact(id, checkpoint: checkpoint, end: replica.copy.end))))
        }
    }

    mutating func compacted(
        _ id: JournalID, upTo end: UInt64, failure: String?, _ journals: inout JournalTable, _ cluster: ClusterNode,
        _ diskSpace: DiskSpace, _ turn: inout Turn
    ) {
        journals[id]?.usage.endCompaction(upTo: end, hasFailed: failure != nil, at: turn.now.instant)
        if let failure { turn.log(.compactionFailed(id, reason: failure)) }
        if self.end(id, isDiskLow: diskSpace.isLow, at: turn.now.instant) { compactNext(&journals, cluster, &turn) }
    }
}
