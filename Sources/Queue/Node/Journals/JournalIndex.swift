internal import Cluster
internal import Crashes
internal import Journal
internal import Primitives
internal import SMTP

/// The messages of each journal, and their removal from the index.
extension JournalTable {
    func unfinished(in id: JournalID, _ queue: borrowing MessageQueue) -> [MessageKey] {
        indexed(in: id, queue).filter { !queue[$0].isFinishedButKept }
    }

    /// The unfinished and the kept messages.
    func indexed(in id: JournalID, _ queue: borrowing MessageQueue) -> [MessageKey] {
        self[id]?.messages.filter { queue.contains($0) } ?? []
    }

    mutating func forgetMessages(
        of id: JournalID, _ queue: inout MessageQueue, _ waits: inout WaitingMail, _ kept: inout KeptMail, _ now: Now
    ) {
        for key in indexed(in: id, queue) { forget(key, &queue, &waits, &kept, now) }
        self[id]?.forgetMessages()
    }

    mutating func forget(
        _ key: MessageKey, _ queue: inout MessageQueue, _ waits: inout WaitingMail, _ kept: inout KeptMail, _ now: Now
    ) {
        if queue[key].keptRecipientCount > 0 {
            for position in queue[key].recipients.indices { kept.stopKeeping(position, of: key, in: &queue) }
        }
        kept.setFinishedButKept(false, key, &queue, &self)
        waits.unpark(key, in: &queue, now)
        let journal = queue[key].journal
        countFinished(size: queue[key].size, in: journal)
        _ = queue.remove(key)
    }

    mutating func forgetIfFinished(
        _ key: MessageKey, _ queue: inout MessageQueue, _ waits: inout WaitingMail, _ kept: inout KeptMail, _ now: Now
    ) {
        guard queue[key].unfinishedRecipientCount == 0 else { return }
        if queue[key].keptRecipientCount > 0 {
            kept.setFinishedButKept(true, key, &queue, &self)
        } else {
            forget(key, &queue, &waits, &kept, now)
        }
    }

    /// Applies a checkpoint. If the copy has gaps, which may hide outcomes, removes the messages that the checkpoint does not list.
    mutating func fold(
        checkpoint frame: ScannedFrame, retained: [MessageID], of id: JournalID, _ queue: inout MessageQueue,
        _ waits: inout WaitingMail, _ kept: inout KeptMail, _ turn: Turn
    ) {
        if self[id]?.usage.hasGaps == true, !turn.isMutationEnabled(.checkpointIgnored) {
            let retained = Set(retained)
            for key in indexed(in: id, queue) where !retained.contains(queue[key].id) {
                forget(key, &queue, &waits, &kept, turn.now)
            }
        }
        let listsFinished = retained.count > self[id]?.retainedMessageCount ?? 0
        self[id]?.usage.recordCheckpoint(frame.offset..<frame.end, listsFinished: listsFinished)
    }

    mutating func fold(
        _ command: CommandRecord, _ verb: Command.Verb, in id: JournalID, upstream: String = "",
        _ queue: inout MessageQueue, _ waits: inout WaitingMail, _ kept: inout KeptMail, _ now: Now
    ) {
        guard let key = queue.key(of: command.message), queue[key].journal == id else { return }
        if command.restorableUntil != nil { queue.recordCancellation(of: key) }
        queue[key].fold(command, verb, upstream: upstream, now)
        forgetIfFinished(key, &queue, &waits, &kept, now)
    }

    /// The journals whose messages this node lists and counts: those that it owns, and those without a live owner.
    func journalsReportedHere(at now: Now, _ cluster: ClusterNode) -> Set<JournalID> {
        Set(all.filter { isReportedHere($0, at: now, cluster) })
    }

    func isReportedHere(_ id: JournalID, at now: Now, _ cluster: ClusterNode) -> Bool {
        if isOwned(id) { return true }
        guard let replica = cluster.journals[id] else { return true }
        // A copy outside the replica set may be outdated, since its journal may have retired without this disk.
        guard replica.replicas.contains(cluster.settings.me) else { return false }
        guard let owner = replica.promise?.owner, owner != cluster.settings.me else { return true }
        return !cluster.gossip.isAlive(owner, within: cluster.settings.lease, at: now.instant)
    }

    func statuses(at now: Now, _ cluster: ClusterNode, _ pastCommits: ReplicaLagDetector) -> [NodeStatus.JournalStatus]
    {
        let live = Set(cluster.liveNodes(at: now.instant))
        return all.sorted().compactMap { id in
            self[id].map { .init($0, in: cluster, live: live, pastCommits, at: now) }
        }
    }
}
