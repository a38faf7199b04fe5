import Cluster
import Journal
import Primitives

/// What truly became of one journal: every frame that any owner wrote, who holds it, what is committed, who owned it.
/// No node knows this.
final class Chronicle {
    /// Who owned an epoch of it.
    struct Owner: Equatable, CustomStringConvertible {
        var node: String
        var process: Int

        var description: String { "\(node), process \(process)" }
    }

    struct Frame {
        var record: Record
        var end: UInt64
        var checksum: UInt32
        /// What was active where it was written.
        var version: UInt32
        /// The disks that held it durably and did not cut it, by their numbers.
        var holders: UInt64 = 0
    }

    struct Place: Hashable {
        var epoch: UInt64
        var offset: UInt64
    }

    let id: JournalID
    /// The replica set that the last committed frame names which names one.
    private(set) var replicas: [ReplicaID]
    /// The one by which its present owner counts, committed or not.
    private(set) var ownersSet: [ReplicaID]
    /// Every set that a frame named, and where.
    private(set) var named: [Place: [ReplicaID]] = [:]
    var written: [Place: Frame] = [:]
    /// The frames that were committed, in order.
    var committed: [SimulatedDisk.Placed] = []
    private(set) var owners: [UInt64: Owner] = [:]
    private(set) var newestEpoch: UInt64?
    /// The highest epoch in which something was committed.
    var committedEpoch: UInt64 = 0
    var isRetired = false
    /// How far its events are stored, the messages that have events, and their frames beyond that.
    var collected: UInt64 = 0
    var marked: Set<MessageID> = []
    var uncollected: [(end: UInt64, id: MessageID)] = []
    /// The number of its producer's committed messages; nil without a producer.
    var produced: UInt8?
    var isProducing = false
    /// Where the last committed checkpoint is.
    var checkpoint: UInt64 = 0
    /// The only copy was damaged: nothing is promised of its frames any more.
    var isDamaged = false
    /// Its messages live on in another journal.
    var isSetAside = false

    init(id: JournalID, replicas: [ReplicaID]) {
        self.id = id
        self.replicas = replicas
        ownersSet = replicas
    }

    var end: UInt64 { committed.last?.end ?? 0 }
    /// Every disk that ever had a part in it.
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

    /// The only copy lost committed frames, perhaps `retire` among them.
    func lostCommitted(from index: Int) {
        committed.removeSubrange(index...)
        isRetired = committed.contains { frame in
            if case .retire? = written[Place(epoch: frame.epoch, offset: frame.offset)]?.record { true } else { false }
        }
    }

    /// Whether pieces of a long message's content are not among what could be read.
    func lacksContent(_ record: Record, among places: [Place]) -> Bool {
        guard case .accept(let accept) = record, case .pieces(let stream, _) = accept.content else { return false }
        return written.contains { place, frame in
            if case .body(stream, _) = frame.record { !places.contains(place) } else { false }
        }
    }

    func committedSet(_ set: [ReplicaID]) { replicas = set }

    func ownerCounts(by set: [ReplicaID]) { ownersSet = set }

    /// The set that a copy names last.
    func set(in file: SimulatedDisk.File) -> [ReplicaID]? {
        named.filter { place, _ in file.holds(place) }.max { $0.key.offset < $1.key.offset }?.value
    }

    /// Whether so many of the set's disks could lose their copies and the rest still be a majority.
    func survives(losing isBroken: (ReplicaID) -> Bool) -> Bool {
        [replicas, ownersSet].allSatisfy { set in set.count { !isBroken($0) } > set.count / 2 }
    }
}

/// What is held against the journals after every step (`protocol.md`, 'Invariants' 1 to 4, 8 and 9).
extension Simulation {
    // MARK: Owners and commits

