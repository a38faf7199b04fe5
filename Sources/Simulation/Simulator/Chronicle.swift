import Cluster
import Journal
import Primitives

/// The test oracle for one journal: every frame that any owner wrote, which disks hold it, what is committed, and who
/// owned each epoch. No node has this global view.
final class Chronicle {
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
        var holders: UInt64 = 0
    }

    struct Place: Hashable {
        var epoch: UInt64
        var offset: UInt64
    }

    let id: JournalID
    /// The latest committed replica set.
    private(set) var replicas: [ReplicaID]
    /// The replica set that the current owner uses, committed or not.
    private(set) var ownersSet: [ReplicaID]
    /// The replica set in each `open` or `replicas` frame, by the frame's position.
    private(set) var named: [Place: [ReplicaID]] = [:]
    var written: [Place: Frame] = [:]
    var committed: [SimulatedDisk.Placed] = []
    private(set) var owners: [UInt64: Owner] = [:]
    private(set) var newestEpoch: UInt64?
    var committedEpoch: UInt64 = 0
    var isRetired = false
    /// `collected` is the offset up to which events are collected. `marked` holds the messages that generate events, and
    /// `uncollected` holds the frames of those messages that lie after `collected`.
    var collected: UInt64 = 0
    var marked: Set<MessageID> = []
    var uncollected: [(end: UInt64, id: MessageID)] = []
    /// The number of committed messages from the journal's producer; nil if it has no producer.
    var produced: UInt8?
    var isProducing = false
    var checkpoint: UInt64 = 0
    /// Whether the journal's only copy was damaged, which voids the guarantees for its frames.
    var isDamaged = false
    /// Whether the journal's messages were salvaged into another journal.
    var isSetAside = false

    init(id: JournalID, replicas: [ReplicaID]) {
        self.id = id
        self.replicas = replicas
        ownersSet = replicas
    }

    var end: UInt64 { committed.last?.end ?? 0 }
    /// Every disk that was ever in the journal's replica set.
    var everyReplica: Set<ReplicaID> { Set(replicas + ownersSet + named.values.joined()) }

    func owned(_ epoch: UInt64, by owner: Owner) {
        owners[epoch] = owner
        newestEpoch = max(newestEpoch ?? 0, epoch)
    }

    func wrote(_ frame: Frame, at place: Place) {
        written[place] = frame
        switch frame.record {
        case .open(let open): named[place] = open.replicas
        case .replicas(let set): named[place] = set
        default: break
        }
    }

    /// Forgets the committed frames from `index` on, because the journal's only copy has lost them. This can undo a `retire` frame.
    func lostCommitted(from index: Int) {
        committed.removeSubrange(index...)
        isRetired = committed.contains { frame in
            if case .retire? = written[Place(epoch: frame.epoch, offset: frame.offset)]?.record { true } else { false }
        }
    }

    /// Whether `record` is the accept of a large message, and one of its `body` frames is missing from the readable `places`.
    func lacksContent(_ record: Record, among places: [Place]) -> Bool {
        guard case .accept(let accept) = record, case .pieces(let stream, _) = accept.content else { return false }
        return written.contains { place, frame in
            if case .body(stream, _) = frame.record { !places.contains(place) } else { false }
        }
    }

    func committedSet(_ set: [ReplicaID]) { replicas = set }

    func ownerCounts(by set: [ReplicaID]) { ownersSet = set }

    func set(in file: SimulatedDisk.File) -> [ReplicaID]? {
        named.filter { place, _ in file.holds(place) }.max { $0.key.offset < $1.key.offset }?.value
    }

    /// Whether a majority remains, in both the committed and the owner's replica set, without the broken disks.
    func survives(losing isBroken: (ReplicaID) -> Bool) -> Bool {
        [replicas, ownersSet].allSatisfy { set in set.count { !isBroken($0) } > set.count / 2 }
    }
}

/// Checks the journals after every step (`protocol.md`, 'Invariants' 1 to 4, 8 and 9).
extension Simulation {
    // MARK: Owners and commits

