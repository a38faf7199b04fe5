import Cluster
import Journal
import Primitives

/// The test oracle for one journal: every frame that any owner wrote, which disks hold it, what is committed, and who
/// owned each epoch. No node has this global view.
final class JournalOracle {
    /// The process that owned an epoch.
    struct Owner: Equatable, CustomStringConvertible {
        var node: String
        var process: Int

        var description: String { "\(node), process \(process)" }
    }

    struct Frame {
        var record: Record
        var end: UInt64
        var checksum: UInt32
        /// The cluster version that was active on the node that wrote the frame.
        var version: UInt32
        /// A bit set, by disk number, of the disks that synced the frame and have not truncated it.
        var holderDiskMask: UInt64 = 0
    }

    struct FramePosition: Hashable {
        var epoch: UInt64
        var offset: UInt64
    }

    let id: JournalID
    /// The latest committed replica set.
    private(set) var replicas: [ReplicaID]
    /// The replica set that the current owner uses, committed or not.
    private(set) var ownerReplicaSet: [ReplicaID]
    /// The replica set in each `open` or `replicas` frame, by the frame's position.
    private(set) var replicaSetsByPosition: [FramePosition: [ReplicaID]] = [:]
    var writtenFrames: [FramePosition: Frame] = [:]
    var committedFrames: [SimulatedDisk.FrameExtent] = []
    private(set) var ownersByEpoch: [UInt64: Owner] = [:]
    private(set) var newestEpoch: UInt64?
    var committedEpoch: UInt64 = 0
    var isRetired = false
    /// `eventsCollectedOffset` is the offset up to which events are collected. `messagesWithEvents` holds the messages
    /// that generate events, and `uncollectedEventFrames` holds the frames of those messages that lie after
    /// `eventsCollectedOffset`.
    var eventsCollectedOffset: UInt64 = 0
    var messagesWithEvents: Set<MessageID> = []
    var uncollectedEventFrames: [(end: UInt64, id: MessageID)] = []
    var uncollectedNotes: [(place: SimulatedDisk.FrameExtent, note: NoteRecord)] = []
    /// The number of committed messages from the journal's producer; nil if it has no producer.
    var producedMessageCount: UInt8?
    var isProducing = false
    var isProducerPaused = false
    var checkpointOffset: UInt64 = 0
    /// Whether the journal's only copy was damaged, which voids the guarantees for its frames.
    var isDamaged = false
    /// Whether the journal's messages were salvaged into another journal.
    var isSalvaged = false
    /// Whether a late detection of a revert has set a copy aside. Its node may then empty the copy, or bury the journal.
    var isRescued = false

    init(id: JournalID, replicas: [ReplicaID]) {
        self.id = id
        self.replicas = replicas
        ownerReplicaSet = replicas
    }

    var committedEndOffset: UInt64 { committedFrames.last?.end ?? 0 }
    /// Every disk that was ever in the journal's replica set.
    var pastAndPresentReplicas: Set<ReplicaID> {
        Set(replicas + ownerReplicaSet + replicaSetsByPosition.values.joined())
    }

    func recordOwnership(_ epoch: UInt64, by owner: Owner) {
        ownersByEpoch[epoch] = owner
        newestEpoch = max(newestEpoch ?? 0, epoch)
    }

    func recordWrite(_ frame: Frame, at place: FramePosition) {
        writtenFrames[place] = frame
        switch frame.record {
        case .open(let open): replicaSetsByPosition[place] = open.replicas
        case .replicas(let set): replicaSetsByPosition[place] = set
        default: break
        }
    }

    /// Forgets the committed frames from `index` on, because the journal's only copy has lost them. This can undo a `retire` frame.
    func dropCommittedFrames(from index: Int) {
        committedFrames.removeSubrange(index...)
        isRetired = committedFrames.contains { frame in
            if case .retire? = writtenFrames[FramePosition(epoch: frame.epoch, offset: frame.offset)]?.record {
                true
            } else {
                false
            }
        }
    }

