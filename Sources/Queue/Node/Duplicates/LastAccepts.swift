internal import Cluster
internal import Journal
internal import Primitives

/// Exchanges the last accepts of a lost node, so that resubmissions are recognised.
///
/// The lost node's clients resubmit within milliseconds, to whichever node the load balancer chooses. That node may
/// lack the original: a commit needs only a majority, and in a large cluster most nodes have no copy of the journal. So
/// each node that sees the disconnect sends the accepts it knows to all others, and mail that could be a repeat waits
/// for these reports. The journal's next owner then tells the nodes without a copy which messages were accepted.
extension Deduplicator {

    /// Handles a peer's disconnect, after which its unanswered clients will resubmit to other nodes.
    mutating func lostConnection(
        to peer: ReplicaID, _ end: PeerDeathDetector.DisconnectReason, _ journals: JournalTable, _ cluster: ClusterNode,
        _ turn: inout Turn
    ) {
        lostPeerReports.recordLoss(of: peer, isSudden: end == .endOfFile || end == .reset, at: turn.now.instant)
        reportAcceptsOfLost(peer, journals, cluster, &turn)
    }

    /// Reports a lost peer's last accepts to each node once.
    private mutating func reportAcceptsOfLost(
        _ peer: ReplicaID, _ journals: JournalTable, _ cluster: ClusterNode, _ turn: inout Turn
    ) {
        guard !cluster.isConnected(peer) else { return }
        let others = lostPeerReports.takePeerRecipients(ofReportOn: peer, among: acceptReportPeers(cluster))
        send(others, of: lastAccepts(of: peer, journals, turn.now), by: peer, &turn)
    }

    /// Reports the last accepts of a silent peer, whose clients a load balancer may have sent elsewhere.
    mutating func reportAcceptsOfSilent(
        _ peer: ReplicaID, _ journals: JournalTable, _ cluster: ClusterNode, _ turn: inout Turn
    ) {
        send(
            acceptReportPeers(cluster).filter { $0 != peer }, of: lastAccepts(of: peer, journals, turn.now), by: peer,
            &turn)
    }

    /// Reports the last accepts of a journal that this node has lost. The clients may get a 451 and resubmit, although the
    /// journal's next owner may have their messages.
    func reportLastAccepts(in id: JournalID, _ cluster: ClusterNode, _ turn: inout Turn) {
        let last = accepts.deduplicationEntriesWithin(RecentAccepts.maximumReplyDelay, at: turn.now.instant) {
            $0.journal == id
        }
        guard !last.isEmpty else { return }
        send(acceptReportPeers(cluster), of: last, by: cluster.settings.me, &turn)
    }

    /// After a takeover, confirms the journal's recent accepts to the other nodes.
    func confirmAccepts(in id: JournalID, _ cluster: ClusterNode, _ turn: inout Turn) {
        let last = accepts.deduplicationEntriesWithin(RecentAccepts.retention, at: turn.now.instant) {
            $0.journal == id
        }
        let messages = last.suffix(Node.maximumReportedAccepts).map { ConfirmedAccept($0, at: turn.now.instant) }
        send(messages, takenIn: id, to: acceptReportPeers(cluster), cluster, &turn)
    }

    /// Tells a new or returning peer the accepts that it has missed or forgotten, such as those of retired journals.
    func confirmAccepts(to peer: ReplicaID, _ journals: JournalTable, _ cluster: ClusterNode, _ turn: inout Turn) {
        let entries = accepts.deduplicationEntriesWithin(RecentAccepts.retention, at: turn.now.instant) { entry in
            // With lookups, keys go to their homes instead.
            !(idempotencyKeyLookups.isEnabled && entry.fingerprint.kind == .key)
        }
        let settled = entries.filter { isSettled($0, journals, cluster) }.suffix(Node.maximumReportedAccepts)
        for (journal, entries) in Dictionary(grouping: settled, by: \.journal).sorted(by: { $0.key < $1.key }) {
            turn.send(.taken(journal, entries.map { ConfirmedAccept($0, at: turn.now.instant) }), to: peer)
        }
    }

