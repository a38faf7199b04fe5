internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// Hands journals with stranded mail to a peer that can deliver it (`protocol.md`, 'Egress failover').
///
/// A transfer has three steps. First the journal is sealed, and healing makes the successor a replica if it is not one yet. Then
/// the journal is paused: it starts no deliveries, and the successor is nominated by gossip. When its transactions have ended, it
/// is released as in a drain. The nomination only orders the claims, so safety does not depend on anything here.
extension Node {
    /// How long a paused journal waits for transactions with an upstream to which no connection can be opened.
    private static let deadConnectionTimeout = Duration.seconds(5)
    /// The number of heartbeats allowed for a nomination to reach the replicas.
    private static let nominationHeartbeats = 3
    /// A successor that lags by more bytes catches up before the journal is paused.
    private static let maximumLag: UInt64 = 1 << 20

    /// - Parameter stranded: The faulty upstreams that each journal has mail for.
    mutating func reviewTransfers(_ stranded: [JournalID: Router.Mask]) {
        transfers.expireReleases(at: now.instant)
        for (id, transfer) in transfers.all {
            let isUseful =
                placement(at: now).isCandidate(transfer.successor)
                && lanes(in: stranded[id] ?? 0).contains { egress.canUse(transfer.successor, $0, router, now) }
            if !isUseful || !cluster.isConnected(transfer.successor) { cancelTransfer(id) }
        }
        for (id, upstreams) in stranded.sorted(by: { $0.key < $1.key }) where transfers.mayBegin(id) {
            guard hasServedTenure(id), let successor = successor(for: id, upstreams) else { continue }
            transfers.begin(id, to: successor)
            let names = lanes(in: upstreams).map { outbound.lanes[$0].upstream.name }
            turn.log(.mailStranded(id, upstreams: names, successor: successor.node))
        }
        // Releasing a journal drops all its messages from the index at once, so long journals go in separate turns.
        var released = 0
        for (id, transfer) in transfers.all {
            guard let since = transfer.pausedSince else {
                prepare(id, for: transfer.successor)
                continue
            }
            guard now.instant - since >= cluster.settings.pulseInterval * Node.nominationHeartbeats,
                quiesce(id, pausedSince: since), released < QueueReview.perTurn
            else { continue }
            released += journals[id]?.retained ?? 0
            release(id, to: transfer.successor)
        }
    }

    private func lanes(in upstreams: Router.Mask) -> [Int] {
        outbound.lanes.indices.filter { upstreams.has(upstream: $0) }
    }

    // MARK: Deciding

    private func hasServedTenure(_ id: JournalID) -> Bool {
        guard isActive(id), let wonAt = journals[id]?.wonAt else { return false }
        return transfers.hasServedTenure(
            id, ownedFor: now.instant - wonAt, heldJournals: id == journals.current ? journals.all.count : 0,
            hasUncertainMail: unfinished(in: id).contains { queue[$0].isUncertain })
    }

    private func successor(for id: JournalID, _ upstreams: Router.Mask) -> ReplicaID? {
        egress.successor(
            for: id, replicas: cluster.journals[id]?.replicas ?? [], strandedAt: lanes(in: upstreams),
            among: placement(at: now).candidates.filter { cluster.isConnected($0) },
            turns: transfers.formerOwners(of: id), router, now)
    }

    private mutating func cancelTransfer(_ id: JournalID) {
        guard transfers.end(id)?.pausedSince != nil else { return }
        for key in unfinished(in: id) { queue.schedule(key) }
    }

    // MARK: Handing over

    /// Pauses the journal once it takes no new mail and the successor can claim it.
    private mutating func prepare(_ id: JournalID, for successor: ReplicaID) {
        // With low disk space no next journal can be opened, but no mail is accepted either, so the current one may be paused.
        if id == journals.current, !storage.disk.isLow { rollIfFull() }
        guard id != journals.current || storage.disk.isLow, let owner = cluster.journals[id]?.owner, owner.mayChange,
            owner.replicas.contains(successor), owner.acknowledged(by: successor) + Node.maximumLag >= owner.committed
        else { return }
        transfers.pause(id, at: now.instant)
    }