    /// Whether `record` is the accept of a large message, and one of its `body` frames is missing from the readable `places`.
    func lacksContent(_ record: Record, among places: [FramePosition]) -> Bool {
        guard case .accept(let accept) = record, case .pieces(let stream, _) = accept.content else { return false }
        return writtenFrames.contains { place, frame in
            if case .body(stream, _) = frame.record { !places.contains(place) } else { false }
        }
    }

    func recordCommittedReplicas(_ set: [ReplicaID]) { replicas = set }

    func replaceOwnerReplicaSet(by set: [ReplicaID]) { ownerReplicaSet = set }

    func latestReplicaSet(in file: SimulatedDisk.File) -> [ReplicaID]? {
        replicaSetsByPosition.filter { place, _ in file.holds(place) }.max { $0.key.offset < $1.key.offset }?.value
    }

    /// Whether a majority remains, in both the committed and the owner's replica set, without the broken disks.
    func retainsMajority(losing isBroken: (ReplicaID) -> Bool) -> Bool {
        [replicas, ownerReplicaSet].allSatisfy { set in set.count { !isBroken($0) } > set.count / 2 }
    }
}

/// Checks the journals after every step (`protocol.md`, 'Invariants' 1 to 4, 8 and 9).
extension Simulation {
    // MARK: Owners and commits

    /// Inspects a node after it has handled an event: which journals it owns, and what it considers committed.
    func checkOwnershipAndCommits(_ machine: Machine) {
        guard machine.node != nil else { return }
        var owned: [(id: JournalID, replicas: [ReplicaID], epoch: UInt64)] = []
        machine.withNode { $0.forEachOwnedJournal { owned.append(($0, $1, $2)) } }
        for (id, replicas, epoch) in owned {
            checkOwner(id, replicas, epoch, machine)
            checkLeases(id, machine)
        }
        var committed: [(id: JournalID, epoch: UInt64, end: UInt64)] = []
        machine.withNode { node in
            node.forEachCommitOffset { id, epoch, end in
                let isNews =
                    end > journalOracles[id]?.committedEndOffset ?? 0 || epoch > journalOracles[id]?.committedEpoch ?? 0
                if isNews { committed.append((id, epoch, end)) }
            }
        }
        if committed.count > 1 { committed.sort { $0.id < $1.id } }
        for (id, epoch, end) in committed where journalOracles[id]?.isSalvaged == false {
            recordCommit(id, epoch: epoch, upTo: end, machine)
        }
    }

    private func checkOwner(_ id: JournalID, _ replicas: [ReplicaID], _ epoch: UInt64, _ machine: Machine) {
        let chronicle = journalOracles[id] ?? JournalOracle(id: id, replicas: replicas)
        if chronicle.newestEpoch.map({ epoch >= $0 }) ?? true { chronicle.replaceOwnerReplicaSet(by: replicas) }
        guard let known = chronicle.ownersByEpoch[epoch] else {
            logTrace("      \(machine.name) owns \(id.abbreviation) at epoch \(epoch)")
            journalOracles[id] = chronicle
            chronicle.recordOwnership(epoch, by: machine.ownerIdentity)
            return checkStaysRetired(chronicle, epoch, machine)
        }
        if known != machine.ownerIdentity {
            fail("I2: epoch \(epoch) of \(id.abbreviation) is owned by \(known) and by \(machine.ownerIdentity)")
        }
    }

    private func checkStaysRetired(_ chronicle: JournalOracle, _ epoch: UInt64, _ machine: Machine) {
        guard chronicle.isRetired, epoch > chronicle.committedEpoch, !chronicle.isDamaged,
            machine.node?.holdsRetiredCopy(chronicle.id) != true
        else { return }
        fail("I8: \(machine.name) owns \(chronicle.id.abbreviation) at epoch \(epoch) without its retire frame")
    }

    /// Whether the machine is not the journal's newest owner. A replaced owner may still append frames, but they never commit.
    func isStaleOwner(_ machine: Machine, _ id: JournalID) -> Bool {
        guard let newest = journalOracles[id]?.newestEpoch else { return false }
        return machine.node?.owner(of: id).map { $0.epoch < newest } ?? true
    }

