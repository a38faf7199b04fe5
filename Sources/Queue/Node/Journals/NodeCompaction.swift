internal import Cluster
internal import Journal
package import Primitives

/// Settings for when finished messages are dropped from journals (`queue.md`, 'Compaction').
package struct CompactionSettings: Hashable, Sendable {
    /// Any journal gets a checkpoint this long after the first of its messages finished.
    package var age = RecentAccepts.memory
    /// A sealed journal gets a checkpoint once most of its mail has been finished for this long. Most journals retire sooner.
    package var delay = Duration.seconds(5)
    /// How long a due checkpoint waits for a lagging replica. If that replica is still behind after compaction, it receives gaps in
    /// place of the dropped frames, and its message history lacks those frames.
    package var patience = Duration.seconds(30)
    /// A journal with less delivered or bounced mail than this gets no checkpoint before `age`.
    package var minimum = ByteCount.kibibytes(16)
    /// The most messages that a checkpoint can list: what fits into a frame.
    package var capacity = 65_000
}

/// How much of one journal is finished, and how far its copy is compacted.
struct JournalUsage: Sendable {
    /// The estimated size in bytes of a message's frames, not counting its content.
    private static let overhead: UInt64 = 512

    /// Estimated bytes of unfinished messages, and of those that finished since the last checkpoint.
    private(set) var live: UInt64 = 0
    var finished: UInt64 = 0
    /// The number of `body` frames that no accept refers to yet.
    var looseBodies = 0
    /// When a review first found a finished message, and first found the journal mostly finished.
    var finishedSince: Instant?
    var mostlyFinishedSince: Instant?
    /// When a checkpoint became due, and where the journal ended then.
    var due: (since: Instant, end: UInt64)?
    /// Where the journal ended when prompt compaction was requested. A checkpoint after that offset fulfils the request.
    var urgentFrom: UInt64?
    /// The last checkpoint frame in this copy, and whether the copy is compacted up to it.
    private(set) var checkpoint: Range<UInt64>?
    var isCompacted = false
    var nextAttempt = Instant(nanoseconds: .min)
    /// Whether compacting up to the last checkpoint has failed.
    var hasFailed = false
    var hasGaps = false

    /// An estimate of the copy's size; nil unless it is compacted.
    var compactedSize: UInt64? { isCompacted ? live &+ finished : nil }

    var isUrgent: Bool { urgentFrom != nil && finished > 0 }

    mutating func add(size: UInt64) { live &+= size &+ JournalUsage.overhead }

    mutating func finish(size: UInt64) {
        live &-= size &+ JournalUsage.overhead
        finished &+= size &+ JournalUsage.overhead
    }

    /// Resets the counts before the journal's frames are read again.
    mutating func restart() { (finished, looseBodies, checkpoint) = (0, 0, nil) }

    /// Counts the content of a message that was never accepted as finished bytes.
    mutating func discardStream() { finished += UInt64(Node.inlineLimit) }

    /// Counts the content of streams that were open at a takeover as finished bytes, because those streams are never accepted.
    mutating func discardLooseBodies() {
        if looseBodies > 0 { discardStream() }
        looseBodies = 0
    }

    /// - Parameter listsFinished: The checkpoint retains finished messages, so another one must follow.
    mutating func noteCheckpoint(_ frame: Range<UInt64>, listsFinished: Bool) {
        // Messages that finished before `droppedBefore` are dropped: no checkpoint retains those finished before the previous one.
        let droppedBefore = listsFinished ? checkpoint?.lowerBound : frame.lowerBound
        (checkpoint, isCompacted, hasFailed) = (frame, false, false)
        finished = listsFinished ? 1 : 0
        (finishedSince, mostlyFinishedSince, due) = (nil, nil, nil)
        if let urgentFrom, let droppedBefore, droppedBefore >= urgentFrom { self.urgentFrom = nil }
    }
}

