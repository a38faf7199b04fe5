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

/// The owner of a journal appends checkpoints. Each replica compacts its own copy once a checkpoint is committed.
extension Node {
    /// Limits the work of one turn.
    private static let checkpointsPerReview = 32

    mutating func reviewCompaction() {
        guard storage.compactor.beginReview(at: now.instant) else { return }
        var budget = Node.checkpointsPerReview
        for id in journals.all where isCheckpointDue(id) && budget > 0 && mayAppendCheckpoint(to: id) {
            appendCheckpoint(to: id)
            budget -= 1
        }
        compactNext()
    }

    /// Drops every message that is finished now from the journals that this node owns or takes over, without the usual delay.
    mutating func compactPromptly(ownedOnly: Bool) {
        for id in journals.all where journals[id]?.usage.finished != 0 || journals.isScanned(id) {
            if ownedOnly, journals[id]?.isOwned != true { continue }
            let end = cluster.journals[id]?.copy.end ?? 0
            journals[id]?.usage.requestCheckpoint(after: end)
        }
        storage.compactor.requestReview(at: now.instant)
        reviewCompaction()
    }

    /// Whether a journal on this disk may still hold a message that was finished at the last `.compactJournals`.
    package var isCompactionPending: Bool {
        journals.values.contains { $0.usage.isUrgent || ($0.usage.checkpoint != nil && !$0.usage.isCompacted) }
    }

    // MARK: Checkpoints

    /// Whether the journal needs a checkpoint. Replicas keep these timers too, so that a takeover does not delay the checkpoint.
    private mutating func isCheckpointDue(_ id: JournalID) -> Bool {
        guard var usage = journals.usage(of: id), usage.finished > 0 else { return false }
        defer { journals[id]?.usage = usage }
        let replica = cluster.journals[id]
        return usage.review(
            configuration.compaction, isSealed: journals[id]?.isSealed == true, isDiskLow: storage.disk.isLow,
            end: replica?.copy.end ?? 0, owner: replica?.owner, at: now.instant)
    }

    private func mayAppendCheckpoint(to id: JournalID) -> Bool {
        guard mayWrite(2) || has(.checkpointUnfinalized), state == .serving, isActive(id), let held = journals[id]
        else { return false }
        // The index must be complete, and no message may be half written: the checkpoint could not list it.
        guard held.isOwned, held.scan == nil, held.openStreams == 0 || has(.checkpointInStream) else { return false }
        // Keep salvaged messages' new frames until the damaged journal is set aside: after a restart they override the old ones.
        return storage.damage.journals.isEmpty && held.retained <= configuration.compaction.capacity
    }

    private mutating func appendCheckpoint(to id: JournalID) {
        guard let usage = journals.usage(of: id), let uncollected = uncollectedMessages(in: id) else { return }
        var retained = Set(indexed(in: id).map { queue[$0].id })
        let unfinished = retained.count
        retained.formUnion(uncollected.map(\.id))
        if !usage.isUrgent, journals[id]?.isSealed == false {
            // Retain recent accepts, from which a restarted node recognises resubmissions. Never list a message that an earlier
            // checkpoint dropped: a replica with its accept, but a gap in place of its outcome, would take it for unfinished.
            let recent = inbound.accepts.remembered(
                in: id, after: usage.checkpoint?.upperBound ?? 0, at: now.instant)
            retained.formUnion(recent.prefix(configuration.compaction.capacity - retained.count))
        }
        // Compaction drops the attempts that implied it.
        appendAnswered(upTo: journals.withAnswered(in: id) { $0.end }, to: id)
        repeatCursor(of: id)
        let start = journals.end(of: id)
        let end = append(.checkpoint(retained: retained.sorted()), to: id, then: .nothing)
        journals[id]?.usage.noteCheckpoint(start..<end, listsFinished: retained.count > unfinished)
        journals[id]?.usage.countFinished(bytes: uncollected.reduce(0) { $0 + $1.size })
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

    private mutating func compactNext() {
        guard storage.compactor.mayBegin(at: now.instant) else { return }
        for id in journals.all {
            guard let checkpoint = journals.usage(of: id)?.checkpointToCompact(at: now.instant),
                let replica = cluster.journals[id], replica.copy.retiredEnd == nil,
                replica.copy.end >= checkpoint.upperBound,
                replica.committed >= checkpoint.upperBound || has(.compactUncommitted)
            else { continue }
            storage.compactor.begin(id, at: now.instant)
            journals[id]?.usage.beginCompaction(at: turn.now.instant)
            return turn.emit(.cluster(.disk(.compact(id, checkpoint: checkpoint, end: replica.copy.end))))
        }
    }

    mutating func compacted(_ id: JournalID, upTo end: UInt64, failure: String?) {
        journals[id]?.usage.endCompaction(upTo: end, hasFailed: failure != nil, at: turn.now.instant)
        if let failure { turn.log(.compactionFailed(id, reason: failure)) }
        if storage.compactor.end(id, isDiskLow: storage.disk.isLow, at: now.instant) { compactNext() }
    }
}