    /// Checks invariant 1: one lease per journal. Time alone never starts a lease, so only the node that just acted needs checking.
    private func checkLeases(_ id: JournalID, _ machine: Machine) {
        guard machines.count > 1, holdsLease(machine, id) else { return }
        for other in machines where other !== machine && holdsLease(other, id) {
            totals.overlappingLeases += 1
            if !plan.mayBreakLeases {
                fail("I1: \(machine.name) and \(other.name) hold the lease of \(id.abbreviation)")
            }
        }
    }

    private func holdsLease(_ machine: Machine, _ id: JournalID) -> Bool {
        let now = machine.now(scheduler.now)
        return machine.withNode { $0.holdsLease(id, at: now) } == true
    }

    /// Checks that a journal has a committed `retire` frame when it is buried (replaced by a tombstone). The owner buries the
    /// journal in the same step that commits the frame, so `checkOwnershipAndCommits` has not seen that commit yet.
    func checkRetirementCommitted(_ id: JournalID, _ machine: Machine) {
        guard let chronicle = journalOracles[id], !chronicle.isRetired, !chronicle.isRescued,
            !chronicle.committedFrames.isEmpty
        else { return }
        guard let epoch = chronicle.newestEpoch, chronicle.ownersByEpoch[epoch] == machine.ownerIdentity else {
            return fail("I4: \(machine.name) buries \(id.abbreviation), which is not retired")
        }
        let own = chronicle.writtenFrames.filter { $0.key.epoch == epoch && isDurableOnMajority($0.value, chronicle) }
        if let end = own.values.map(\.end).max() { recordCommit(id, epoch: epoch, upTo: end, machine) }
        if journalOracles[id]?.isRetired == false {
            fail("I4: \(machine.name) buries \(id.abbreviation), whose retire frame is not committed")
        }
    }

    private func recordCommit(_ id: JournalID, epoch ownEpoch: UInt64, upTo target: UInt64, _ machine: Machine) {
        guard let chronicle = journalOracles[id] else { return }
        let file = updateMatchingFrameCount(machine.disk, id)
        let agreed = file?.matchingFrameCount ?? 0
        if chronicle.isDamaged {
            chronicle.dropCommittedFrames(from: agreed)
        } else if agreed < min(file?.frames.count ?? 0, chronicle.committedFrames.count) {
            return fail("I3: \(machine.name) commits other frames of \(id.abbreviation), epoch \(ownEpoch)")
        }
        var end = chronicle.committedEndOffset
        var fresh: [(SimulatedDisk.FrameExtent, JournalOracle.Frame)] = []
        while end < target {
            let index = chronicle.committedFrames.count + fresh.count
            let epoch = epochOf(end, index, file, ownEpoch)
            guard let frame = chronicle.writtenFrames[JournalOracle.FramePosition(epoch: epoch, offset: end)] else {
                return fail(
                    "\(machine.name) commits a frame of \(id.abbreviation) at \(end), epoch \(epoch), never written")
            }
            fresh.append((SimulatedDisk.FrameExtent(offset: end, end: frame.end, epoch: epoch), frame))
            end = frame.end
        }
        if target > 0 { chronicle.committedEpoch = max(chronicle.committedEpoch, ownEpoch) }
        for (placed, frame) in fresh {
            checkCommitted(placed, frame, chronicle, machine)
            chronicle.committedFrames.append(placed)
        }
        for (placed, frame) in fresh {
            let key = FrameKey(journal: id, epoch: placed.epoch, offset: placed.offset)
            oracle.apply(frame.record, key, end: placed.end, at: clock)
            checkAgainstCheckpoints(frame.record, at: placed.offset, of: chronicle)
            checkEvents(frame.record, end: placed.end, of: chronicle)
            recordNote(frame, at: placed, of: chronicle)
            checkProducer(frame.record, of: chronicle)
        }
        if !fresh.isEmpty { changedJournals.insert(id) }
    }

    private func epochOf(_ offset: UInt64, _ index: Int, _ file: SimulatedDisk.File?, _ own: UInt64) -> UInt64 {
        guard let frames = file?.frames, index < frames.count, frames[index].offset == offset else { return own }
        return frames[index].epoch
    }