    /// Returns true once the journal can be released without making any message's delivery uncertain.
    ///
    /// A connection whose packets are dropped ends only when it times out, after minutes. Its transaction is aborted if the final
    /// dot is unsent. Otherwise the message is uncertain already, and the successor waits for a late outcome.
    private mutating func quiesce(_ id: JournalID, pausedSince: Instant) -> Bool {
        let isOverdue = now.instant - pausedSince >= Node.deadConnectionTimeout
        var isBusy = outbound.settling.values.contains { queue[$0.message].journal == id }
        var hanging: [(ConnectionID, transaction: UInt64)] = []
        outbound.transactions.forEach { key, transaction in
            guard transaction.journal == id, transaction.orphan == nil else { return }
            let lane = outbound.connection(transaction.connection)?.lane
            let isDead = isOverdue && lane.map { router.monitor.health[$0].failingStage == .connect } == true
            if isDead, outbound.isDotSent(transaction, key) { return }
            if isDead { hanging.append((transaction.connection, key.number)) }
            isBusy = true
        }
        for (connection, transaction) in hanging { abort(transaction, on: connection) }
        guard !isBusy, isActive(id), let held = journals[id] else { return false }
        return held.pending.isEmpty && held.openStreams == 0
    }

    /// Ends a transaction whose final dot is unsent, on a connection that does not respond.
    mutating func abort(_ transaction: UInt64, on id: ConnectionID) {
        turn.emit(.interrupt(id, transaction: transaction))
        // The session would end a transaction pipelined behind another's final dot only after the reply to that dot. Ending it here
        // is safe, because the node never permits the final dot of a transaction that it has ended.
        guard let connection = outbound.connection(id), connection.current?.isDotSent == true,
            var next = connection.next, next.id == transaction
        else { return }
        outbound.update(id) { ($0.next, $0.messageLimit) = (nil, 0) }
        next.isAhead = true
        endStale(next, connection.source, "the connection stopped responding before this transaction started")
    }

    private mutating func release(_ id: JournalID, to successor: ReplicaID) {
        // Older versions ignore nominations and would compete with the successor. Without `Release`, they wait out the lease.
        let older = cluster.otherNodes.filter { $0 != successor && !egress.hasReport(from: $0) }
        let nomination = nomination(of: successor, for: id)
        transfers.recordRelease(nomination, at: now.instant)
        apply(nomination)
        carryOut(cluster.release(id, withoutTelling: older, at: now.instant))
    }

    var nominations: [EgressReport.Nomination] {
        let paused = transfers.all.filter { $0.value.pausedSince != nil }
        return transfers.recentReleases + paused.map { nomination(of: $1.successor, for: $0) }
    }

    private func nomination(of successor: ReplicaID, for id: JournalID) -> EgressReport.Nomination {
        EgressReport.Nomination(
            journal: id, epoch: journals.epoch(of: id), successor: successor.node,
            retry: egress.deferringUpstreams(of: id).map { outbound.lanes[$0].upstream.name })
    }

    // MARK: Taking over

    mutating func egressReportReceived(_ value: [UInt8], from peer: ReplicaID) {
        let report = EgressReport(value)
        egress.receive(report, from: peer)
        for nomination in report?.nominations ?? [] { apply(nomination) }
    }

    private mutating func apply(_ nomination: EgressReport.Nomination) {
        let id = nomination.journal
        guard let successor = cluster.journals[id]?.replicas.first(where: { $0.node == nomination.successor }),
            transfers.add(offer: nomination)
        else { return }
        cluster.nominate(successor, for: id, after: nomination.epoch)
    }

    /// Retries at once the recipients that were deferred because an upstream was faulty on the former owner. This applies whichever
    /// node won the claim, and even if the nomination arrives after the takeover.
    mutating func retryStranded() {
        let won = transfers.offers.values.filter {
            isActive($0.journal) && journals[$0.journal]?.isTakenOver == true
                && journals.epoch(of: $0.journal) > $0.epoch
        }
        // One journal per turn, because this looks at all its messages.
        guard let offer = won.min(by: { $0.journal < $1.journal }) else { return }
        transfers.complete(offer)
        for key in unfinished(in: offer.journal) where !queue[key].isUncertain {
            for position in queue[key].recipients.indices {
                let recipient = queue[key].recipients[position]
                guard case .waiting(let due) = recipient.state, due > now.instant,
                    offer.retry.contains(recipient.upstream)
                else { continue }
                queue[key].recipients[position].state = .waiting(until: now.instant)
                queue.schedule(key)
            }
        }
    }
}
