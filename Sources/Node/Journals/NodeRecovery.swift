package import Cluster
package import Journal
package import Primitives
internal import SMTP

/// What start-up must do with a journal's file before the node starts.
package enum Repair: Hashable, Sendable {
    case none
    /// Nothing behind this can be trusted. Marked: first, durably, as a copy that is not whole (`protocol.md`, 'Damaged copy').
    case cut(to: UInt64, isMarked: Bool)
    /// Of a node alone: its messages are moved, then it is set aside.
    case leave
}

/// What start-up found, until everything is handed to the cluster's core.
struct Recovery: Sendable {
    struct Found: Sendable {
        var promise: Promise?
        var copy = JournalCopy()
        var isRetired = false
        /// Damage with intact frames behind it, of a node alone.
        var isTorn = false
    }

    var journals: [JournalID: Found] = [:]
    /// For the beginning.
    var effects: [NodeEffect] = []
    var isOver = false
}

/// Start-up: the frames that were found become the queue again, and each journal is claimed (`protocol.md`, 'Restart').
extension Node {
    /// The disks that this node had met before.
    package mutating func recover(acquainted: [ReplicaID]) { cluster.recover(acquainted: acquainted) }

    package mutating func recover(tombstone: Tombstone) { cluster.recover(tombstone) }

    /// Announces a journal and its promise, before its frames; a promise may stand alone.
    package mutating func recover(journal id: JournalID, promise: Promise?, isMarkedDamaged: Bool, at now: Now) {
        present = now
        storage.recovery.journals[id] = Recovery.Found(promise: promise)
        storage.recovery.journals[id]?.copy.isWhole = !isMarkedDamaged
        journals[id] = HeldJournal(id)
        identifiers.raise(to: id.ulid)
    }

    /// Takes one frame. What stands behind a gap is read once more by `recovered`.
    package mutating func recover(frame: ScannedFrame, of id: JournalID) {
        guard let found = storage.recovery.journals[id] else { return }
        guard frame.offset == found.copy.end else { return }
        storage.recovery.journals[id]?.copy.append(frame)
        if case .retire = frame.record { storage.recovery.journals[id]?.isRetired = true }
        fold(frame, of: id)
    }

    /// The file was read to its end, as `scan` says.
    ///
    /// - Parameter readAgain: Hands over all frames once more, for what can be saved of a file with gaps.
    package mutating func recovered(
        journal id: JournalID, scan: ScanResult, readAgain: ((ScannedFrame) -> Void) throws -> Void
    ) rethrows -> Repair {
        guard let damage = scan.damage else { return .none }
        if has(.flipTakenForTorn), !scan.framesAfterDamage { return .cut(to: scan.end, isMarked: false) }
        storage.recovery.effects.append(.note(.damage(id, at: damage.at, reason: damage.description)))
        self.storage.damage.reports.append("journal \(id): \(damage.description)")
        // An empty copy may be one of many: whose it is stands in the frame that is gone.
        let isAlone = configuration.replicas == 1 && storage.recovery.journals[id]?.copy.replicas?.count ?? 1 == 1
        guard isAlone else {
            storage.recovery.journals[id]?.copy.isWhole = false
            return .cut(to: scan.end, isMarked: true)
        }
        // Nothing of it is left: cut, it would be an empty journal that nobody claims and nobody retires.
        guard scan.framesAfterDamage || scan.end == 0 else { return .cut(to: scan.end, isMarked: false) }
        var salvage = Salvage()
        try readAgain { salvage.add($0) }
        let report = salvage.finish(scan, tail: .torn)
        // Only a newer version may salvage what this one does not understand.
        guard report.unknownKinds.isEmpty else { return .leave }
        storage.recovery.journals[id]?.isTorn = true
        takeSalvaged(report, of: id)
        return .leave
    }

    /// Hands what was found to the cluster's core, which claims it. A journal for new mail is opened once the disk is known
    /// to have room.
    package mutating func start(at now: Now, into effects: inout [NodeEffect]) {
        present = now
        storage.recovery.isOver = true
        effects.append(contentsOf: storage.recovery.effects)
        storage.recovery.effects = []
        for (id, found) in storage.recovery.journals.sorted(by: { $0.key < $1.key }) {
            if found.isTorn, !found.isRetired {
                journals[id]?.isSealed = true
                journals[id]?.role = .setAside(moved: nil)
                storage.damage.journals.append(id)
            } else {
                // It was finished before the end of the process, whatever a gap hides.
                if found.isRetired { forgetMessages(of: id) }
                cluster.recover(id, copy: found.copy, promise: found.promise, at: now.instant)
                if journals[id]?.isSealed == false, found.copy.replicas?.count ?? 1 > 1 {
                    inbound.repeats.unsettled.append(id)
                }
                if found.copy.isEmpty, configuration.replicas == 1, cluster.otherNodes.isEmpty {
                    carryOut(cluster.abandon(id, at: now.instant), now, &effects)
                }
            }
        }
        storage.recovery.journals = [:]
        // Whoever's process ended meanwhile, this one's did.
        inbound.repeats.accepts.doubtAll()
        state = .serving
        describeSelf()
        applyRecords(now, &effects)
        tick(now, &effects)
    }

