internal import Cluster
internal import Journal
internal import Primitives

/// Opens this node's own journals, appends to them, and acts on their commits.
extension Node {
    // MARK: Opening

    /// Ensures that there is, or soon will be, a journal for new mail, by switching to the upcoming one or opening one.
    mutating func ensureCurrentJournal() {
        guard state == .serving, recovery.isOver else { return }
        if journals.current == nil, let next = journals.upcoming, cluster.isActiveOwner(next) {
            journals.switchToUpcoming()
            journals.checkReplicaSpace(cluster)
            damage.beginSalvage(queue, &journals, cluster, &turn)
        }
        if let next = journals.upcoming, !journals.isOwned(next),
            now.instant - journals.upcomingOpenedAt > Node.journalOpenTimeout + cluster.settings.disks.extraGrantTimeout
                * 2
        {
            // The upcoming journal's replicas are not responding, so try other ones. If that journal opens later, it is retired.
            journals.dropUpcoming()
        }
        guard journals.upcoming == nil else { return }
        if let current = journals.current {
            // Replace a journal that has permanently lost a copy, but only if a full set of live replicas is available.
            guard cluster.hasLostReplica(current), let replicas = replicasForNewJournal(now),
                Set(cluster.liveNodes(at: now.instant)).isSuperset(of: replicas)
            else { return }
        }
        openJournal()
    }

    /// Opens the upcoming journal, if the disk has space and a majority of its replicas is alive.
    private mutating func openJournal() {
        guard diskSpace.isKnown, diskSpace.hasRoomForMail(configuration, at: now.instant),
            let replicas = replicasForNewJournal(now)
        else { return }
        let id = JournalID(identifiers.next(at: now.wall))
        journals.addUpcoming(id, at: now.instant)
        run(.open(id, replicas))
    }

    /// The replica set for a journal opened now; nil while too few nodes are known or alive (`protocol.md`, 'Opening').
    func replicasForNewJournal(_ now: Now) -> [ReplicaID]? {
        let live = Set(cluster.liveNodes(at: now.instant))
        // Check this first: without a majority this function runs after every event, and `journalCountsByDisk` visits
        // every journal.
        guard live.count > configuration.replicas / 2 else { return nil }
        return placement(at: now).newReplicaSet(
            live: live, loads: cluster.journalCountsByDisk, zones: cluster.zones,
            awaitsForgotten: isMutationEnabled(.forgottenAwaited))
    }

    func gossipText(_ key: String, of peer: ReplicaID) -> String? {
        cluster.gossip.text(key, of: peer)
    }

    /// Publishes this node's state and features by gossip. Peers use them to choose replicas.
    mutating func publishState() {
        versions.announce(&cluster)
        cluster.publishGossip(Deduplicator.keySubjectsGossipKey, Array("1".utf8))
        cluster.publishGossip("state", Array(state.rawValue.utf8))
        cluster.publishGossip("disk", Array((diskSpace.isLow ? "low" : "ok").utf8))
        cluster.publishGossip("zone", Array(configuration.zone.utf8))
        cluster.publishGossip(Node.lastAcceptsGossipKey, Array("1".utf8))
    }

    // MARK: Appending

    /// Appends a frame that changes the core's state. The caller may query that next, so it is passed on at once.
    mutating func appendClusterFrame(_ record: Record, to id: JournalID, then pending: CommitAction = .nothing) {
        journals.append(record, to: id, then: pending)
        journals.recordClusterFrame(in: id)
        flushAppendedFrames()
    }

    /// Passes the unwritten frames to the core, so that a turn's frames go to the disk and the replicas in one batch.
    mutating func flushAppendedFrames() {
        while let id = journals.popUnwritten() {
            guard let new = journals.takeUnwritten(of: id), !new.bytes.isEmpty else { continue }
            queue.cache(new.bytes, at: new.start, for: new.accepts, now.instant)
            journals.recordWrite()
            perform(cluster.handle(.append(id, new.bytes, hasClusterFrames: new.hasClusterFrames), at: now.instant))
        }
    }

    // MARK: Committing

