package import Cluster
import Journal
import Node
package import Primitives

/// Compaction on a simulated disk. Dropped frames are overwritten with zeros but stay listed in `File.frames`, so that the
/// replication checks work unchanged.
extension SimulatedDisk {
    /// Compacts atomically. The real disk renames a synced new file over the old one, so a crash leaves one or the other.
    func compact(_ journal: JournalID, checkpoint: Range<UInt64>) -> NodeEvent {
        guard let file = files[journal] else { return .compacted(journal, upTo: 0, failure: nil) }
        guard !isFull || hasReservedSpace else { return .compacted(journal, upTo: 0, failure: "the disk is full") }
        do {
            let plan = try CompactionPlan(journal, checkpoint: checkpoint, read: { read(journal, at: $0, count: $1) })
            for frame in file.frames where frame.end <= checkpoint.upperBound {
                framesBeforeCompaction[journal, default: [:]][frame.offset] = frame
            }
            for gap in plan.gaps {
                let zeros = [UInt8](repeating: 0, count: gap.range.count - FrameHeader.size)
                files[journal]?.bytes.replaceSubrange(
                    Int(gap.range.lowerBound)..<Int(gap.range.upperBound), with: gap.frame(of: journal) + zeros)
            }
            files[journal]?.syncedByteCount = file.bytes.count
        } catch {
            recordInvalidRequest("\(journal.abbreviation) cannot be compacted: \(error)")
        }
        return .compacted(journal, upTo: checkpoint.upperBound, failure: nil)
    }

    /// The position of the frame at this offset. For a gap, returns the positions of the original frames that the gap replaces.
    func frameExtents(_ header: FrameHeader, at offset: UInt64, of journal: JournalID) -> [FrameExtent] {
        let end = offset + UInt64(header.frameLength)
        guard header.isGap else { return [FrameExtent(offset: offset, end: end, epoch: header.epoch)] }
        var frames: [FrameExtent] = []
        while frames.last?.end ?? offset < end, let frame = framesBeforeCompaction[journal]?[frames.last?.end ?? offset]
        {
            frames.append(frame)
        }
        return frames
    }

    static func headers(in bytes: [UInt8], of journal: JournalID, at offset: UInt64) -> [(Int, FrameHeader)] {
        var headers: [(Int, FrameHeader)] = []
        var index = 0
        while bytes.count - index >= FrameHeader.size,
            case .header(let header) = FrameHeader.parse(
                bytes, at: index, journal: journal, offset: offset + UInt64(index))
        {
            headers.append((index, header))
            index += header.frameLength
        }
        return headers
    }
}

/// Invariant 12: only committed frames of finished messages are dropped.
extension Simulation {
    func scheduleCompactionRequests() {
        guard let interval = plan.compactionRequestInterval else { return }
        // A separate generator keeps recorded seeds reproducible.
        var random = SeededRandom(seed: plan.seed ^ 0xc0_3bac8)
        var time = random.duration(interval / 10...interval * 2)
        while time < plan.duration {
            scheduler.after(time) { [unowned self] in
                for machine in liveMachines { enqueueEvent(machine, .compactJournals) }
            }
            time += random.duration(interval / 10...interval * 2)
        }
    }

    /// Converts `writeWithGaps` to a plain write that fills the gaps with zeros, as the simulated disk stores them.
    func fillingGapsWithZeros(_ request: DiskRequest) -> DiskRequest {
        guard case .writeWithGaps(let journal, let offset, let bytes, let mark) = request else { return request }
        let (extents, end) = extents(of: bytes, in: journal, at: offset)
        var filled = [UInt8](repeating: 0, count: Int(end - offset))
        for extent in extents {
            let start = Int(extent.offset - offset)
            filled.replaceSubrange(start..<start + extent.bytes.count, with: extent.bytes)
        }
        return .write(journal, offset: offset, filled, mark)
    }

    /// Checks that a gap (a placeholder for compacted frames) from another node replaces whole committed frames of its epoch.
    func checkCompactionGap(_ header: FrameHeader, at offset: UInt64, of journal: JournalID, _ machine: Machine) {
        totals.compactionGapsReceived += 1
        let end = offset + UInt64(header.frameLength)
        let frames = journalOracles[journal]?.committedFrames.filter { $0.offset >= offset && $0.end <= end } ?? []
        guard frames.first?.offset == offset, frames.last?.end == end, frames.allSatisfy({ $0.epoch == header.epoch })
        else { return fail("I12: the gap at \(offset) of \(journal.abbreviation) does not replace committed frames") }
        for frame in frames { machine.disk.framesBeforeCompaction[journal, default: [:]][frame.offset] = frame }
    }

