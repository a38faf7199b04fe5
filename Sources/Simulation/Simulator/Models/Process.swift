import Cluster
import Journal
import Node
import Primitives

/// Starts a node's process from the state of its disk, and ends it.
extension Simulation {
    /// Recovers a new node from the disk and starts it.
    func boot(_ machine: Machine) {
        guard machine.node == nil, violation == nil, mayBoot(machine) else { return }
        machine.discardProcessState()
        machine.processNumber += 1
        machine.incarnation += 1
        machine.hasPower = true
        totals.nodeStarts += 1
        machine.configuration.seed = random.next()
        machine.configuration.replica = machine.replica
        machine.configuration.incarnation = machine.incarnation
        machine.configuration.versions = VersionGate(
            readableVersions: machine.installedBuildVersions, diskVersion: machine.disk.clusterVersion,
            isNewCluster: machine.disk.isNewCluster)
        machine.advertisedVersions = machine.configuration.versions.helloVersionRange
        let now = machine.now(scheduler.now)
        logTrace(
            "\(machine.name) starts (process \(machine.processNumber)), journals: \(machine.disk.journals.map(\.abbreviation))"
        )
        machine.node = Node(configuration: machine.configuration, at: now)
        do {
            try machine.node?.recover(records: machine.disk.encodedClusterRecords)
        } catch {
            return fail("\(machine.name): the records can't be read: \(error)")
        }
        // After a single node restarts, all its open attempts are orphaned, even without a takeover frame.
        if machines.count == 1 { oracle.attemptsOpenAtTakeover.formUnion(oracle.openAttempts) }
        machine.node?.recover(acquainted: machine.disk.knownPeers.sorted())
        machine.node?.recover(progress: machine.disk.progress, previousIncarnation: 0, at: now)
        for (_, tombstone) in machine.disk.tombstones.sorted(by: { $0.key < $1.key }) {
            machine.node?.recover(tombstone: tombstone)
        }
        checkAcknowledgedEpochsKept(machine)
        for journal in machine.disk.journals { recover(journal, machine, now) }
        recoverCrashes(of: machine, at: now)
        recordDurableFrames(machine)
        var effects: [NodeEffect] = []
        machine.node?.start(at: now, into: &effects)
        openSuppressionStore(machine)
        enqueueEvent(machine, .publishGossip("address", Array("\(machine.name).example:2526".utf8)))
        enqueueEvent(machine, .diskSpace(free: diskFree(machine), total: plan.diskCapacity))
        checkOwnershipAndCommits(machine)
        perform(effects, machine)
        for other in machines where other !== machine { connectSoon(machine, other) }
        processInbox(machine)
    }

    /// Invariant 2: the disk must still have every epoch that the node has acknowledged to a peer.
    private func checkAcknowledgedEpochsKept(_ machine: Machine) {
        for (journal, epoch) in machine.disk.acknowledgedEpochs where journalOracles[journal]?.isRetired == false {
            let promised = machine.disk.promises[journal]?.epoch ?? 0
            if promised < epoch {
                fail(
                    "I2: \(machine.name) starts at \(promised) of \(journal.abbreviation), having answered for \(epoch)"
                )
            }
        }
    }

    func bootSoon(_ machine: Machine, within longest: Duration) {
        let process = machine.processNumber
        scheduler.after(random.duration(acrossOrdersOf: min(.milliseconds(5), longest)...longest)) { [unowned self] in
            if machine.processNumber == process { boot(machine) }
        }
    }

    private func recover(_ journal: JournalID, _ machine: Machine, _ now: Now) {
        let disk = machine.disk
        let isMarked = disk.files[journal]?.isMarkedDamaged ?? disk.damagedJournalsWithoutFile.contains(journal)
        machine.node?.recover(
            journal: journal, promise: disk.promises[journal], isMarkedDamaged: isMarked, at: now)
        var found: [JournalOracle.FramePosition] = []
        do {
            let result = try scanJournal(
                journal, length: disk.length(journal), afterDamage: .resynchronize,
                read: { offset, count in disk.read(journal, at: offset, count: count) },
                frame: {
                    found.append(JournalOracle.FramePosition(epoch: $0.header.epoch, offset: $0.offset))
                    checkReadable(found[found.count - 1], of: journal, machine)
                    machine.node?.recover(frame: $0, of: journal)
                })
            if let damage = result.damage {
                logTrace("  \(journal.abbreviation): \(damage)\(result.hasFramesAfterDamage ? ", frames follow" : "")")
            }
            let committed = journalOracles[journal]?.committedEndOffset ?? 0
            if machines.count == 1, result.intactPrefixEnd < committed, journalOracles[journal]?.isDamaged == false {
                fail(
                    "journal \(journal.abbreviation) was committed up to \(committed), and the scan ends at \(result.intactPrefixEnd)"
                )
            }
            let durableEnd = isMarked ? nil : disk.progress.durableEnds[journal]
            if result.intactPrefixEnd < durableEnd ?? 0, disk.isIntact(journal),
                journalOracles[journal]?.isDamaged != true
            {
                fail("\(machine.name) takes its intact copy of \(journal.abbreviation) for shortened")
            }
            let repair = try machine.node?.finishRecovery(journal: journal, scan: result, durableEnd: durableEnd) {
                frame in
                _ = try scanJournal(
                    journal, length: disk.length(journal), afterDamage: .resynchronize,
                    read: { offset, count in disk.read(journal, at: offset, count: count) }, frame: frame)
            }
            guard let repair else { return }
            carryOut(repair, journal, disk)
            if repair == .leaveForSalvage { applySalvaged(found, journal, from: committed) }
        } catch {
            fail("the scan of \(journal.abbreviation) threw \(error)")
        }
    }

