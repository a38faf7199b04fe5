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
    /// Limits the size of the gossip record.
    private static let maximumTransfers = 16
    /// The minimum *tenure*, the time for which an owner keeps a journal before transferring it. It makes mail move in batches.
    private static let minimumTenure = Duration.seconds(3)
    /// Transferring the current journal opens a new one, and one deferred message can keep a journal alive for days. To limit the
    /// number of journals, the current journal's tenure grows by this much for each journal that this node holds.
    private static let tenurePerJournal = Duration.milliseconds(100)
    /// The tenure of a journal that has delivered nothing since its takeover. Repeated takeovers double it, up to four times.
    private static let fruitlessTenure = Duration.seconds(8)
    /// A probe cannot show whether an upstream would relay for a peer, so each peer gets the journal at most once in this interval.
    /// The interval exceeds the hour after which an owner concludes that the upstream refuses the message itself.
    private static let deniedTurnInterval = Duration.hours(2)
    /// Like `deniedTurnInterval`, for direct delivery, where the peer's contact may have been with another domain.
    private static let directTurnInterval = Duration.minutes(10)
    /// How long a paused journal waits for transactions with an upstream to which no connection can be opened.
    private static let deadConnectionTimeout = Duration.seconds(5)
    /// The number of heartbeats allowed for a nomination to reach the replicas.
    private static let nominationHeartbeats = 3
    /// How long a nomination stays in the report after the release. Gossip keeps only the latest report, which a busy peer may miss.
    private static let nominationMemory = Duration.seconds(10)
    /// A successor that lags by more bytes catches up before the journal is paused.
    private static let maximumLag: UInt64 = 1 << 20

    /// - Parameter stranded: The faulty upstreams that each journal has mail for.
    mutating func reviewTransfers(_ stranded: [JournalID: Router.Mask], _ now: Now, _ effects: inout [NodeEffect]) {
        egress.released.removeAll { now.instant - $0.at >= Node.nominationMemory }
        for (id, transfer) in egress.transfers.sorted(by: { $0.key < $1.key }) {
            let isUseful = lanes(in: stranded[id] ?? 0).contains { canUse(transfer.successor, $0, now) }
            if !isUseful || !cluster.isConnected(transfer.successor) { cancelTransfer(id) }
        }
        for (id, upstreams) in stranded.sorted(by: { $0.key < $1.key })
        where egress.transfers.count < Node.maximumTransfers && egress.transfers[id] == nil {
            guard hasServedTenure(id, now), let successor = successor(for: id, upstreams, now) else { continue }
            egress.transfers[id] = Egress.Transfer(successor: successor)
            let names = lanes(in: upstreams).map { outbound.lanes[$0].upstream.name }
            effects.append(.note(.mailStranded(id, upstreams: names, successor: successor.node)))
        }
        // Releasing a journal drops all its messages from the index at once, so long journals go in separate turns.
        var released = 0
        for (id, transfer) in egress.transfers.sorted(by: { $0.key < $1.key }) {
            guard let since = transfer.pausedSince else {
                prepare(id, for: transfer.successor, now, &effects)
                continue
            }
            guard now.instant - since >= cluster.settings.pulseInterval * Node.nominationHeartbeats,
                quiesce(id, pausedSince: since, now, &effects), released < QueueReview.perTurn
            else { continue }
            released += journals[id]?.retained ?? 0
            release(id, to: transfer.successor, now, &effects)
        }
    }

    private func lanes(in upstreams: Router.Mask) -> [Int] {
        outbound.lanes.indices.filter { upstreams.has(upstream: $0) }
    }

    // MARK: Deciding

    private func hasServedTenure(_ id: JournalID, _ now: Now) -> Bool {
        guard isActive(id), let wonAt = journals[id]?.wonAt else { return false }
        var tenure = Node.minimumTenure
        if id == journals.current { tenure = max(tenure, Node.tenurePerJournal * journals.all.count) }
        if let takeovers = egress.turnover[id]?.takeovers {
            // A rolling restart during an outage causes a few takeovers, which should not delay the handover further.
            tenure = Node.fruitlessTenure * (1 << min(max(takeovers - 3, 0), 4))
            // Each takeover restarts the wait for late outcomes, so a journal that kept moving would never retry uncertain mail.
            if takeovers > 7, now.instant - wonAt >= tenure,
                unfinished(in: id).contains(where: { queue[$0].isUncertain })
            {
                tenure = Node.lateOutcomeTimeout + .minutes(1)
            }
        }
        return now.instant - wonAt >= tenure
    }

    /// Among the capable peers, prefers one that has not already owned the journal without delivering, then one without stranded
    /// mail, then one that can pass the journal on, then a replica. Rendezvous hashing spreads journals over equal candidates.
    private func successor(for id: JournalID, _ upstreams: Router.Mask, _ now: Now) -> ReplicaID? {
        // A journal with a single replica never gains more.
        guard let replicas = cluster.journals[id]?.replicas, replicas.count > 1 else { return nil }
        let turns = egress.turnover[id]?.formerOwners ?? [:]
        let capable = cluster.otherNodes.filter { peer in
            cluster.isConnected(peer)
                && lanes(in: upstreams).contains { lane in
                    isProvenCapable(peer, lane, now) && mayHaveTurn(at: lane, after: turns[peer.node], now)
                }
        }
        func rank(_ peer: ReplicaID) -> (Int64, Int, Int, Int) {
            let lastTurn = turns[peer.node]?.nanoseconds ?? .min
            let faults = lanes(in: upstreams).count { isDenied(peer, $0) }
            return (lastTurn, faults, egress.reports[peer] == nil ? 1 : 0, replicas.contains(peer) ? 0 : 1)
        }
        return WhoClaims.order(capable, for: id).min { rank($0) < rank($1) }
    }

    private func mayHaveTurn(at lane: Int, after last: Instant?, _ now: Now) -> Bool {
        guard let last, router.monitor.health[lane].condition == .up else { return true }
        let isDirect = outbound.lanes[lane].isDirect
        return now.instant - last >= (isDirect ? Node.directTurnInterval : Node.deniedTurnInterval)
    }

    private mutating func cancelTransfer(_ id: JournalID) {
        guard egress.transfers.removeValue(forKey: id)?.pausedSince != nil else { return }
        for key in unfinished(in: id) { queue.schedule(key) }
    }

    // MARK: Handing over

    /// Pauses the journal once it takes no new mail and the successor can claim it.
    private mutating func prepare(_ id: JournalID, for successor: ReplicaID, _ now: Now, _ effects: inout [NodeEffect])
    {
        // With low disk space no next journal can be opened, but no mail is accepted either, so the current one may be paused.
        if id == journals.current, !storage.disk.isLow { rollIfFull(now, &effects) }
        guard id != journals.current || storage.disk.isLow, let owner = cluster.journals[id]?.owner, owner.mayChange,
            owner.replicas.contains(successor), owner.acknowledged(by: successor) + Node.maximumLag >= owner.committed
        else { return }
        egress.transfers[id]?.pausedSince = now.instant
    }

    /// Returns true once the journal can be released without making any message's delivery uncertain.
    ///
    /// A connection whose packets are dropped ends only when it times out, after minutes. Its transaction is aborted if the final
    /// dot is unsent. Otherwise the message is uncertain already, and the successor waits for a late outcome.
    private mutating func quiesce(
        _ id: JournalID, pausedSince: Instant, _ now: Now, _ effects: inout [NodeEffect]
    ) -> Bool {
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
        for (connection, transaction) in hanging { abort(transaction, on: connection, now, &effects) }
        guard !isBusy, isActive(id), let held = journals[id] else { return false }
        return held.pending.isEmpty && held.openStreams == 0
    }

    /// Ends a transaction whose final dot is unsent, on a connection that does not respond.
    mutating func abort(_ transaction: UInt64, on id: ConnectionID, _ now: Now, _ effects: inout [NodeEffect]) {
        effects.append(.interrupt(id, transaction: transaction))
        // The session would end a transaction pipelined behind another's final dot only after the reply to that dot. Ending it here
        // is safe, because the node never permits the final dot of a transaction that it has ended.
        guard let connection = outbound.connection(id), connection.present?.isDotSent == true,
            var next = connection.next, next.id == transaction
        else { return }
        outbound.update(id) { ($0.next, $0.messageLimit) = (nil, 0) }
        next.isAhead = true
        endStale(
            next, connection.source, "the connection stopped responding before this transaction started", now, &effects)
    }

    private mutating func release(_ id: JournalID, to successor: ReplicaID, _ now: Now, _ effects: inout [NodeEffect]) {
        // Older versions ignore nominations and would compete with the successor. Without `Release`, they wait out the lease.
        let older = cluster.otherNodes.filter { $0 != successor && egress.reports[$0] == nil }
        let nomination = nomination(of: successor, for: id)
        egress.released = egress.released.suffix(Node.maximumTransfers - 1) + [(nomination, now.instant)]
        note(nomination)
        carryOut(cluster.release(id, withoutTelling: older, at: now.instant), now, &effects)
    }

    var nominations: [EgressReport.Nomination] {
        let paused = egress.transfers.filter { $0.value.pausedSince != nil }.sorted { $0.key < $1.key }
        return egress.released.map(\.nomination) + paused.map { nomination(of: $1.successor, for: $0) }
    }

    private func nomination(of successor: ReplicaID, for id: JournalID) -> EgressReport.Nomination {
        EgressReport.Nomination(
            journal: id, epoch: journals.epoch(of: id), successor: successor.node,
            retry: (egress.deferred[id] ?? [:]).keys.sorted().map { outbound.lanes[$0].upstream.name })
    }

    // MARK: Taking over

    mutating func egressReportReceived(_ value: [UInt8], from peer: ReplicaID) {
        // A peer whose report cannot be read is treated like an older version.
        egress.reports[peer] = EgressReport(value)
        for nomination in egress.reports[peer]?.nominations ?? [] { note(nomination) }
    }

    private mutating func note(_ nomination: EgressReport.Nomination) {
        let id = nomination.journal
        guard let successor = cluster.journals[id]?.replicas.first(where: { $0.node == nomination.successor }),
            nomination.epoch >= egress.offers[id]?.epoch ?? 0, nomination.epoch > egress.retriedEpochs[id] ?? 0
        else { return }
        cluster.nominate(successor, for: id, after: nomination.epoch)
        egress.offers[id] = nomination
    }

    /// Retries at once the recipients that were deferred because an upstream was faulty on the former owner. This applies whichever
    /// node won the claim, and even if the nomination arrives after the takeover.
    mutating func retryStranded(_ now: Now) {
        let won = egress.offers.values.filter {
            isActive($0.journal) && journals[$0.journal]?.isTakenOver == true
                && journals.epoch(of: $0.journal) > $0.epoch
        }
        // One journal per turn, because this looks at all its messages.
        guard let offer = won.min(by: { $0.journal < $1.journal }) else { return }
        egress.offers[offer.journal] = nil
        egress.retriedEpochs[offer.journal] = offer.epoch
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
