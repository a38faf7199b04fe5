internal import Cluster
internal import Journal
internal import Primitives
internal import SMTP

/// Opens this node's own journals, appends to them, and acts on their commits.
extension Node {
    // MARK: Opening

    /// Ensures that there is, or soon will be, a journal for new mail, by switching to the upcoming one or opening one.
    mutating func moveOn() {
        guard state == .serving, storage.recovery.isOver else { return }
        if journals.current == nil, let next = journals.upcoming, isActive(next) {
            journals.moveOn()
            checkReplicaSpace()
            moveDamaged()
        }
        if let next = journals.upcoming, !journals.isOwned(next),
            now.instant - journals.openedAt > Node.openingTimeout + cluster.settings.disks.allowance * 2
        {
            // The upcoming journal's replicas are not responding, so try other ones. If that journal opens later, it is retired.
            journals.dropUpcoming()
        }
        guard journals.upcoming == nil else { return }
        if let current = journals.current {
            // Replace a journal that has permanently lost a copy, but only if a full set of live replicas is available.
            guard isLacking(current), let replicas = replicasOfNext(now),
                Set(cluster.live(at: now.instant)).isSuperset(of: replicas)
            else { return }
        }
        openJournal()
    }

    /// Whether one of the journal's replicas is on a disk that was replaced or forgotten.
    private func isLacking(_ id: JournalID) -> Bool {
        let known = cluster.otherNodes + [configuration.replica]
        return cluster.journals[id]?.replicas.contains { !known.contains($0) } ?? false
    }

    /// Opens the upcoming journal, if the disk has space and a majority of its replicas is alive.
    private mutating func openJournal() {
        guard storage.disk.isKnown, !storage.disk.isLow, let replicas = replicasOfNext(now) else { return }
        let id = JournalID(identifiers.next(at: now.wall))
        journals.opened(id, at: now.instant)
        run(.open(id, replicas))
    }

    /// The replica set for a journal opened now; nil while too few nodes are known or alive (`protocol.md`, 'Opening').
    func replicasOfNext(_ now: Now) -> [ReplicaID]? {
        let live = Set(cluster.live(at: now.instant))
        // Check this first: without a majority this function runs after every event, and `journalLoads` visits every journal.
        guard live.count > configuration.replicas / 2 else { return nil }
        return placement(at: now).newSet(
            live: live, loads: journalLoads, zones: zones, awaitsForgotten: has(.forgottenAwaited))
    }

    /// How many journals each disk has a copy of, as far as this node knows.
    var journalLoads: [ReplicaID: UInt64] {
        var loads: [ReplicaID: UInt64] = [:]
        for replica in cluster.journals.values {
            for member in replica.replicas { loads[member, default: 0] += 1 }
        }
        return loads
    }

    func text(_ key: String, of peer: ReplicaID) -> String? {
        cluster.gossip.text(key, of: peer)
    }

    /// Publishes this node's state and features by gossip. Peers use them to choose replicas.
    mutating func describeSelf() {
        announceVersions()
        cluster.describe("state", Array(state.rawValue.utf8))
        cluster.describe("disk", Array((storage.disk.isLow ? "low" : "ok").utf8))
        cluster.describe("zone", Array(configuration.zone.utf8))
        // No peer reads this key, but status has shown it under `says` since 0.1.0.
        cluster.describe("envelope", Array("1".utf8))
        cluster.describe(Node.lastAcceptsKey, Array("1".utf8))
    }

    // MARK: Appending

    /// Appends a frame and returns its end offset. `pending` is carried out when the frame is committed.
    @discardableResult
    mutating func append(_ record: Record, to id: JournalID, then pending: Pending) -> UInt64 {
        let end = journals.append(record, to: id)
        journals.follow(id, by: pending)
        switch record {
        case .open, .takeover, .replicas, .seal, .retire:
            // These frames change the core's state, which the caller may query next, so pass them on at once.
            journals.noteClusterFrame(in: id)
            writeAppended()
        default: break
        }
        return end
    }

    /// Passes the unwritten frames to the core, so that a turn's frames go to the disk and the replicas in one batch.
    mutating func writeAppended() {
        while let id = journals.popUnwritten() {
            guard let new = journals.takeUnwritten(of: id), !new.bytes.isEmpty else { continue }
            let accepted = new.accepts.filter { queue.contains($0) }
            let segment = queue.segments.add(new.bytes, at: new.start, messages: accepted.count, now: now.instant)
            for key in accepted { queue[key].segment = segment }
            journals.hasWritten = true
            carryOut(cluster.handle(.append(id, new.bytes, hasClusterFrames: new.hasClusterFrames), at: now.instant))
        }
    }