    /// Inspects a node after it has handled an event: which journals it owns, and what it considers committed.
    func observe(_ machine: Machine) {
        guard machine.node != nil else { return }
        var owned: [(id: JournalID, replicas: [ReplicaID], epoch: UInt64)] = []
        machine.borrow { $0.eachOwned { owned.append(($0, $1, $2)) } }
        for (id, replicas, epoch) in owned {
            checkOwner(id, replicas, epoch, machine)
            checkLeases(id, machine)
        }
        var committed: [(id: JournalID, epoch: UInt64, end: UInt64)] = []
        machine.borrow { node in
            node.eachCommitted { id, epoch, end in
                let isNews = end > chronicles[id]?.end ?? 0 || epoch > chronicles[id]?.committedEpoch ?? 0
                if isNews { committed.append((id, epoch, end)) }
            }
        }
        if committed.count > 1 { committed.sort { $0.id < $1.id } }
        for (id, epoch, end) in committed where chronicles[id]?.isSetAside == false {
            commit(id, epoch: epoch, upTo: end, machine)
        }
    }

    private func checkOwner(_ id: JournalID, _ replicas: [ReplicaID], _ epoch: UInt64, _ machine: Machine) {
        let chronicle = chronicles[id] ?? Chronicle(id: id, replicas: replicas)
        if chronicle.newestEpoch.map({ epoch >= $0 }) ?? true { chronicle.ownerCounts(by: replicas) }
        guard let known = chronicle.owners[epoch] else {
            say("      \(machine.name) owns \(id.short) at epoch \(epoch)")
            chronicles[id] = chronicle
            chronicle.owned(epoch, by: machine.asOwner)
            return checkStaysRetired(chronicle, epoch, machine)
        }
        if known != machine.asOwner {
            fail("I2: epoch \(epoch) of \(id.short) is owned by \(known) and by \(machine.asOwner)")
        }
    }

    private func checkStaysRetired(_ chronicle: Chronicle, _ epoch: UInt64, _ machine: Machine) {
        guard chronicle.isRetired, epoch > chronicle.committedEpoch, !chronicle.isDamaged,
            machine.node?.holdsRetired(chronicle.id) != true
        else { return }
        fail("I8: \(machine.name) owns \(chronicle.id.short) at epoch \(epoch) without its retire frame")
    }

    /// Whether the machine is not the journal's newest owner. A replaced owner may still append frames, but they never commit.
    func isStale(_ machine: Machine, _ id: JournalID) -> Bool {
        guard let newest = chronicles[id]?.newestEpoch else { return false }
        return machine.node?.owner(of: id).map { $0.epoch < newest } ?? true
    }

    /// Checks invariant 1: one lease per journal. Time alone never starts a lease, so only the node that just acted needs checking.
    private func checkLeases(_ id: JournalID, _ machine: Machine) {
        guard machines.count > 1, holdsLease(machine, id) else { return }
        for other in machines where other !== machine && holdsLease(other, id) {
            totals.doubleLeases += 1
            if !plan.mayBreakLeases { fail("I1: \(machine.name) and \(other.name) hold the lease of \(id.short)") }
        }
    }

    private func holdsLease(_ machine: Machine, _ id: JournalID) -> Bool {
        let now = machine.now(scheduler.now)
        return machine.borrow { $0.holdsLease(id, at: now) } == true
    }

    /// Checks that a journal has a committed `retire` frame when it is buried (replaced by a tombstone). The owner buries the
    /// journal in the same step that commits the frame, so `observe` has not seen that commit yet.
    func committedRetirement(_ id: JournalID, _ machine: Machine) {
        guard let chronicle = chronicles[id], !chronicle.isRetired, !chronicle.committed.isEmpty else { return }
        guard let epoch = chronicle.newestEpoch, chronicle.owners[epoch] == machine.asOwner else {
            return fail("I4: \(machine.name) buries \(id.short), which is not retired")
        }
        let own = chronicle.written.filter { $0.key.epoch == epoch && isHeld($0.value, chronicle) }
        if let end = own.values.map(\.end).max() { commit(id, epoch: epoch, upTo: end, machine) }
        if chronicles[id]?.isRetired == false {
            fail("I4: \(machine.name) buries \(id.short), whose retire frame is not committed")
        }
    }

