/// Merges the nodes' views into one entry per journal. Uses the owner's view, or the replicas' views if no owner responded.
struct JournalMerge {
    private let reports: [StatusAnswer]
    private let liveNodeNames: Set<String>
    /// The journals that each reporting node says it owns.
    private var ownedJournalsByNode: [String: Set<String>] = [:]

    init(_ reports: [StatusAnswer], liveNodeNames: Set<String>) {
        self.reports = reports
        self.liveNodeNames = liveNodeNames
        for report in reports {
            ownedJournalsByNode[report.from] = Set(report.journals.filter { $0.owner == report.from }.map(\.id))
        }
    }

    var journals: [StatusAnswer.JournalAnswer] {
        var merged: [String: StatusAnswer.JournalAnswer] = [:]
        var disks: [String: String] = [:]
        for report in reports {
            for node in report.nodes where node.name == report.from { disks[node.name] = node.disk }
        }
        for report in reports {
            for journal in report.journals {
                guard let known = merged[journal.id] else {
                    merged[journal.id] = journal
                    continue
                }
                merged[journal.id] = JournalMerge.moreAuthoritative(known, journal)
            }
        }
        return merged.values.map { reconciled($0, disks) }.sorted { $0.id < $1.id }
    }

    /// The view of the owner with the highest epoch is preferred, then a claimant's, then a replica's.
    private static func moreAuthoritative(
        _ a: StatusAnswer.JournalAnswer, _ b: StatusAnswer.JournalAnswer
    ) -> StatusAnswer.JournalAnswer {
        func rank(_ journal: StatusAnswer.JournalAnswer) -> (Int, UInt64) {
            switch journal.state {
            case "open", "sealed": (4, journal.epoch)
            case "taking over": (3, journal.epoch)
            case "claiming": (2, journal.epoch)
            case "blind": (0, journal.epoch)
            // An empty copy does not know the other replicas.
            default: (journal.copies.isEmpty ? 0 : 1, journal.epoch)
            }
        }
        let (best, other) = rank(a) >= rank(b) ? (a, b) : (b, a)
        var result = best
        if result.owner == nil { result.owner = other.owner }
        result.broadcast = best.broadcast ?? other.broadcast
        result.handingOver = best.handingOver ?? other.handingOver
        result.whole = best.whole && other.whole
        // Unless the preferred view is an owner's, use the higher count, because a replica's or a claimant's copy may lag.
        if rank(best).0 == rank(other).0 || rank(best).0 == 2 {
            result.unfinished = max(best.unfinished, other.unfinished)
        }
        return result
    }

    /// Whether the supposed owner has released the journal, which shows in its own report no longer claiming it.
    private func hasReleased(_ owner: String, _ id: String) -> Bool {
        ownedJournalsByNode[owner]?.contains(id) == false
    }

    /// Marks copies as lost or alive by each node's own report, and clears an owner that is dead or has released the journal.
    private func reconciled(
        _ journal: StatusAnswer.JournalAnswer, _ disks: [String: String]
    ) -> StatusAnswer.JournalAnswer {
        var journal = journal
        if let owner = journal.owner, !liveNodeNames.contains(owner) || hasReleased(owner, journal.id) {
            journal.owner = nil
        }
        for index in journal.copies.indices {
            let copy = journal.copies[index]
            if let disk = disks[copy.node], !disk.isEmpty { journal.copies[index].lost = disk != copy.disk }
            journal.copies[index].alive = liveNodeNames.contains(copy.node) && !journal.copies[index].lost
        }
        return journal
    }
}

extension StatusAnswer.JournalAnswer {
    /// Whether mail would be lost with it. A paused or scheduled broadcast has not queued its messages yet.
    package var holdsMail: Bool { unfinished > 0 || broadcast == true }

    /// Whether the journal lacks a majority of its copies, so that no node can own it until lost copies return or are given up.
    package var hasLostMajority: Bool {
        owner == nil && copies.count > 1 && copies.count { $0.alive && !$0.lost } <= copies.count / 2
    }

    /// Whether the disk of one of its copies is permanently lost.
    package var hasLostCopy: Bool { copies.contains { $0.lost } }
}