    mutating func handleCommit(_ id: JournalID, upTo offset: UInt64) {
        guard journals.isOwned(id) else { return }
        journals.recordCommit(id, upTo: offset)
        while let pending = journals.popCommitted(of: id) { performCommitAction(pending, in: id) }
        retireIfFinished(id)
        for damaged in damage.journalsBeingSalvaged { damage.setAsideIfSalvaged(damaged, &journals, cluster, &turn) }
    }

    private mutating func performCommitAction(_ pending: CommitAction, in id: JournalID) {
        switch pending {
        case .opened: handleJournalOpened(id)
        case .tookOver: completeTakeover(id)
        case .accepted(let key, let since, let logEvent): acceptCommitted(key, since: since, logEvent)
        case .streamPieceDurable(let stream, let bytes): turn.emit(.streamDurable(stream, bytes: bytes))
        case .attempt(let connection, let transaction):
            guard outbound.recordAttemptCommit(of: transaction, at: now.instant) else { return }
            turn.emit(.attemptCommitted(connection, transaction: transaction))
        case .outcome(let key, let record, let facts, let notice, let ticket):
            outcomeCommitted(key, record, facts, notice: notice, ticket)
        case .command(let key, let verb, let record, let ticket):
            commandCommitted(key, verb, record, ticket)
        case .keptMessageCount(let key, let record, let pendingAnswer): keptCommitted(key, record, pendingAnswer)
        case .cursor(let ticket):
            journals[id]?.producer.endRequest()
            turn.emit(.writeAnswer(ticket, refused: nil))
        case .note(let ticket): turn.emit(.writeAnswer(ticket, refused: nil))
        case .nothing: break
        }
    }

    private mutating func handleJournalOpened(_ id: JournalID) {
        turn.log(.journalOpened(id))
        ensureCurrentJournal()
        if let current = journals.current, current != id { rollIfFull() }
        journals.appendFirstCursor(to: id, &queue)
        // Seal the journal unless it takes clients' mail. It may be a producer's, have opened too late, or been empty at start-up.
        sealIfUnused(id)
    }

    // MARK: Rolling and retiring

    /// Opens the next journal in advance, and switches to it when the current one is full or is being handed over.
    mutating func rollIfFull() {
        guard let id = journals.current, state == .serving else { return }
        let limit = transfers.contains(id) ? 0 : configuration.journalLimit.bytes
        // Rotate at half of what a checkpoint can list. The other half is left for open streams, bounces and delay warnings.
        let mostUnfinished = configuration.compaction.maximumCheckpointMessages / 2
        let (end, unfinished) = (journals.end(of: id), journals.retainedCount(in: id))
        if journals.upcoming == nil, end >= limit / 4 * 3 || unfinished >= mostUnfinished / 4 * 3 {
            openJournal()
        }
        guard let next = journals.upcoming, cluster.isActiveOwner(next),
            end >= limit || unfinished >= mostUnfinished || cluster.hasLostReplica(id)
        else { return }
        journals.switchToUpcoming()
        journals.checkReplicaSpace(cluster)
        sealIfUnused(id)
    }

    /// Seals a journal that is no longer used for new mail, once its open streams have ended.
    mutating func sealIfUnused(_ id: JournalID) {
        guard id != journals.current, id != journals.upcoming, let journal = journals[id], !journal.isSealed,
            journal.openStreams == 0,
            cluster.isActiveOwner(id)
        else { return }
        journals[id]?.seal()
        appendClusterFrame(.seal, to: id)
    }

    mutating func retireIfFinished(_ id: JournalID) {
        guard journals.isFinished(id) || (isMutationEnabled(.retireUnfinished) && id != journals.current),
            cluster.isActiveOwner(id), delayedRetirements[id] == nil,
            journals.isCollected(id, records, turn)
        else {
            return
        }
        appendClusterFrame(.retire, to: id)
        journals[id]?.retire()
    }

    // MARK: Disk space

    mutating func diskMeasured(free: ByteCount, total: ByteCount) {
        diskWatch.recordResponse()
        diskSpace.recordMeasurement(free: free, total: total, configuration, &turn)
        publishState()
        if diskSpace.isLow { removeCancelled() } else { ensureCurrentJournal() }
    }

    mutating func diskFilled() {
        diskWatch.recordFullDisk(at: now.instant)
        diskSpace.recordFailedWrite(&turn)
        publishState()
    }
}