    private func commit(_ id: JournalID, epoch ownEpoch: UInt64, upTo target: UInt64, _ machine: Machine) {
        guard let chronicle = chronicles[id] else { return }
        let file = agree(machine.disk, id)
        let agreed = file?.agreed ?? 0
        if chronicle.isDamaged {
            chronicle.lostCommitted(from: agreed)
        } else if agreed < min(file?.frames.count ?? 0, chronicle.committed.count) {
            return fail("I3: \(machine.name) commits other frames of \(id.short), epoch \(ownEpoch)")
        }
        var end = chronicle.end
        var fresh: [(SimulatedDisk.Placed, Chronicle.Frame)] = []
        while end < target {
            let index = chronicle.committed.count + fresh.count
            let epoch = epochOf(end, index, file, ownEpoch)
            guard let frame = chronicle.written[Chronicle.Place(epoch: epoch, offset: end)] else {
                return fail("\(machine.name) commits a frame of \(id.short) at \(end), epoch \(epoch), never written")
            }
            fresh.append((SimulatedDisk.Placed(offset: end, end: frame.end, epoch: epoch), frame))
            end = frame.end
        }
        if target > 0 { chronicle.committedEpoch = max(chronicle.committedEpoch, ownEpoch) }
        for (placed, frame) in fresh {
            checkCommitted(placed, frame, chronicle, machine)
            chronicle.committed.append(placed)
        }
        for (placed, frame) in fresh {
            let key = FrameKey(journal: id, epoch: placed.epoch, offset: placed.offset)
            oracle.apply(frame.record, key, end: placed.end, at: clock)
            checkAgainstCheckpoints(frame.record, at: placed.offset, of: chronicle)
            checkEvents(frame.record, end: placed.end, of: chronicle)
            checkProducer(frame.record, of: chronicle)
        }
        if !fresh.isEmpty { dirty.insert(id) }
    }

    private func epochOf(_ offset: UInt64, _ index: Int, _ file: SimulatedDisk.File?, _ own: UInt64) -> UInt64 {
        guard let frames = file?.frames, index < frames.count, frames[index].offset == offset else { return own }
        return frames[index].epoch
    }

    private func checkCommitted(
        _ placed: SimulatedDisk.Placed, _ frame: Chronicle.Frame, _ chronicle: Chronicle, _ machine: Machine
    ) {
        if !isHeld(frame, chronicle) {
            fail(
                "commit: \(machine.name) holds \(chronicle.id.short)@\(placed.offset) for committed, "
                    + "no majority of the \(chronicle.ownersSet.count) disks has it")
        }
        if chronicle.isRetired, frame.record.kind != FrameKind.takeover.rawValue {
            fail("I8: a frame of kind \(frame.record.kind) after retire in \(chronicle.id.short)")
        }
        if case .replicas(let set) = frame.record { chronicle.committedSet(set) }
        if case .retire = frame.record {
            chronicle.isRetired = true
            checkMayGo(chronicle.id, "retired")
        }
    }

    /// Whether a majority of the journal's disks held this frame durably.
    private func isHeld(_ frame: Chronicle.Frame, _ chronicle: Chronicle) -> Bool {
        let holders = chronicle.ownersSet.count { replica in
            guard let number = disks[replica]?.number ?? lostDisks[replica] else { return false }
            return frame.holders >> UInt64(number) & 1 == 1
        }
        return holders > chronicle.ownersSet.count / 2
    }

    // MARK: Disks

    /// Updates the count of a copy's leading frames that match the committed ones.
    @discardableResult
    func agree(_ disk: SimulatedDisk, _ id: JournalID) -> SimulatedDisk.File? {
        guard let file = disk.files[id], let chronicle = chronicles[id] else { return disk.files[id] }
        var agreed = file.agreed
        let count = min(file.frames.count, chronicle.committed.count)
        while agreed < count, file.frames[agreed] == chronicle.committed[agreed] { agreed += 1 }
        if agreed != file.agreed { disk.files[id]?.agreed = agreed }
        // A reverted copy cannot catch up before the revert is detected: its old acknowledgements may still commit frames it lacks.
        if disk.reverts > 0, !awaitsWitness, agreed == chronicle.committed.count { disk.revertedJournals.remove(id) }
        return disk.files[id]
    }