    /// Tells the oracle to treat the uncommitted frames that survived after a damaged part as committed. Skips accepts whose
    /// content is incomplete.
    private func applySalvaged(_ places: [JournalOracle.FramePosition], _ journal: JournalID, from committed: UInt64) {
        for place in places where place.offset >= committed {
            guard let chronicle = journalOracles[journal], let frame = chronicle.writtenFrames[place],
                !chronicle.lacksContent(frame.record, among: places)
            else { continue }
            let key = FrameKey(journal: journal, epoch: place.epoch, offset: place.offset)
            oracle.apply(frame.record, key, end: frame.end, at: clock)
        }
    }

    private func carryOut(_ repair: JournalFileRepair, _ journal: JournalID, _ disk: SimulatedDisk) {
        disk.files[journal]?.hasUndetectedDamage = false
        switch repair {
        case .none: break
        case .leaveForSalvage: break
        case .truncate(let end, let isMarked):
            logTrace("  \(journal.abbreviation) is cut to \(end)\(isMarked ? " and marked" : "")")
            if isMarked { disk.files[journal]?.isMarkedDamaged = true }
            disk.truncate(journal, to: end)
        }
        disk.changedJournals.insert(journal)
    }

    /// Kills the process at once, discarding everything in its memory.
    func killProcess(_ machine: Machine, losing loss: SimulatedDisk.CrashDataLoss, restarts: Bool = true) {
        guard machine.node != nil else { return }
        let waiting = machine.pendingSubmissions.mapValues(\.clientMessage)
            .merging(machine.pendingAdmissions) { first, _ in first }
            .sorted { $0.key.number < $1.key.number }.map(\.value)
        machine.discardProcessState()
        machine.hasPower = loss == .nothing
        var chance = random
        machine.disk.simulateCrash(
            losing: loss, mayTear: { mayLeaveTornWrite($0, of: machine) },
            isSyncedAtStart: !plan.configuration.mutations.contains(.restartUnsynced), &chance)
        random = chance
        // Recount the disk's frames, because a truncation that was requested may not have happened.
        for journal in machine.disk.files.keys {
            machine.disk.files[journal]?.recordedFrameCount = 0
            machine.disk.changedJournals.insert(journal)
        }
        for id in links.keys.filter({ $0.machine == machine.index }).sorted() { closeAfterProcessDeath(id) }
        endConnections(of: machine)
        if machines.count == 1, rollFault(.flippedBits, 0.3) { corruptOnlyCopy(machine) }
        if machines.count > 1, rollFault(.flippedBits, 0.3) { corruptRandomCopies(machine) }
        recordDurableFrames(machine)
        for letter in waiting { connectionBroke(letter) }
        if restarts { bootSoon(machine, within: areFaultsHealed ? .milliseconds(500) : plan.maximumDowntime) }
    }

    /// Flips bits in a journal of a single node, and exempts the affected messages from the guarantees.
    private func corruptOnlyCopy(_ machine: Machine) {
        guard !machine.disk.files.isEmpty else { return }
        let journal = random.pick(machine.disk.files.keys.sorted())
        guard let offset = machine.disk.flipBits(journal, &random) else { return }
        let hit = oracle.markDamaged(journal, at: offset)
        journalOracles[journal]?.isDamaged = true
        logTrace(
            "bits flip in \(journal.abbreviation) at \(offset): frame of \(hit.map(\.abbreviation).joined(separator: ", "))"
        )
    }

    /// Crashes the machine by a power loss or a kill, chosen at random among those that the plan enables.
    func injectRandomCrash(_ machine: Machine) {
        guard machine.node != nil, !areFaultsHealed, !isAwaitingRevertDetection else { return }
        let kinds = [Fault.powerLoss, .kill].filter { plan.faults.contains($0) }
        guard !kinds.isEmpty else { return }
        crash(random.pick(kinds), machine)
    }

    func crash(_ kind: Fault, _ machine: Machine) {
        guard machine.node != nil else { return }
        countFault(kind)
        logTrace("\(machine.name): \(kind.rawValue)")
        killProcess(machine, losing: kind == .powerLoss ? .unsynced : .nothing)
    }

    func diskFree(_ machine: Machine) -> ByteCount {
        let used = machine.disk.usedBytes
        return machine.disk.isFull ? 0 : ByteCount(bytes: plan.diskCapacity.bytes - min(plan.diskCapacity.bytes, used))
    }
}
