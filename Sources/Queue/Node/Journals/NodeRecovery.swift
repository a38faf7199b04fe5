package import Cluster
package import Journal
package import Primitives

/// Start-up: rebuilds the queue from the frames on disk, and claims each journal (`protocol.md`, 'Restart').
extension Node {
    /// Restores the disks that this node has been in contact with.
    package mutating func recover(acquainted: [ReplicaID]) { cluster.recover(acquainted: acquainted) }

    /// Restores the stored progress, and starts revert detection. Call it after `recover(acquainted:)`.
    package mutating func recover(progress: DiskProgress, previousIncarnation: UInt64, at now: Now) {
        cluster.recover(progress, previousIncarnation: previousIncarnation, at: now.instant)
    }

    package mutating func recover(tombstone: Tombstone) { cluster.recover(tombstone) }

    /// Registers a journal and its promise, before its frames are passed in. A promise may exist without frames.
    package mutating func recover(journal id: JournalID, promise: Promise?, isMarkedDamaged: Bool, at now: Now) {
        turn.advance(to: now)
        recovery.add(id, promise: promise, isWhole: !isMarkedDamaged)
        journals.add(id)
        identifiers.raise(to: id.ulid)
    }

    /// Applies one frame. Frames after damage are skipped here, and read again by `finishRecovery`.
    package mutating func recover(frame: ScannedFrame, of id: JournalID) {
        if recovery.append(frame, to: id) { fold(frame, of: id) }
    }

    /// Completes a journal's recovery after its file was read, and returns the repair that the file needs.
    ///
    /// - Parameters:
    ///   - durableEnd: The journal's entry in `DiskProgress.durableEnds`.
    ///   - readAgain: Passes all frames once more, to salvage messages from a damaged file.
    package mutating func finishRecovery(
        journal id: JournalID, scan: ScanResult, durableEnd: UInt64? = nil,
        readAgain: ((ScannedFrame) -> Void) throws -> Void
    ) rethrows -> JournalFileRepair {
        var scan = scan
        if let durableEnd, !isMutationEnabled(.shortFileWhole) { scan.checkForTruncation(end: durableEnd) }
        let (repair, salvaged) = try recovery.planRepair(
            of: id, scan: scan, readAgain: readAgain, &damage, configuration, turn)
        if let salvaged { takeSalvaged(salvaged, of: id) }
        return repair
    }

    /// Passes the recovered journals to the core, which claims them. A journal for new mail is opened once the disk is
    /// known to have space.
    package mutating func start(at time: Now, into effects: inout [NodeEffect]) {
        turn.advance(to: time)
        turn.swapEffectBuffer(&effects)
        defer { turn.swapEffectBuffer(&effects) }
        for (id, found) in recovery.finish(&turn) {
            if found.hasFramesAfterDamage, !found.isRetired {
                journals[id]?.setAside()
                damage.add(id)
            } else {
                // A retired journal has no unfinished messages, even if damage hides their outcomes.
                if found.isRetired { forgetMessages(of: id) }
                cluster.recover(id, copy: found.copy, promise: found.promise, at: now.instant)
                if let held = journals[id], !held.isSealed, found.copy.replicas?.count ?? 1 > 1 {
                    duplicates.lostPeerReports.awaitTakeover(of: id, from: held.acceptingNodeIndex)
                }
                if found.copy.isEmpty, configuration.replicas == 1, cluster.otherNodes.isEmpty {
                    perform(cluster.deleteEmptyJournal(id, at: now.instant))
                }
            }
        }
        duplicates.expectResubmissionsAfterStart(journals, cluster, at: now.instant)
        state = .serving
        publishState()
        applyRecords()
        tick()
    }

    // MARK: Taking over