    /// Whether the accept is committed, and was not cancelled as too slow. A replica may not have that `cancel` frame yet, and a
    /// peer that it told would drop the client's retry.
    private func isSettled(_ entry: RecentAccepts.Entry, _ journals: JournalTable, _ cluster: ClusterNode) -> Bool {
        guard !entry.isKnownCommitted, let held = journals[entry.journal], !held.hasRetireFrame else { return true }
        return held.isOwned && (held.epoch == 1 || held.isTakenOver) && isCommitted(entry, journals, cluster)
    }

    /// Sends confirmed accepts to the nodes without a copy of the journal. The others read them from their copies.
    func send(
        _ messages: [ConfirmedAccept], takenIn id: JournalID, to others: [ReplicaID], _ cluster: ClusterNode,
        _ turn: inout Turn
    ) {
        guard !messages.isEmpty, let replicas = cluster.journals[id]?.replicas else { return }
        for other in others where !replicas.contains(other) {
            turn.send(.taken(id, messages), to: other)
        }
    }

    func send(_ others: [ReplicaID], of entries: [RecentAccepts.Entry], by accepter: ReplicaID, _ turn: inout Turn) {
        let fingerprints = entries.suffix(Node.maximumReportedAccepts).map(\.fingerprint)
        for other in others { turn.send(.possibleAccepts(fingerprints, by: accepter), to: other) }
    }

    mutating func acceptsReported(
        _ fingerprints: [MessageFingerprint], by accepter: ReplicaID, from peer: ReplicaID, _ journals: JournalTable,
        _ cluster: ClusterNode, _ turn: inout Turn
    ) {
        // Keep the fingerprints for two leases: by then another node has taken over the accepter's journals.
        accepts.recordPeerReport(
            of: fingerprints, at: turn.now.instant, until: turn.now.instant + cluster.settings.lease * 2)
        lostPeerReports.recordReport(on: accepter, from: peer, at: turn.now.instant)
        reportAcceptsOfLost(accepter, journals, cluster, &turn)
    }

    private mutating func lastAccepts(of peer: ReplicaID, _ journals: JournalTable, _ now: Now) -> [RecentAccepts.Entry]
    {
        let accepter = accepts.accepterIndex(of: peer)
        return accepts.deduplicationEntriesWithin(RecentAccepts.maximumReplyDelay, at: now.instant) { entry in
            journals[entry.journal]?.acceptingNodeIndex == accepter
        }
    }

    func acceptReportPeers(_ cluster: ClusterNode) -> [ReplicaID] { cluster.otherNodes.filter(cluster.isConnected) }

    /// Whether another node may still have to report accepts of a lost node to this one. Call it before looking a
    /// fingerprint up, because it may doubt accepts.
    mutating func awaitsAcceptReports(at now: Now, _ journals: JournalTable, _ cluster: ClusterNode) -> Bool {
        if !lostPeerReports.journalsAwaitingTakeover.isEmpty {
            reviewPendingTakeovers(journals, cluster, now)
            if !lostPeerReports.journalsAwaitingTakeover.isEmpty { return true }
        }
        return lostPeerReports.hasLostPeers
            && lostPeerReports.awaitsReport(from: acceptReportPeers(cluster), at: now.instant)
    }

    /// Ends the wait for journals that were renewed or taken over. After a full cluster outage, the last accepts of a node
    /// that starts late are only on its own disk. A takeover either copies them here or discards them.
    mutating func reviewPendingTakeovers(_ journals: JournalTable, _ cluster: ClusterNode, _ now: Now) {
        let isOverdue = now.instant - startedAt > cluster.settings.lease * 2
        for (id, accepter) in lostPeerReports.journalsAwaitingTakeover {
            let isRenewed = cluster.journals[id]?.isLastWriterStillOwner
            if !isOverdue, journals[id]?.isSealed == false, isRenewed == false { continue }
            lostPeerReports.stopAwaitingTakeover(id)
            // A first owner that still holds its journal has kept running, and has answered its clients.
            if isRenewed == true, cluster.journals[id]?.copy.lastEpoch == 1 { continue }
            accepts.expectResubmission(by: accepter, journals, at: startedAt) { $0 <= id }
        }
    }
}
