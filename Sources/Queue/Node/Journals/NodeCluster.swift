internal import Cluster
internal import Journal
package import Primitives

/// Connects the queue to the replication core (`ClusterNode`): ownership changes, retirement and peers.
extension Node {
    /// Passes an event to the core and handles its effects. Requests for I/O are forwarded to the host.
    mutating func run(_ event: ClusterEvent) {
        if !journals.journalsWithUnwrittenFrames.isEmpty { flushAppendedFrames() }
        perform(cluster.handle(event, at: now.instant))
    }

    mutating func perform(_ clusterEffects: [ClusterEffect]) {
        for effect in clusterEffects { perform(effect) }
    }

    private mutating func perform(_ effect: ClusterEffect) {
        switch effect {
        case .request(let request): turn.emit(.cluster(request))
        case .ownershipWon(let journal, let epoch, _, let predecessor): becomeOwner(journal, epoch, predecessor)
        case .committed(let journal, _, let offset): handleCommit(journal, upTo: offset)
        case .ownershipLost(let journal, let epoch, let reason): loseOwnership(journal, epoch, reason)
        case .replicated(let journal, _, let bytes, let frames): applyReplicatedFrames(journal, bytes, frames)
        case .truncated(let journal, let end): scanAgain(journal, upTo: end)
        case .retired(let journal): removeRetired(journal)
        case .lateOutcome(let outcome): lateOutcomeReceived(outcome)
        case .peerDied(let peer): handleDeath(peer)
        case .ownDiskReverted(let witness):
            cluster.recordRevertTime(now.wall)
            damage.recordRevert(at: now.instant)
            turn.log(.diskReverted(witness: witness))
        case .requestReceived(let peer, let ask): turn.emit(.asked(peer, ask))
        case .answerReceived(let peer, let answer): turn.emit(.answered(peer, answer))
        }
    }

    /// Flushes the frames appended in this turn, in one message to each replica.
    package mutating func endTurn(at time: Now, into effects: inout [NodeEffect]) {
        guard journals.hasWrittenThisTurn || !journals.journalsWithUnwrittenFrames.isEmpty else { return }
        turn.advance(to: time)
        turn.swapEffectBuffer(&effects)
        defer { turn.swapEffectBuffer(&effects) }
        outbound.reportComposer.endTurn()
        run(.flush)
        journals.endTurn()
    }

    // MARK: Owning

    private mutating func becomeOwner(_ id: JournalID, _ epoch: UInt64, _ predecessor: PreviousOwnerExit) {
        journals.add(id)
        guard let replica = cluster.journals[id] else { return }
        journals[id]?.own(epoch: epoch, end: replica.copy.end, after: predecessor, at: turn.now.instant)
        if replica.copy.isEmpty {
            journals[id]?.setAcceptingNodeIndex(duplicates.accepts.accepterIndex(of: configuration.replica))
            let open = JournalOpenRecord(
                cluster: configuration.cluster, origin: configuration.replica, replicas: replica.replicas,
                time: now.wall)
            appendClusterFrame(.open(open), to: id, then: .opened)
        } else {
            // Only the first owner's commits answered clients.
            if replica.copy.lastEpoch == 1 {
                journals[id]?.clientReplyOffsets.observe(upTo: replica.committedWhenCaughtUp)
            }
            duplicates.accepts.expectResubmissionOfUnanswered(in: id, journals, at: now.instant)
            delayRetirement(ofTakenOver: id, from: predecessor)
            // A takeover seals the journal.
            journals[id]?.seal()
            if let set = replica.owner?.replicas, set != replica.replicas {
                appendClusterFrame(.replicas(set), to: id)
            }
            appendClusterFrame(
                .takeover(TakeoverRecord(owner: configuration.replica, time: now.wall)), to: id, then: .tookOver)
        }
    }

