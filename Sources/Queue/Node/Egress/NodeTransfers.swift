internal import Cluster
internal import Primitives
internal import Routing

/// Hands journals with stranded mail to a peer that can deliver it (`protocol.md`, 'Egress failover').
///
/// A transfer has three steps. First the journal is sealed, and healing makes the successor a replica if it is not one yet. Then
/// the journal is paused: it starts no deliveries, and the successor is nominated by gossip. When its transactions have ended, it
/// is released as in a drain. The nomination only orders the claims, so safety does not depend on anything here.
extension Node {
    /// How long a paused journal waits for transactions with an upstream to which no connection can be opened.
    private static let deadConnectionTimeout = Duration.seconds(5)
    /// How long one slow transaction may keep the journal's other mail waiting.
    private static let longestPause = Duration.seconds(20)
    /// The number of heartbeats allowed for a nomination to reach the replicas.
    private static let nominationHeartbeats = 3
    /// A successor that lags by more bytes catches up before the journal is paused.
    private static let maximumSuccessorLagBytes: UInt64 = 1 << 20

    /// - Parameter stranded: The faulty upstreams that each journal has mail for.
    mutating func reviewTransfers(_ stranded: [JournalID: Router.UpstreamMask]) {
        transfers.expireReleases(at: now.instant)
        for (id, transfer) in transfers.all {
            let isUseful =
                placement(at: now).isCandidate(transfer.successor)
                && lanes(in: stranded[id] ?? 0).contains {
                    egress.peerCanUseUpstream(transfer.successor, $0, router, now)
                }
            if !isUseful || !cluster.isConnected(transfer.successor) { transfers.cancel(id, &queue, journals) }
        }
        for (id, upstreams) in stranded.sorted(by: { $0.key < $1.key }) where transfers.mayBegin(id) {
            guard transfers.hasOwnedLongEnough(id, queue, journals, cluster, now),
                let successor = successor(for: id, upstreams)
            else { continue }
            transfers.begin(id, to: successor)
            let names = lanes(in: upstreams).map { router.upstreams[$0].name }
            turn.log(.mailStranded(id, upstreams: names, successor: successor.node))
        }
        // Releasing a journal drops all its messages from the index at once, so long journals go in separate turns.
        var released = 0
        for (id, transfer) in transfers.all {
            guard let since = transfer.pausedSince else {
                prepareTransfer(id, for: transfer.successor)
                continue
            }
            let nominatedAt = since + cluster.settings.heartbeatInterval * Node.nominationHeartbeats
            guard now.instant >= nominatedAt else { continue }
            guard quiesce(id, pausedSince: since) else {
                // The next review begins the transfer anew.
                if now.instant - nominatedAt >= Node.longestPause { transfers.cancel(id, &queue, journals) }
                continue
            }
            guard released < QueueReview.slotsPerTurn else { continue }
            released += journals[id]?.retainedMessageCount ?? 0
            release(id, to: transfer.successor)
        }
    }

    private func lanes(in upstreams: Router.UpstreamMask) -> [UpstreamID] {
        router.upstreams.upstreamIDs.filter { upstreams.has(upstream: $0) }
    }

    // MARK: Deciding

    private func successor(for id: JournalID, _ upstreams: Router.UpstreamMask) -> ReplicaID? {
        egress.handoverTarget(
            for: id, replicas: cluster.journals[id]?.replicas ?? [], strandedAt: lanes(in: upstreams),
            among: placement(at: now).candidates.filter { cluster.isConnected($0) },
            formerOwners: transfers.formerOwners(of: id), router, now)
    }

    // MARK: Handing over

    /// Pauses the journal once it takes no new mail and the successor can claim it.
    private mutating func prepareTransfer(_ id: JournalID, for successor: ReplicaID) {
        // With low disk space no next journal can be opened, but no mail is accepted either, so the current one may be paused.
        if id == journals.current, !diskSpace.isLow { rollIfFull() }
        guard id != journals.current || diskSpace.isLow, let owner = cluster.journals[id]?.owner,
            owner.mayChangeReplicaSet,
            owner.replicas.contains(successor),
            owner.offsetAcknowledged(by: successor) + Node.maximumSuccessorLagBytes >= owner.committedOffset
        else { return }
        transfers.pause(id, at: now.instant)
    }

    /// Returns true once the journal can be released without making any message's delivery uncertain.
    ///
    /// A connection whose packets are dropped ends only when it times out, after minutes. Its transaction is aborted if the final
    /// dot is unsent. Otherwise the message is uncertain already, and the successor waits for a late outcome.
    private mutating func quiesce(_ id: JournalID, pausedSince: Instant) -> Bool {
        let isOverdue = now.instant - pausedSince >= Node.deadConnectionTimeout
        let (isBusy, hanging) = outbound.inFlightWork(in: id, isOverdue: isOverdue, queue, router)
        for (connection, transaction) in hanging { abort(transaction, on: connection) }
        guard !isBusy, cluster.isActiveOwner(id), let held = journals[id] else { return false }
        return held.pendingCommitActions.isEmpty && held.openStreams == 0
    }

    /// Ends a transaction whose final dot is unsent, on a connection that does not respond.
    mutating func abort(_ transaction: UInt64, on id: ConnectionID) {
        turn.emit(.interrupt(id, transaction: transaction))
        // The session would end a transaction pipelined behind another's final dot only after the reply to that dot. Ending it here
        // is safe, because the node never permits the final dot of a transaction that it has ended.
        guard let next = outbound.takePipelined(transaction, from: id) else { return }
        endUnsentTransaction(
            next, outbound.connections[id.key].resultOrigin,
            "the connection stopped responding before this transaction started")
    }

    private mutating func release(_ id: JournalID, to successor: ReplicaID) {
        let nomination = transfers.nomination(of: successor, for: id, journals, router, egress)
        transfers.recordRelease(nomination, at: now.instant)
        transfers.adopt(nomination, &cluster)
        run(.release(id))
    }

    // MARK: Taking over

    mutating func egressReportReceived(_ value: [UInt8], from peer: ReplicaID) {
        let report = EgressReport(value)
        egress.receive(report, from: peer)
        for nomination in report?.nominations ?? [] { transfers.adopt(nomination, &cluster) }
    }

}