    private func checkCommitted(
        _ placed: SimulatedDisk.FrameExtent, _ frame: JournalOracle.Frame, _ chronicle: JournalOracle,
        _ machine: Machine
    ) {
        if !isDurableOnMajority(frame, chronicle) {
            fail(
                "commit: \(machine.name) holds \(chronicle.id.abbreviation)@\(placed.offset) for committed, "
                    + "no majority of the \(chronicle.ownerReplicaSet.count) disks has it")
        }
        if chronicle.isRetired, frame.record.kind != FrameKind.takeover.rawValue {
            fail("I8: a frame of kind \(frame.record.kind) after retire in \(chronicle.id.abbreviation)")
        }
        if case .replicas(let set) = frame.record { chronicle.recordCommittedReplicas(set) }
        if case .retire = frame.record {
            chronicle.isRetired = true
            checkJournalRemovable(chronicle.id, "retired")
        }
    }

    /// Whether a majority of the journal's disks held this frame durably.
    private func isDurableOnMajority(_ frame: JournalOracle.Frame, _ chronicle: JournalOracle) -> Bool {
        let holders = chronicle.ownerReplicaSet.count { replica in
            guard let number = disks[replica]?.number ?? lostDiskNumbers[replica] else { return false }
            return frame.holderDiskMask >> UInt64(number) & 1 == 1
        }
        return holders > chronicle.ownerReplicaSet.count / 2
    }

    // MARK: Disks

    /// Updates the count of a copy's leading frames that match the committed ones.
    @discardableResult
    func updateMatchingFrameCount(_ disk: SimulatedDisk, _ id: JournalID) -> SimulatedDisk.File? {
        guard let file = disk.files[id], let chronicle = journalOracles[id] else { return disk.files[id] }
        var agreed = file.matchingFrameCount
        let count = min(file.frames.count, chronicle.committedFrames.count)
        while agreed < count, file.frames[agreed] == chronicle.committedFrames[agreed] { agreed += 1 }
        if agreed != file.matchingFrameCount { disk.files[id]?.matchingFrameCount = agreed }
        // A reverted copy cannot catch up before the revert is detected: its old acknowledgements may still commit frames it lacks.
        if disk.revertCount > 0, !isAwaitingRevertDetection, agreed == chronicle.committedFrames.count {
            disk.revertedJournals.remove(id)
        }
        return disk.files[id]
    }

    /// Checks, before the disk truncates a copy, that no committed frame would be lost (invariant 3).
    func checkTruncation(_ id: JournalID, to end: UInt64, _ machine: Machine) {
        guard let file = updateMatchingFrameCount(machine.disk, id), journalOracles[id]?.isDamaged != true,
            file.matchingFrameCount > 0
        else { return }
        // A removed replica deletes its copy (`protocol.md`, 'Healing'). If that copy was still needed, the check of invariant 4
        // fails.
        if end == 0, let chronicle = journalOracles[id],
            !(chronicle.replicas + chronicle.ownerReplicaSet).contains(machine.replica)
        {
            return
        }
        if end == 0, journalOracles[id]?.isRescued == true { return }
        let held = file.frames[file.matchingFrameCount - 1].end
        if end < held { fail("I3: \(machine.name) cuts \(id.abbreviation) to \(end), \(held) bytes are committed") }
    }

    /// Records which frames the disk now holds durably.
    func recordDurableFrames(_ machine: Machine) { recordDurableFrames(machine.disk) }

    func recordDurableFrames(_ disk: SimulatedDisk) {
        guard !disk.changedJournals.isEmpty else { return }
        for id in disk.changedJournals {
            changedJournals.insert(id)
            guard let file = disk.files[id], file.recordedFrameCount < file.frames.count else { continue }
            for frame in file.frames[file.recordedFrameCount...] {
                let place = JournalOracle.FramePosition(epoch: frame.epoch, offset: frame.offset)
                journalOracles[id]?.writtenFrames[place]?.holderDiskMask |= 1 << UInt64(disk.number)
            }
            disk.files[id]?.recordedFrameCount = file.frames.count
        }
        disk.changedJournals = []
    }