    /// Handles the loss of a journal: lets the clients of its uncommitted submissions wait, stops its transactions, and
    /// rebuilds its index from the copy.
    private mutating func loseOwnership(_ id: JournalID, _ epoch: UInt64, _ reason: OwnershipLossReason) {
        guard journals.isOwned(id), journals[id]?.epoch == epoch else { return }
        if reason == .released {
            turn.log(.handedOver(id, epoch: epoch))
        } else if reason != .buried {
            turn.log(.ownershipLost(id, epoch: epoch, reason))
        }
        let isTransferred = transfers.end(id) != nil && reason == .released
        let isHandedOverInTime = reason == .released && isDrainingInTime
        // Expect resubmissions, unless the journal was retired (`buried`) or given up in good order, which costs no client its reply.
        if reason != .buried, !isTransferred, !isHandedOverInTime {
            let lastAlive = reason == .released ? now.instant : nil
            duplicates.accepts.expectResubmission(
                configuration.replica, lastAlive: lastAlive, journals, at: now.instant)
            if reason != .released { duplicates.reportLastAccepts(in: id, cluster, &turn) }
        }
        journals[id]?.discardUnwritten()
        for stream in arrivals.end(in: id) { turn.emit(.streamLost(stream)) }
        while let (pending, end) = journals[id]?.popAbandonedCommitAction() {
            abandon(pending, endingAt: end, in: id, epoch)
        }
        orphanTransactions(of: id, epoch)
        journals.disown(id)
        if reason != .buried, let end = journals[id]?.end { scanAgain(id, upTo: end) }
        if reason == .released { journals[id]?.recordRelease(at: turn.now.instant) }
        ensureCurrentJournal()
    }

    /// Cancels an action whose commit this node will not see, and responds to whoever waits for it.
    private mutating func abandon(_ pending: CommitAction, endingAt end: UInt64, in id: JournalID, _ epoch: UInt64) {
        switch pending {
        case .accepted(let key, let since, let logEvent):
            guard queue.contains(key), let ticket = queue[key].takeTicket() else { return }
            if isMutationEnabled(.acceptWhenLost) { return turn.emit(.answer(ticket, .queued(queue[key].id))) }
            let accept = UndecidedAccepts.Accept(
                ticket: ticket, epoch: epoch, end: end, since: since, logEvent: logEvent,
                deadline: now.instant + Admission.longestWait)
            undecidedAccepts.add(accept, in: id)
        case .outcome(let key, let record, let facts, _, let pendingAnswer):
            logUncommitted(record, of: key, facts, epoch)
            sendLateOutcomes(record, in: id, epoch)
            if let pendingAnswer { turn.emit(.commandAnswer(pendingAnswer.ticket, .undecided)) }
        case .command(_, _, _, let pendingAnswer), .keptMessageCount(_, _, let pendingAnswer):
            if let pendingAnswer { turn.emit(.commandAnswer(pendingAnswer.ticket, .undecided)) }
        case .cursor(let ticket), .note(let ticket):
            turn.emit(.writeAnswer(ticket, refused: "The journal has changed its owner"))
        case .opened, .tookOver, .streamPieceDurable, .attempt, .nothing: break
        }
    }

    private mutating func removeRetired(_ id: JournalID) {
        forgetMessages(of: id)
        // A copy without the `retire` frame may have had accepts that were never committed.
        if journals[id]?.hasRetireFrame == false { duplicates.accepts.truncate(id, to: 0) }
        journals.remove(id)
        transfers.forget(id)
        duplicates.possibleDuplicates.removeTwins(in: id)
        turn.log(.journalRetired(id))
    }

    // MARK: Peers

    private mutating func handleDeath(_ peer: ReplicaID) {
        if peers.recordDeath(of: peer) { turn.log(.peerDown(peer, isProved: true)) }
        for id in journals.all where journals[id]?.predecessor == .released(peer) { stopAwaitingLateOutcomes(in: id) }
    }

    /// Updates the set of live peers from gossip, and logs the changes.
    mutating func updateLivePeers() {
        // A former disk of this node is not a peer.
        let live = Set(cluster.liveNodes(at: now.instant).filter { $0.node != configuration.replica.node })
        if peers.update(live: live, &turn) { members.recountMajority(cluster, peers) }
    }

    /// The nodes that gossip reports alive, including this one.
    package func live(at now: Now) -> [ReplicaID] { cluster.liveNodes(at: now.instant) }

    package func address(of peer: ReplicaID) -> String? {
        gossipValue("address", of: peer).map { String(decoding: $0, as: UTF8.self) }
    }

    /// The value that a peer has published by gossip under this key.
    package func gossipValue(_ key: String, of peer: ReplicaID) -> [UInt8]? { cluster.gossip.value(key, of: peer) }

    /// Whether an operator has declared this disk permanently gone.
    package func isForgotten(_ disk: ReplicaID, at now: Now) -> Bool {
        records.value(RecordKey.forgotten(disk), at: now.wall) != nil
    }
}