    /// Checks, before the disk truncates a copy, that no committed frame would be lost (invariant 3).
    func checkCut(_ id: JournalID, to end: UInt64, _ machine: Machine) {
        guard let file = agree(machine.disk, id), chronicles[id]?.isDamaged != true, file.agreed > 0 else { return }
        // A removed replica deletes its copy (`protocol.md`, 'Healing'). If that copy was still needed, the check of invariant 4
        // fails.
        if end == 0, let chronicle = chronicles[id],
            !(chronicle.replicas + chronicle.ownersSet).contains(machine.replica)
        {
            return
        }
        let held = file.frames[file.agreed - 1].end
        if end < held { fail("I3: \(machine.name) cuts \(id.short) to \(end), \(held) bytes are committed") }
    }

    /// Records which frames the disk now holds durably.
    func diskChanged(_ machine: Machine) { diskChanged(machine.disk) }

    func diskChanged(_ disk: SimulatedDisk) {
        guard !disk.changed.isEmpty else { return }
        for id in disk.changed {
            dirty.insert(id)
            guard let file = disk.files[id], file.recorded < file.frames.count else { continue }
            for frame in file.frames[file.recorded...] {
                let place = Chronicle.Place(epoch: frame.epoch, offset: frame.offset)
                chronicles[id]?.written[place]?.holders |= 1 << UInt64(disk.number)
            }
            disk.files[id]?.recorded = file.frames.count
        }
        disk.changed = []
    }

    /// Records that the disk has truncated its copy at `end`, and no longer holds the later frames.
    func forgetHolders(_ id: JournalID, from end: UInt64, _ disk: SimulatedDisk) {
        guard let file = disk.files[id] else { return }
        for frame in file.frames.reversed() {
            guard frame.end > end else { break }
            let place = Chronicle.Place(epoch: frame.epoch, offset: frame.offset)
            chronicles[id]?.written[place]?.holders &= ~(1 << UInt64(disk.number))
        }
    }

    /// Checks invariant 4 for the journals that changed in this step.
    func checkJournals() {
        guard !dirty.isEmpty else { return }
        for id in dirty { checkQuorums(id) }
        dirty.removeAll(keepingCapacity: true)
    }

    /// Invariant 4: in every group of replicas that could win a claim to the journal, the most up-to-date copy has all committed
    /// frames. To win, a group needs a majority of the replica set that is recorded in that copy.
    private func checkQuorums(_ id: JournalID) {
        guard let chronicle = chronicles[id], !chronicle.isRetired, !chronicle.isDamaged, !chronicle.isSetAside,
            !chronicle.committed.isEmpty
        else { return }
        let present = chronicle.everyReplica.filter { disks[$0] != nil }.sorted()
        let files = present.map { replica in disks[replica].flatMap { agree($0, id) } ?? SimulatedDisk.File() }
        guard files.contains(where: { $0.agreed < chronicle.committed.count }) else { return }
        let others = Set(present.indices.filter { index in machines.contains { $0.replica == present[index] } })
        for set in 1..<(1 << files.count) {
            let members = files.indices.filter { set >> $0 & 1 == 1 }
            guard let best = members.max(by: { rank(files[$0]) < rank(files[$1]) }),
                files[best].agreed < chronicle.committed.count,
                let named = chronicle.set(in: files[best])
            else { continue }
            let voters = members.filter { named.contains(present[$0]) }
            let whole = voters.count { disks[present[$0]]?.isWhole(id) == true }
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
                    "I4: \(members.map { "\(present[$0].node)\(disks[present[$0]]?.number ?? 0)" }) could win \(id.short) with "
                        + "\(files[best].agreed) of \(chronicle.committed.count) committed frames")
            }
        }
    }

    private func rank(_ file: SimulatedDisk.File) -> (UInt64, UInt64) {
        file.frames.last.map { ($0.epoch, $0.end) } ?? (0, 0)
    }

    /// Invariant 3, checked at the end of a run: the committed parts of all copies are equal byte for byte.
    func checkCopies() {
        for (id, chronicle) in chronicles.sorted(by: { $0.key < $1.key })
        where !chronicle.isDamaged && !chronicle.isRetired {
            let copies = chronicle.replicas.compactMap { disks[$0]?.files[id] }
                .map { $0.bytes.prefix(Int(min(chronicle.end, $0.frames.last?.end ?? 0))) }
            guard let longest = copies.max(by: { $0.count < $1.count }) else { continue }
            for copy in copies where !isEqualOutsideGaps(copy, longest, of: id) {
                return fail("I3: two copies of \(id.short) differ below what is committed")
            }
        }
    }
}