    // MARK: Taking over

    /// The takeover is committed: its messages move, the uncertain ones as configured.
    mutating func tookOver(_ id: JournalID, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let held = journals[id], held.scan == nil, !held.isTakenOver else { return }
        journals[id]?.isTakenOver = true
        journals[id]?.refused = []
        journals[id]?.usage.discardLooseBodies()
        let keys = unfinished(in: id)
        if journals.hasProducer(id) { journals[id]?.producer.window = keys }
        let uncertain = keys.filter { queue.hasOpenAttempt($0) }
        takenOver(id, keys.count, uncertain: uncertain.count, now, &effects)
        tellTaken(in: id, now, &effects)
        for key in uncertain {
            queue[key].isUncertain = !has(.uncertainUnlisted)
        }
        // Those that a former owner decided to hold among them.
        for key in keys where queue.contains(key) { useLateOutcomes(key, now, &effects) }
        if case .released = held.predecessor, !has(.releasedResent) {
            // Its process may still learn what became of the dots that it sent.
            for key in uncertain where queue.contains(key) {
                for position in queue.undecided(key) {
                    queue[key].recipients[position].state = .waiting(until: now.instant + Node.lateOutcomeTimeout)
                }
            }
        }
        for key in keys
        where queue.contains(key) && held.refused.contains(queue[key].id) && !queue.hasOpenAttempt(key) {
            let unfinished = queue[key].recipients.indices.filter { !queue[key].recipients[$0].isFinished }
            decideUncertain(
                key, unfinished,
                because: "it was rejected while this node was disconnected, and may have "
                    + "been resubmitted through another node",
                now, &effects)
        }
        retryStranded(now)
        for key in keys where queue.contains(key) { queue.schedule(key) }
        if state == .serving { beginDueTries(now, &effects) }
        // A journal of nothing but finished messages has nothing else that would retire it.
        retireIfFinished(id, now, &effects)
    }

    private mutating func takenOver(
        _ id: JournalID, _ count: Int, uncertain: Int, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        guard let held = journals[id] else { return }
        statistics.counters.takeovers += 1
        let from = held.lastWriter
        egress.noteTakeover(of: id, from: from, at: now.instant)
        journals[id]?.lastWriter = configuration.replica.node
        let took = now.instant - held.wonAt
        effects.append(
            .note(.takeover(id, epoch: held.epoch, from: from, messages: count, uncertain: uncertain, took: took)))
        guard from != configuration.replica.node else { return }
        journals[id]?.reclaimedFrom = from
        statistics.add(
            NodeStatus.Takeover(
                journal: id, epoch: held.epoch, from: from, at: now.wall, messages: count, uncertain: uncertain))
    }

    /// The first delivery after a takeover is what people wait for.
    mutating func noteReclaimed(_ id: JournalID, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let held = journals[id] else { return }
        journals[id]?.reclaimedFrom = nil
        egress.turnover[id] = nil
        let after = now.instant - held.wonAt
        effects.append(.note(.reclaimed(id, after: after)))
        statistics.delivered(id, epoch: held.epoch, after: after)
    }

    /// What may have been delivered is listed, and sent again or held (`queue.md`, 'Uncertain').
    mutating func decideUncertain(
        _ key: MessageKey, _ recipients: [Int],
        because reason: String = "the node stopped before this attempt's result was recorded", _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        queue[key].isUncertain = !has(.uncertainUnlisted)
        for position in recipients {
            let recipient = queue[key].recipients[position]
            statistics.counters.uncertain += 1
            statistics.recent.add(.uncertain, at: now.instant)
            effects.append(
                .note(
                    .result(
                        Note.Result(
                            id: queue[key].id, to: recipient.address.bytes, upstream: recipient.upstream, remote: "",
                            status: .uncertain, code: 0, enhanced: "",
                            reply: Array(reason.utf8),
                            attempt: recipient.openAttempt, delay: now.wall - queue[key].accepted, queued: .zero,
                            transaction: .zero, epoch: journals[queue[key].journal]?.epoch ?? 0, next: nil))))
            queue[key].recipients[position].openAttempt = 0
        }
        if configuration.uncertain == .hold, !has(.uncertainNotHeld) {
            appendHold(key, recipients, reason: "it may have been delivered already", now, &effects)
        }
    }
}