    /// Looks into the node that has just done something: what it owns, and what it holds for committed.
    func observe(_ machine: Machine) {
        guard machine.node != nil else { return }
        var owned: [(id: JournalID, replicas: [ReplicaID], owner: JournalOwner)] = []
        machine.borrow { $0.eachOwned { owned.append(($0, $1, $2)) } }
        for (id, replicas, owner) in owned {
            checkOwner(id, replicas, owner.epoch, machine)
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

    /// Another owns the journal by now, and this former owner has not noticed: what it appends is never committed.
    func isStale(_ machine: Machine, _ id: JournalID) -> Bool {
        guard let newest = chronicles[id]?.newestEpoch else { return false }
        return machine.node?.owner(of: id).map { $0.epoch < newest } ?? true
    }

    /// Time alone ends leases and begins none, so only what was just touched can be held twice.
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

    /// An owner buries in the very step in which it commits `retire`.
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
            books.apply(frame.record, key, end: placed.end)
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

    /// Brings up to date how many of a copy's frames agree with what is committed.
    @discardableResult
    func agree(_ disk: SimulatedDisk, _ id: JournalID) -> SimulatedDisk.File? {
        guard let file = disk.files[id], let chronicle = chronicles[id] else { return disk.files[id] }
        var agreed = file.agreed
        let count = min(file.frames.count, chronicle.committed.count)
        while agreed < count, file.frames[agreed] == chronicle.committed[agreed] { agreed += 1 }
        if agreed != file.agreed { disk.files[id]?.agreed = agreed }
        return disk.files[id]
    }

    /// Called before the disk cuts.
    func checkCut(_ id: JournalID, to end: UInt64, _ machine: Machine) {
        guard let file = agree(machine.disk, id), chronicles[id]?.isDamaged != true, file.agreed > 0 else { return }
        // A disk that is no replica any more gives its copy up (`protocol.md`, 'Healing'). Whether others need it I4 finds out.
        if end == 0, let chronicle = chronicles[id],
            !(chronicle.replicas + chronicle.ownersSet).contains(machine.replica)
        {
            return
        }
        let held = file.frames[file.agreed - 1].end
        if end < held { fail("I3: \(machine.name) cuts \(id.short) to \(end), \(held) bytes are committed") }
    }

    /// Notes what a disk now holds durably, and no longer.
    func diskChanged(_ machine: Machine) { diskChanged(machine.disk) }

    func diskChanged(_ disk: SimulatedDisk) {
        guard !disk.changed.isEmpty else { return }
        for id in disk.changed {
            dirty.insert(id)
            guard let file = disk.files[id], file.noted < file.frames.count else { continue }
            for frame in file.frames[file.noted...] {
                let place = Chronicle.Place(epoch: frame.epoch, offset: frame.offset)
                chronicles[id]?.written[place]?.holders |= 1 << UInt64(disk.number)
            }
            disk.files[id]?.noted = file.frames.count
        }
        disk.changed = []
    }

    /// A copy lost these frames by its own cut: it holds them no more.
    func forgetHolders(_ id: JournalID, from end: UInt64, _ disk: SimulatedDisk) {
        guard let file = disk.files[id] else { return }
        for frame in file.frames.reversed() {
            guard frame.end > end else { break }
            let place = Chronicle.Place(epoch: frame.epoch, offset: frame.offset)
            chronicles[id]?.written[place]?.holders &= ~(1 << UInt64(disk.number))
        }
    }

    /// After every step.
    func checkJournals() {
        guard !dirty.isEmpty else { return }
        for id in dirty { checkQuorums(id) }
        dirty.removeAll(keepingCapacity: true)
    }

    /// Invariant 4: every set of replicas that could win a claim has what is committed in its best copy. Whoever wins needs
    /// a majority of the set that the best copy names.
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
            let whole = voters.count { files[$0].isWhole }
            // Without a majority of whole copies all present nodes have to agree, since any may have been added to the set.
            let isAll = voters.count == named.count && (named.count == 1 || others.isSubset(of: members))
            // The same holds for half of an even set, all whole, when the nodes of the other half have new disks.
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

    /// At quiet points: copies are equal byte for byte where they are committed (invariant 3).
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