/// The compaction that this node's disk is working on, and when the next may start.
struct Compactor: Sendable {
    var running: (journal: JournalID, since: Instant)?
    var pausedUntil = Instant(nanoseconds: .min)
    var nextReview = Instant(nanoseconds: .min)
}

/// The owner of a journal appends checkpoints. Each replica compacts its own copy once a checkpoint is committed.
extension Node {
    private static let compactionReview = Duration.milliseconds(500)
    /// Limits the work of one turn.
    private static let checkpointsPerReview = 32
    /// The retry delay after a failed compaction. A compaction that has been pending this long, as on a full disk, also stops
    /// blocking other compactions.
    private static let compactionRetry = Duration.seconds(20)

    mutating func reviewCompaction(_ now: Now, _ effects: inout [NodeEffect]) {
        guard now.instant >= storage.compactor.nextReview else { return }
        storage.compactor.nextReview = now.instant + Node.compactionReview
        var budget = Node.checkpointsPerReview
        for id in journals.all where isCheckpointDue(id, now) && budget > 0 && mayAppendCheckpoint(to: id) {
            appendCheckpoint(to: id, now, &effects)
            budget -= 1
        }
        compactNext(now, &effects)
    }

    /// Drops every message that is finished now from the journals that this node owns or takes over, without the usual delay.
    mutating func compactPromptly(ownedOnly: Bool, _ now: Now, _ effects: inout [NodeEffect]) {
        for id in journals.all where journals[id]?.usage.finished != 0 || journals.isScanned(id) {
            if ownedOnly, journals[id]?.isOwned != true { continue }
            let end = cluster.journals[id]?.copy.end ?? 0
            journals[id]?.usage.urgentFrom = end
        }
        storage.compactor.nextReview = now.instant
        reviewCompaction(now, &effects)
    }

    /// Whether a journal on this disk may still hold a message that was finished at the last `.compactJournals`.
    package var isCompactionPending: Bool {
        journals.values.contains { $0.usage.isUrgent || ($0.usage.checkpoint != nil && !$0.usage.isCompacted) }
    }

    // MARK: Checkpoints

    /// Whether the journal needs a checkpoint. Replicas keep these timers too, so that a takeover does not delay the checkpoint.
    private mutating func isCheckpointDue(_ id: JournalID, _ now: Now) -> Bool {
        guard var usage = journals.usage(of: id), usage.finished > 0 else { return false }
        let settings = configuration.compaction
        let isMostlyFinished =
            usage.finished >= max(usage.live, settings.minimum.bytes) && journals[id]?.isSealed == true
        let finishedSince = usage.finishedSince ?? now.instant
        usage.finishedSince = finishedSince
        usage.mostlyFinishedSince = isMostlyFinished ? usage.mostlyFinishedSince ?? now.instant : nil
        let isDue =
            now.instant - finishedSince >= settings.age
            || usage.mostlyFinishedSince.map { now.instant - $0 >= settings.delay } ?? false
        usage.due = isDue ? usage.due ?? (now.instant, cluster.journals[id]?.copy.end ?? 0) : nil
        journals[id]?.usage = usage
        if usage.isUrgent || (isMostlyFinished && storage.disk.isLow) { return true }
        // On a nearly full disk, retry with a new checkpoint: it retains fewer messages, so its smaller compacted copy may fit.
        if usage.hasFailed, !usage.isCompacted, storage.disk.isLow, now.instant >= usage.nextAttempt { return true }
        guard let due = usage.due, let owner = cluster.journals[id]?.owner else { return false }
        return now.instant - due.since >= settings.patience
            || owner.replicas.allSatisfy { owner.acknowledged(by: $0) >= due.end }
    }

    private func mayAppendCheckpoint(to id: JournalID) -> Bool {
        guard mayWrite(2) || has(.checkpointUnfinalized), state == .serving, isActive(id), let held = journals[id]
        else { return false }
        // The index must be complete, and no message may be half written: the checkpoint could not list it.
        guard held.isOwned, held.scan == nil, held.openStreams == 0 || has(.checkpointInStream) else { return false }
        // Keep salvaged messages' new frames until the damaged journal is set aside: after a restart they override the old ones.
        return storage.damage.journals.isEmpty && held.retained <= configuration.compaction.capacity
    }

