import Cluster
import Journal
import Node
import Primitives

/// Carries out a node's effects, and checks each against the invariants.
extension Simulation {
    func carryOut(_ effect: NodeEffect, _ machine: Machine) {
        switch effect {
        case .cluster(let request): carryOut(request, machine)
        case .readContent(let ticket, let content, let limit):
            machine.disk.enqueue(.readContent(ticket, content, limit: limit))
        case .versionActive(let versions, let peers): activateVersions(versions, with: peers, machine)
        case .admission(let ticket, let refusal): admissionAnswered(ticket, refusal, machine)
        case .answer(let ticket, let answer): submissionAnswered(ticket, answer, machine)
        case .streamDurable(let stream, let bytes): machine.durableBytesByStream[stream]? += bytes
        case .streamLost(let stream): machine.durableBytesByStream[stream] = nil
        case .findHosts(let upstream, let domain): findHosts(of: domain, by: upstream, machine)
        case .connect(let connection, let upstream, let target, _): connect(connection, upstream, target, machine)
        case .transact(_, let transaction) where poisonMessageIDs.contains(transaction.message):
            crash(machine, on: transaction.message)
        case .transact(let connection, let transaction): beginTransaction(connection, transaction, machine)
        case .attemptCommitted(let connection, let transaction): attemptCommitted(connection, transaction, machine)
        case .interrupt(let connection, let transaction): interrupt(connection, transaction, machine)
        case .close(let connection): close(connection, machine)
        case .commandAnswer(let ticket, let answer): commandAnswered(ticket, answer, machine)
        case .writeAnswer(let ticket, let refused): handleRecordResult(ticket, refused, machine)
        case .responseNoted(_, _, let note): machine.notedResponses.insert(note.id)
        case .suppressions(let request): carryOut(request, machine)
        case .diskForgotten, .asked, .answered, .quarantineChanged: break
        case .log(let logEvent): observe(logEvent, machine)
        case .drainRequested: drainRequested(machine)
        case .drainSessions: drainSessions(machine)
        case .admitSessions: cancelWaitForClients(machine)
        case .drained: handleDrained(machine)
        }
    }

    private func carryOut(_ request: ClusterRequest, _ machine: Machine) {
        switch request {
        case .send(let peer, let message):
            if case .release(let epochs) = message { recordReleases(epochs, machine) }
            send(message, to: peer, from: machine)
        case .disk(let request):
            let request = fillingGapsWithZeros(request)
            check(request, machine)
            machine.disk.enqueue(.request(request))
        case .rememberPeerDisk(let peer): machine.disk.enqueue(.recordKnownPeer(peer))
        case .probePort(let peer): probePort(peer, by: machine)
        case .exitProcess(let reason): fail("\(machine.name) stops: \(reason)")
        }
    }

    private func check(_ request: DiskRequest, _ machine: Machine) {
        switch request {
        case .storePromise(let journal, let promise, _):
            // Compare with the disk's queued or stored promise: a promise that a power loss erased before its sync does not count.
            let before = machine.disk.latestPromise(journal)?.epoch ?? 0
            if promise.epoch < before {
                fail("I2: \(machine.name) promises epoch \(promise.epoch) of \(journal.abbreviation) after \(before)")
            }
        case .write(let journal, let offset, let bytes, _): checkWrittenFrames(bytes, of: journal, at: offset, machine)
        case .truncate(let journal, let end, _):
            checkTruncation(journal, to: end, machine)
            forgetHolders(journal, from: end, machine.disk)
        case .writeTombstone(let tombstone, _):
            checkRetirementCommitted(tombstone.journal, machine)
            // A journal whose opening never committed is buried without being retired.
            if journalOracles[tombstone.journal]?.committedFrames.isEmpty == true {
                machine.disk.acknowledgedEpochs[tombstone.journal] = nil
            }
        case .setAsideAsDamaged(let journal):
            checkJournalRemovable(journal, "set aside")
            journalOracles[journal]?.isSalvaged = true
        case .compact(let journal, let checkpoint, _): checkCompaction(of: journal, checkpoint: checkpoint, machine)
        case .setAsideForRequeue(let journal):
            // A node may set a needed copy aside only if its disk's revert was detected late. Skip this journal's checks then.
            if didRestartBeforeRevertDetection || hasLateWitnessCostMajority(of: journal, at: machine) {
                journalOracles[journal]?.isDamaged = true
                journalOracles[journal]?.isRescued = true
                return
            }
            guard let chronicle = journalOracles[journal], !chronicle.committedFrames.isEmpty else { return }
            guard !chronicle.isRetired else { return chronicle.isRescued = true }
            fail("\(machine.name) sets its copy of \(journal.abbreviation) aside")
        case .writeWithGaps, .forgetTombstone, .markDamaged, .clearDamagedMark, .read, .scan, .storeRecords,
            .storeProgress, .storeDiskVersion:
            break
        }
    }

    private func recordReleases(_ epochs: [JournalEpoch], _ machine: Machine) {
        // After a revert of its disk, a node may claim and release an epoch that its dead process owned.
        for item in epochs where journalOracles[item.journal]?.ownersByEpoch[item.epoch] == machine.ownerIdentity {
            guard journalReleases[item] == nil else { continue }
            journalReleases[item] = (scheduler.now, machine.index, machine.processNumber)
        }
    }