    // MARK: Committing

    mutating func committed(_ id: JournalID, upTo offset: UInt64) {
        guard journals.isOwned(id) else { return }
        journals.committed(id, upTo: offset)
        while let pending = journals.popCommitted(of: id) { follow(pending, in: id) }
        retireIfFinished(id)
        for damaged in storage.damage.journals { setAsideIfMoved(damaged) }
    }

    private mutating func follow(_ pending: Pending, in id: JournalID) {
        switch pending {
        case .opened: opened(id)
        case .tookOver: tookOver(id)
        case .accepted(let key, let since, let note): acceptCommitted(key, since: since, note)
        case .piece(let stream, let bytes): turn.emit(.streamDurable(stream, bytes: bytes))
        case .attempt(let connection, let transaction):
            guard outbound.transactions.contains(SlabKey(number: transaction)) else { return }
            outbound.transactions[SlabKey(number: transaction)].committed = now.instant
            turn.emit(.attemptCommitted(connection, transaction: transaction))
        case .outcome(let key, let record, let facts, let notice, let ticket):
            outcomeCommitted(key, record, facts, notice: notice, ticket)
        case .command(let key, let verb, let record, let ticket):
            commandCommitted(key, verb, record, ticket)
        case .kept(let key, let record, let asker): keptCommitted(key, record, asker)
        case .cursor(let ticket):
            journals[id]?.producer.uncommitted -= 1
            turn.emit(.recorded(ticket, refused: nil))
        case .nothing: break
        }
    }

    private mutating func opened(_ id: JournalID) {
        turn.log(.opened(id))
        moveOn()
        if let current = journals.current, current != id { rollIfFull() }
        appendFirstCursor(to: id)
        // Seal the journal unless it takes clients' mail. It may be a producer's, have opened too late, or been empty at start-up.
        sealIfUnused(id)
    }

    // MARK: Rolling and retiring

    /// Opens the next journal in advance, and switches to it when the current one is full or is being handed over.
    mutating func rollIfFull() {
        guard let id = journals.current, state == .serving else { return }
        let limit = transfers.contains(id) ? 0 : configuration.journalLimit.bytes
        // Rotate at half of what a checkpoint can list. The other half is left for open streams, bounces and delay warnings.
        let mostUnfinished = configuration.compaction.capacity / 2
        let (end, unfinished) = (journals.end(of: id), journals.retainedCount(in: id))
        if journals.upcoming == nil, end >= limit / 4 * 3 || unfinished >= mostUnfinished / 4 * 3 {
            openJournal()
        }
        guard let next = journals.upcoming, isActive(next),
            end >= limit || unfinished >= mostUnfinished || isLacking(id)
        else { return }
        journals.moveOn()
        checkReplicaSpace()
        sealIfUnused(id)
    }

    /// Seals a journal that is no longer used for new mail, once its open streams have ended.
    mutating func sealIfUnused(_ id: JournalID) {
        guard id != journals.current, id != journals.upcoming, let journal = journals[id], !journal.isSealed,
            journal.openStreams == 0,
            isActive(id)
        else { return }
        journals[id]?.isSealed = true
        append(.seal, to: id, then: .nothing)
    }

    mutating func retireIfFinished(_ id: JournalID) {
        guard journals.isFinished(id) || (has(.retireUnfinished) && id != journals.current), isActive(id),
            isCollected(id)
        else {
            return
        }
        append(.retire, to: id, then: .nothing)
        journals[id]?.hasRetire = true
    }

    // MARK: Disk space

    mutating func diskSpace(free: ByteCount, total: ByteCount) {
        storage.watch.hasResponded = true
        storage.disk.measured(free: free, total: total)
        setDiskLow(storage.disk.isBelowMark(configuration))
        if storage.disk.isLow { removeCancelled() } else { moveOn() }
    }

    mutating func setDiskLow(_ isLow: Bool) {
        if isLow != storage.disk.isLow { turn.log(isLow ? .diskLow(free: storage.disk.free) : .diskOK) }
        storage.disk.isLow = isLow
        describeSelf()
    }

    /// Updates whether a majority of the current journal's replicas has space for new mail (`architecture.md`, 'Storage
    /// rules').
    mutating func checkReplicaSpace() {
        journals.hasRoom = true
        guard let current = journals.current, let replicas = cluster.journals[current]?.replicas, replicas.count > 1
        else { return }
        let low = replicas.count { $0 != configuration.replica && text("disk", of: $0) == "low" }
        journals.hasRoom = replicas.count - low > replicas.count / 2
    }
}