    /// Records that the disk has truncated its copy at `end`, and no longer holds the later frames.
    func forgetHolders(_ id: JournalID, from end: UInt64, _ disk: SimulatedDisk) {
        guard let file = disk.files[id] else { return }
        for frame in file.frames.reversed() {
            guard frame.end > end else { break }
            let place = JournalOracle.FramePosition(epoch: frame.epoch, offset: frame.offset)
            journalOracles[id]?.writtenFrames[place]?.holderDiskMask &= ~(1 << UInt64(disk.number))
        }
    }

    /// Checks invariant 4 for the journals that changed in this step.
    func checkJournals() {
        guard !changedJournals.isEmpty else { return }
        for id in changedJournals { checkQuorums(id) }
        changedJournals.removeAll(keepingCapacity: true)
    }

    /// Invariant 4: in every group of replicas that could win a claim to the journal, the most up-to-date copy has all committed
    /// frames. To win, a group needs a majority of the replica set that is recorded in that copy.
    private func checkQuorums(_ id: JournalID) {
        guard let chronicle = journalOracles[id], !chronicle.isRetired, !chronicle.isDamaged, !chronicle.isSalvaged,
            !chronicle.committedFrames.isEmpty
        else { return }
        let present = chronicle.pastAndPresentReplicas.filter { disks[$0] != nil }.sorted()
        let files = present.map { replica in
            disks[replica].flatMap { updateMatchingFrameCount($0, id) } ?? SimulatedDisk.File()
        }
        guard files.contains(where: { $0.matchingFrameCount < chronicle.committedFrames.count }) else { return }
        let others = Set(present.indices.filter { index in machines.contains { $0.replica == present[index] } })
        for set in 1..<(1 << files.count) {
            let members = files.indices.filter { set >> $0 & 1 == 1 }
            guard let best = members.max(by: { lastEpochAndOffset(files[$0]) < lastEpochAndOffset(files[$1]) }),
                files[best].matchingFrameCount < chronicle.committedFrames.count,
                let named = chronicle.latestReplicaSet(in: files[best])
            else { continue }
            let voters = members.filter { named.contains(present[$0]) }
            let whole = voters.count { disks[present[$0]]?.isIntact(id) == true }
            // Without a majority of undamaged copies, a claim needs grants from all nodes whose disks are still installed
            // (`others`), because any of them may have been added to the replica set.
            let isAll = voters.count == named.count && (named.count == 1 || others.isSubset(of: members))
            // With grants from all of `others`, an undamaged half of the set also wins if the other half's disks were replaced.
            let lost = named.count { replica in
                machines.contains { $0.replica.node == replica.node && $0.replica != replica }
            }
            let isHalf = whole == lost && whole * 2 == named.count && others.isSubset(of: members)
            if whole > named.count / 2 || isAll || isHalf {
                return fail(
                    "I4: \(members.map { "\(present[$0].node)\(disks[present[$0]]?.number ?? 0)" }) could win \(id.abbreviation) with "
                        + "\(files[best].matchingFrameCount) of \(chronicle.committedFrames.count) committed frames")
            }
        }
    }

    private func lastEpochAndOffset(_ file: SimulatedDisk.File) -> (UInt64, UInt64) {
        file.frames.last.map { ($0.epoch, $0.end) } ?? (0, 0)
    }

    /// Invariant 3, checked at the end of a run: the committed parts of all copies are equal byte for byte.
    func checkCopiesAreIdentical() {
        for (id, chronicle) in journalOracles.sorted(by: { $0.key < $1.key })
        where !chronicle.isDamaged && !chronicle.isRetired {
            let copies = chronicle.replicas.compactMap { disks[$0]?.files[id] }
                .map { $0.bytes.prefix(Int(min(chronicle.committedEndOffset, $0.frames.last?.end ?? 0))) }
            guard let longest = copies.max(by: { $0.count < $1.count }) else { continue }
            for copy in copies where !isEqualOutsideGaps(copy, longest, of: id) {
                return fail("I3: two copies of \(id.abbreviation) differ below what is committed")
            }
        }
    }
}