    private func observe(_ logEvent: LogEvent, _ machine: Machine) {
        switch logEvent {
        case .takeover(let journal, let epoch, _, _, _, _):
            totals.takeovers += 1
            checkTakeover(journal, epoch, machine)
        case .result(let result) where result.status == .expired: totals.expired += 1
        case .mailStranded(let journal, _, _):
            let epoch = machine.node?.owner(of: journal)?.epoch ?? 0
            strandedJournals.insert(JournalEpoch(journal, epoch))
        case .handedOver(let journal, let epoch): checkHandover(journal, epoch, machine)
        case .ruled(let rule): if case .sender = rule.subject { senderHolds.append(rule) }
        case .lateOutcome: totals.lateOutcomes += 1
        case .upstreamEjected(let name, _, _, _): ejectedUpstreams.insert(name)
        case .journalRetired: totals.retiredCopies += 1
        case .diskStalled: checkDiskStallReport(machine)
        case .diskReverted where machine.disk.revertCount == 0: fail("\(machine.name) takes its disk for reverted")
        case .diskReverted: machine.disk.revertDetectionCount += 1
        default: break
        }
    }

    // MARK: Frames

    /// Parses the frames of a write independently of the node, and checks them. The first node to write a frame must
    /// own its epoch, and all others must write the same frame.
    private func checkWrittenFrames(_ bytes: [UInt8], of journal: JournalID, at offset: UInt64, _ machine: Machine) {
        var index = 0
        while index < bytes.count {
            let place = offset + UInt64(index)
            guard bytes.count - index >= FrameHeader.size,
                case .header(let header) = FrameHeader.parse(bytes, at: index, journal: journal, offset: place),
                index + header.frameLength <= bytes.count
            else { return fail("what is written to \(journal.abbreviation) at \(place) is no whole frame") }
            let key = JournalOracle.FramePosition(epoch: header.epoch, offset: place)
            if header.isGap {
                checkCompactionGap(header, at: place, of: journal, machine)
            } else if let known = journalOracles[journal]?.writtenFrames[key] {
                if known.checksum != header.bodyChecksum || known.end != place + UInt64(header.frameLength) {
                    fail("I3: two frames of \(journal.abbreviation) at \(place) in epoch \(header.epoch)")
                }
                checkReadable(key, of: journal, machine)
                if case .outcome(let outcome) = known.record { dropSupersededLateOutcomes(outcome, journal, machine) }
            } else {
                recordFirstWrite(header, bytes, index, journal, place, machine)
            }
            index += header.frameLength
        }
    }

    private func recordFirstWrite(
        _ header: FrameHeader, _ bytes: [UInt8], _ index: Int, _ journal: JournalID, _ place: UInt64,
        _ machine: Machine
    ) {
        let body = index + FrameHeader.size..<index + header.frameLength
        guard
            let record = try? Frame.decodeRecord(
                kind: header.kind, body: bytes, in: body, at: place + UInt64(FrameHeader.size), content: .kept)
        else { return fail("a frame that \(journal.abbreviation) gets can't be read") }
        logTrace("      \(machine.name) \(journal.abbreviation)@\(place) epoch \(header.epoch): \(record.summary)")
        guard let owner = journalOracles[journal]?.ownersByEpoch[header.epoch] else {
            return fail(
                "\(machine.name) writes a frame of \(journal.abbreviation) in epoch \(header.epoch), which nobody owns")
        }
        if owner != machine.ownerIdentity {
            fail("\(machine.name) writes a new frame of \(journal.abbreviation) in epoch \(header.epoch) of \(owner)")
        }
        let key = JournalOracle.FramePosition(epoch: header.epoch, offset: place)
        let frame = JournalOracle.Frame(
            record: record, end: place + UInt64(header.frameLength), checksum: header.bodyChecksum,
            version: machine.advertisedVersions.lowerBound)
        journalOracles[journal]?.recordWrite(frame, at: key)
        checkWritten(record, in: journal, machine)
        if case .outcome(let outcome) = record { dropSupersededLateOutcomes(outcome, journal, machine) }
        oracle.recordUncommittedFrame(
            FrameKey(journal: journal, epoch: header.epoch, offset: place), about: record.messages)
    }

    /// Forgets the late outcomes that an owner's outcome frame supersedes.
    private func dropSupersededLateOutcomes(_ outcome: OutcomeRecord, _ journal: JournalID, _ machine: Machine) {
        guard !machine.lateOutcomes.isEmpty else { return }
        for result in outcome.results {
            let place = LateOutcomeKey(journal: journal, message: outcome.message, recipient: result.recipientIndex)
            machine.lateOutcomes[place] = nil
        }
    }

    /// Checks that a journal is removed only when each of its messages is finished, or is in another journal.
    func checkJournalRemovable(_ journal: JournalID, _ how: String) {
        for id in oracle.messageIDsInOrder {
            guard let message = oracle.messages[id], message.journals.contains(journal), message.isDeliveryOwed,
                !message.isFinished, !message.isDamaged
            else { continue }
            let elsewhere = message.journals.contains { other in
                other != journal && journalOracles[other]?.isRetired == false
                    && journalOracles[other]?.isSalvaged == false
            }
            if !elsewhere { fail("I5: \(journal.abbreviation) is \(how) with \(id) unfinished in it") }
        }
    }
}
