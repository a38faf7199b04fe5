import Cluster
import Journal
import Primitives

extension SimulatedDisk {
    enum CrashDataLoss { case nothing, unsynced }

    /// Simulates a crash: a prefix of the current round reaches the files, and queued operations are lost.
    ///
    /// - Parameter mayTear: Whether a journal's copy may be left with a torn end, which start-up cannot tell from
    ///   damage.
    func simulateCrash(
        losing loss: CrashDataLoss, mayTear: (JournalID) -> Bool, isSyncedAtStart: Bool, _ random: inout SeededRandom
    ) {
        let operations = dropPendingOperations().filter(\.modifiesDisk)
        if random.chance(0.5) {
            performPartially(of: operations, mayTear, &random)
        } else {
            // Writes to different journals may reach the disk in any order.
            var order: [JournalID?] = []
            for operation in operations where !order.contains(operation.journal) { order.append(operation.journal) }
            for journal in order { performPartially(of: operations.filter { $0.journal == journal }, mayTear, &random) }
        }
        if loss == .unsynced {
            for journal in files.keys.sorted() {
                if mayTear(journal) { loseUnsynced(journal, &random) } else { loseUnsyncedFrames(journal, &random) }
            }
        }
        // Start-up syncs each file before it relies on it.
        if isSyncedAtStart { syncAll() }
    }

    private func performPartially(
        of operations: [Operation], _ mayTear: (JournalID) -> Bool, _ random: inout SeededRandom
    ) {
        let done = random.number(0...operations.count)
        for operation in operations.prefix(done) { performDiscardingEvents(operation) }
        guard done < operations.count, case .request(.write(let journal, let offset, let bytes, _)) = operations[done]
        else {
            return
        }
        let end = files[journal]?.bytes.count ?? 0
        guard end == Int(offset), mayTear(journal) else { return }
        let part = Array(bytes.prefix(random.number(0...bytes.count)))
        create(journal)
        files[journal]?.bytes.append(contentsOf: part)
        rescan(journal)
    }

    /// Zeroes a random subset of the unsynced sectors. One sector may be torn in the middle.
    private func loseUnsynced(_ journal: JournalID, _ random: inout SeededRandom) {
        guard var file = files[journal], file.syncedByteCount < file.bytes.count else { return }
        let keep = random.pick([0.0, 1.0, 0.5, 0.9])
        let torn = random.number(file.syncedByteCount...file.bytes.count - 1) / SimulatedDisk.sectorSize
        var start = file.syncedByteCount
        while start < file.bytes.count {
            let end = min((start / SimulatedDisk.sectorSize + 1) * SimulatedDisk.sectorSize, file.bytes.count)
            let isTorn = start / SimulatedDisk.sectorSize == torn && random.chance(0.5)
            if isTorn {
                let from = random.number(start...end)
                for index in from..<end { file.bytes[index] = 0 }
            } else if !random.chance(keep) {
                for index in start..<end { file.bytes[index] = 0 }
            }
            start = end
        }
        while file.bytes.count > file.syncedByteCount, file.bytes.last == 0 { file.bytes.removeLast() }
        files[journal] = file
        rescan(journal)
    }

    /// Drops a random number of unsynced frames from the end, without tearing any.
    private func loseUnsyncedFrames(_ journal: JournalID, _ random: inout SeededRandom) {
        guard let file = files[journal], file.syncedByteCount < file.bytes.count else { return }
        let unsynced = SimulatedDisk.headers(in: file.bytes, of: journal, at: 0).map { $0 + $1.frameLength }
        let ends =
            [file.syncedByteCount] + unsynced.filter { $0 > file.syncedByteCount && $0 <= file.frames.last?.end ?? 0 }
        truncate(journal, to: UInt64(random.pick(ends)))
        changedJournals.insert(journal)
    }

    /// Flips bits in one byte of a file, at least half of the time in its last frame. Returns the byte's offset.
    func flipBits(_ journal: JournalID, _ random: inout SeededRandom) -> Int? {
        guard let file = files[journal], !file.bytes.isEmpty else { return nil }
        let last = file.frames.last.map { Int($0.offset)..<min(Int($0.end), file.bytes.count) }
        let range = random.chance(0.5) ? last ?? 0..<file.bytes.count : 0..<file.bytes.count
        guard !range.isEmpty else { return nil }
        let index = random.number(range.lowerBound...range.upperBound - 1)
        files[journal]?.bytes[index] ^= UInt8(random.number(1...255))
        rescan(journal)
        return index
    }

    /// Drops synced frames from the end of a file. Does nothing unless the recorded durable end reveals that.
    @discardableResult
    func shorten(_ journal: JournalID, to end: UInt64) -> Bool {
        guard end < progress.durableEnds[journal] ?? 0 else { return false }
        truncate(journal, to: end)
        files[journal]?.hasUndetectedDamage = true
        changedJournals.insert(journal)
        return true
    }

    /// Rebuilds the list of a file's leading intact frames, as the next start-up will find them.
    func rescan(_ journal: JournalID) {
        guard let file = files[journal] else { return }
        changedJournals.insert(journal)
        var frames: [FrameExtent] = []
        let result = try? scanJournal(
            journal, length: length(journal), afterDamage: .stop,
            read: { offset, count in read(journal, at: offset, count: count) },
            frame: { frames += frameExtents($0.header, at: $0.offset, of: journal) })
        files[journal]?.frames = frames
        // If the last frame ends with zeros, `bytes` may lack them, because they look like unwritten space. Add them back.
        let lacking = Int(frames.last?.end ?? 0) - file.bytes.count
        if lacking > 0 { files[journal]?.bytes.append(contentsOf: repeatElement(0, count: lacking)) }
        files[journal]?.recordedFrameCount = min(file.recordedFrameCount, frames.count)
        files[journal]?.matchingFrameCount = min(file.matchingFrameCount, frames.count)
        if result?.damage != nil { files[journal]?.hasUndetectedDamage = true }
    }
}