    /// Completes a committed takeover: schedules the journal's messages, and applies `delivery.uncertain` to the
    /// uncertain ones.
    mutating func completeTakeover(_ id: JournalID) {
        guard let held = journals[id], held.scan == nil, !held.isTakenOver else { return }
        journals[id]?.completeTakeover()
        let keys = journals.unfinished(in: id, queue)
        if journals.hasProducer(id) { journals[id]?.producer.track(only: keys) }
        let uncertain = keys.filter { queue.hasOpenAttempt($0) }
        let unanswered = markUnanswered(among: keys, in: id)
        recordTakeover(id, keys.count, uncertain: Set(uncertain + unanswered).count)
        duplicates.confirmAccepts(in: id, cluster, &turn)
        for key in uncertain {
            markOpenAttempts(of: key)
            if !isMutationEnabled(.uncertainUnlisted) { queue[key].markUncertain() }
        }
        // Apply late outcomes to all messages, including those that a former owner has held as uncertain.
        for key in keys where queue.contains(key) { commitLateOutcomes(key) }
        if case .released = held.predecessor, !isMutationEnabled(.releasedResent) {
            awaitLateOutcomes(of: uncertain.filter { queue.contains($0) }, in: id)
        }
        // Only a known refusal or twin can hold a message: the other clients may well have got their 250.
        var doubled = held.refusedSubmissions
        if !unanswered.isEmpty {
            let twins = duplicates.accepts.duplicatedMessageIDs(in: id, at: now.instant)
            doubled.formUnion(twins.intersection(unanswered.filter { queue.contains($0) }.map { queue[$0].id }))
        }
        for key in keys
        where queue.contains(key) && doubled.contains(queue[key].id) && !queue.hasOpenAttempt(key) {
            let unfinished = queue[key].recipients.indices.filter { !queue[key].recipients[$0].isFinished }
            decideUncertain(
                key, unfinished,
                because: held.refusedSubmissions.contains(queue[key].id)
                    ? "it was rejected while this node was disconnected, and may have been resubmitted through another node"
                    : DuplicateCause.twin.rawValue)
        }
        transfers.retryStranded(&queue, journals, cluster, now)
        waits.ruleFreshness.recordGainedJournal()
        for key in keys where queue.contains(key) { queue.schedule(key) }
        if state == .serving { beginDueTries() }
        // If all messages are finished already, no later event would retire the journal.
        retireIfFinished(id)
    }

    private mutating func recordTakeover(_ id: JournalID, _ count: Int, uncertain: Int) {
        guard let held = journals[id] else { return }
        statistics.count(\.takeovers)
        let from = held.lastWriter
        transfers.recordTakeover(of: id, from: from, at: now.instant)
        journals[id]?.recordWriter(configuration.replica.node)
        let took = now.instant - held.ownedSince
        turn.log(.takeover(id, epoch: held.epoch, from: from, messages: count, uncertain: uncertain, took: took))
        guard from != configuration.replica.node else { return }
        journals[id]?.awaitFirstDelivery(takenFrom: from)
        statistics.add(
            NodeStatus.Takeover(
                journal: id, epoch: held.epoch, from: from, at: now.wall, messages: count, uncertain: uncertain))
    }

    /// Logs the first delivery after a takeover, which ends the outage from a user's point of view.
    mutating func logFirstDelivery(_ id: JournalID) {
        guard let held = journals[id] else { return }
        journals[id]?.recordFirstDelivery()
        transfers.recordDelivery(from: id)
        let after = now.instant - held.ownedSince
        turn.log(.firstDeliveryAfterTakeover(id, after: after))
        statistics.recordFirstDelivery(id, epoch: held.epoch, after: after)
    }

    /// Marks recipients that may have been delivered as uncertain, and holds them if configured (`queue.md`,
    /// 'Uncertain').
    mutating func decideUncertain(
        _ key: MessageKey, _ recipients: [Int],
        because reason: String = "the node stopped before this attempt's result was recorded"
    ) {
        if !isMutationEnabled(.uncertainUnlisted) { queue[key].markUncertain() }
        statistics.recordUncertain(recipients, of: key, reason: reason, queue, journals, &turn)
        queue[key].closeAttempts(of: recipients)
        if configuration.uncertain == .hold, !isMutationEnabled(.uncertainNotHeld) {
            let hold = Hold(.uncertain, by: Node.systemActorName, reason: "it may have been delivered already")
            journals.appendHolds(recipients.map { ($0, hold) }, of: key, &queue, now)
        }
    }

}
