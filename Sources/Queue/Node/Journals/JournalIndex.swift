internal import Cluster
internal import Journal
internal import Primitives

/// The messages of each journal, and the journals that this node reports on.
extension JournalTable {
    func unfinished(in id: JournalID, _ queue: borrowing MessageQueue) -> [MessageKey] {
        indexed(in: id, queue).filter { !queue[$0].isFinishedButKept }
    }

    /// The unfinished and the kept messages.
    func indexed(in id: JournalID, _ queue: borrowing MessageQueue) -> [MessageKey] {
        self[id]?.messages.filter { queue.contains($0) } ?? []
    }

    /// The journals whose messages this node lists and counts: those that it owns, and those without a live owner.
    func journalsReportedHere(at now: Now, _ cluster: ClusterNode) -> Set<JournalID> {
        Set(all.filter { isReportedHere($0, at: now, cluster) })
    }

    func isReportedHere(_ id: JournalID, at now: Now, _ cluster: ClusterNode) -> Bool {
        if isOwned(id) { return true }
        // The core has no replica of a journal that awaits salvage, or of one that it is burying, whose mail is finished.
        guard let replica = cluster.journals[id] else { return !cluster.isBurying(id) }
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