    func checkCompaction(of journal: JournalID, checkpoint: Range<UInt64>, _ machine: Machine) {
        totals.compactions += 1
        logTrace("      \(machine.name) compacts \(journal.abbreviation) up to \(checkpoint.upperBound)")
        guard let chronicle = journalOracles[journal], !chronicle.isDamaged,
            chronicle.committedEndOffset < checkpoint.upperBound
        else { return }
        fail("I12: \(machine.name) compacts \(journal.abbreviation) by a checkpoint that is not committed")
    }

    /// Checks a newly committed frame against invariant 12. The oracle must already have applied the frames before it.
    func checkAgainstCheckpoints(_ record: Record, at offset: UInt64, of chronicle: JournalOracle) {
        if case .checkpoint(let retained) = record {
            chronicle.checkpointOffset = offset
            checkCheckpoint(retained, of: chronicle.id)
        } else if case .accept(let accept) = record, case .pieces(_, let pieces) = accept.content, !chronicle.isDamaged,
            pieces.contains(where: { $0.offset < chronicle.checkpointOffset })
        {
            fail("I12: a checkpoint of \(chronicle.id.abbreviation) omits content of \(accept.id.abbreviation)")
        }
    }

    private func checkCheckpoint(_ retained: [MessageID], of journal: JournalID) {
        for id in oracle.messageIDsInOrder where !retained.contains(id) {
            guard let message = oracle.messages[id], message.journals.last == journal, !message.isFinished,
                !message.isDamaged
            else { continue }
            fail("I12: a checkpoint of \(journal.abbreviation) omits \(id.abbreviation), which is not finished")
        }
    }

    /// Whether two copies are equal, ignoring the ranges that compaction has dropped from either copy.
    func isEqualOutsideGaps(_ first: ArraySlice<UInt8>, _ second: ArraySlice<UInt8>, of journal: JournalID) -> Bool {
        var copies = [Array(first), Array(second.prefix(first.count))]
        for (index, header) in copies.flatMap({ SimulatedDisk.headers(in: $0, of: journal, at: 0) }) where header.isGap
        {
            let range = index..<min(index + header.frameLength, first.count)
            for copy in copies.indices {
                copies[copy].replaceSubrange(range, with: repeatElement(0, count: range.count))
            }
        }
        return copies[0] == copies[1]
    }
}

/// Support for scripted scenarios.
extension Simulation {
    /// The nodes on whose disks a journal holds any frame of this message.
    package func nodesStoring(_ id: MessageID) -> [Int] {
        var writer = ByteWriter()
        writer.write(id.ulid)
        return machines.filter { machine in
            machine.disk.files.contains { journal, file in
                SimulatedDisk.headers(in: file.bytes, of: journal, at: 0).contains { index, header in
                    header.kind != FrameKind.checkpoint.rawValue
                        && file.bytes[(index + FrameHeader.size)...].starts(with: writer.bytes)
                }
            }
        }.map(\.index)
    }

    package func requestCompaction() {
        for machine in liveMachines {
            enqueueEvent(machine, .compactJournals)
            processInbox(machine)
        }
    }

    /// Compaction is requested again and again while messages finish and others arrive in pieces.
    package static func streamCompactionScenario(_ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        for _ in 0..<30 {
            simulation.send(to: ["r@example.net"], mayStream: false)
            simulation.run(for: .milliseconds(200))
            simulation.send(to: ["r@example.net"])
            simulation.requestCompaction()
        }
        simulation.healAndRunToCompletion()
        return simulation
    }

    /// A replica has a message's accept frame, receives a gap in place of its outcome frame, and later owns the journal.
    package static func compactedOutcomeScenario(_ mutations: Set<Mutation> = []) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        simulation.setFaults("up1", [.refuseConnect: 1])
        let ids = (0..<2).compactMap { _ in simulation.send(to: ["r@example.net"]) }
        simulation.run(for: .seconds(1))
        for id in ids.prefix(1) { simulation.issueCommand(.hold, id) }
        simulation.run(for: .seconds(1))
        simulation.kill(2)
        simulation.setFaults("up1", [:])
        simulation.run(for: .minutes(2))
        simulation.requestCompaction()
        simulation.run(for: .seconds(5))
        simulation.start(2)
        simulation.run(for: .seconds(5))
        for node in 0..<2 {
            simulation.kill(node)
            simulation.run(for: .seconds(1))
        }
        simulation.start(0)
        simulation.run(for: .seconds(10))
        simulation.healAndRunToCompletion()
        return simulation
    }
}