    private mutating func appendCheckpoint(to id: JournalID, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let usage = journals.usage(of: id), let uncollected = uncollectedMessages(in: id) else { return }
        var retained = Set(indexed(in: id).map { queue[$0].id })
        let unfinished = retained.count
        retained.formUnion(uncollected.map(\.id))
        if !usage.isUrgent, journals[id]?.isSealed == false {
            // Retain recent accepts, from which a restarted node recognises resubmissions. Never list a message that an earlier
            // checkpoint dropped: a replica with its accept, but a gap in place of its outcome, would take it for unfinished.
            let recent = inbound.repeats.accepts.remembered(
                in: id, after: usage.checkpoint?.upperBound ?? 0, at: now.instant)
            retained.formUnion(recent.prefix(configuration.compaction.capacity - retained.count))
        }
        // Compaction drops the attempts that implied it.
        appendAnswered(upTo: journals.withAnswered(in: id) { $0.end }, to: id, now, &effects)
        repeatCursor(of: id, now, &effects)
        let start = journals.end(of: id)
        let end = append(.checkpoint(retained: retained.sorted()), to: id, then: .nothing, now, &effects)
        journals[id]?.usage.noteCheckpoint(start..<end, listsFinished: retained.count > unfinished)
        journals[id]?.usage.finished += uncollected.reduce(0) { $0 + $1.size }
    }

    /// Applies a checkpoint. If the copy has gaps, which may hide outcomes, removes the messages that the checkpoint does not list.
    mutating func fold(checkpoint frame: ScannedFrame, retained: [MessageID], of id: JournalID) {
        if journals[id]?.usage.hasGaps == true, !has(.checkpointIgnored) {
            let retained = Set(retained)
            for key in indexed(in: id) where !retained.contains(queue[key].id) { forget(key) }
        }
        let listsFinished = retained.count > journals[id]?.retained ?? 0
        journals[id]?.usage.noteCheckpoint(frame.offset..<frame.end, listsFinished: listsFinished)
    }

    // MARK: Compacting copies

    private mutating func compactNext(_ now: Now, _ effects: inout [NodeEffect]) {
        if let running = storage.compactor.running, now.instant - running.since < Node.compactionRetry { return }
        guard now.instant >= storage.compactor.pausedUntil else { return }
        for id in journals.all {
            guard let usage = journals.usage(of: id), let checkpoint = usage.checkpoint, !usage.isCompacted,
                now.instant >= usage.nextAttempt, let replica = cluster.journals[id], replica.copy.retiredEnd == nil,
                replica.copy.end >= checkpoint.upperBound,
                replica.committed >= checkpoint.upperBound || has(.compactUncommitted)
            else { continue }
            storage.compactor.running = (id, now.instant)
            journals[id]?.usage.nextAttempt = now.instant + Node.compactionRetry * 2
            return effects.append(.cluster(.disk(.compact(id, checkpoint: checkpoint, end: replica.copy.end))))
        }
    }

    mutating func compacted(
        _ id: JournalID, upTo end: UInt64, failure: String?, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        if let failure {
            journals[id]?.usage.hasFailed = true
            effects.append(.note(.compactionFailed(id, reason: failure)))
        } else {
            journals[id]?.usage.nextAttempt = now.instant
            if journals[id]?.usage.checkpoint?.upperBound == end { journals[id]?.usage.isCompacted = true }
        }
        guard let running = storage.compactor.running, running.journal == id else { return }
        storage.compactor.running = nil
        // Pause after a long compaction to leave half of the disk's time free, unless space is short. Brief ones run back to back.
        let took = now.instant - running.since
        if took > Node.compactionReview / 4, !storage.disk.isLow {
            storage.compactor.pausedUntil = now.instant + min(took, .seconds(2))
        }
        compactNext(now, &effects)
    }
}
