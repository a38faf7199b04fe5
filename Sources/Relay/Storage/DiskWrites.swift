internal import Cluster
internal import EventLoop
internal import Glibc
internal import Platform
internal import Primitives

/// How frames get into the journals' files: those of a step that follow each other are written and synced at once.
extension DiskThread {
    /// What one system call writes at most.
    private static let bufferSize = 1 << 20
    /// More files than this, as after a takeover, are all written before the first is synced. Their syncs then share the
    /// file system's commits.
    private static let fewFiles = 16

    /// Writes that follow each other in one file.
    private struct Run {
        var journal: JournalID
        var start: UInt64
        var end: UInt64
        /// Their places in the step.
        var jobs: [Int]
    }

    /// Writes and syncs all of the step; after that it is durable.
    func write() throws(FileError) {
        try createFiles()
        let began = Clock.instant()
        var runs = self.runs()
        var isGrown = false
        for index in runs.indices where open[runs[index].journal]?.needsGrowth(upTo: runs[index].end) == true {
            try grow(runs[index])
            isGrown = true
        }
        if !stuck.isEmpty {
            leaveOutStuck()
            runs = self.runs()
        }
        guard !runs.isEmpty else { return }
        // What grew is synced as a whole, so that later writes find their blocks.
        do throws(FileError) {
            try withReserve { () throws(FileError) in
                if isGrown || runs.count > DiskThread.fewFiles
                    || runs.contains(where: { $0.end - $0.start > UInt64(DiskThread.bufferSize) })
                {
                    try writeInPieces(runs)
                } else {
                    for run in runs { try writeSynced(run) }
                }
            }
        } catch {
            // Where a file system copies on writing, even zeroed blocks may find no room. All of it is written again later.
            guard error.isDiskFull else { throw error }
            return putBack(step)
        }
        if !compactions.isEmpty { for run in runs { noteWritten(run.journal, upTo: run.end) } }
        let took = Clock.instant() - began
        syncTimes.withLock { $0.record(took) }
        stepStored()
    }

    /// A short one, written and synced by one system call.
    private func writeSynced(_ run: Run) throws(FileError) {
        let file = try file(of: run)
        defer { reportIfSlow() }
        try file.writeSynced(bytes(of: run.jobs[...]), at: run.start)
    }

    private func leaveOutStuck() {
        var late: [Job] = []
        step.removeAll { job in
            guard let journal = job.journal, stuck.contains(journal) else { return false }
            late.append(job)
            return true
        }
        putBack(late)
    }

    /// The first sign of scarcity is reported at once, while there still is room for what was appended.
    private func grow(_ run: Run) throws(FileError) {
        do throws(FileError) {
            let room = try withReserve { () throws(FileError) in
                try open[run.journal]?.grow(upTo: run.end, chunk: chunk, forWriteOf: run.end - run.start)
            }
            if room == .enough { lookAtSpace() } else { noteFull() }
        } catch {
            guard error.isDiskFull else { throw error }
            stuck.insert(run.journal)
        }
    }

    private func writeInPieces(_ runs: [Run]) throws(FileError) {
        for run in runs {
            let file = try file(of: run)
            var offset = run.start
            var first = 0
            while first < run.jobs.count {
                var last = first
                var count = 0
                while last < run.jobs.count, last == first || count + size(run.jobs[last]) <= DiskThread.bufferSize {
                    count += size(run.jobs[last])
                    last += 1
                }
                try file.write(bytes(of: run.jobs[first..<last])[...], at: offset)
                offset += UInt64(count)
                first = last
            }
            guard runs.count > DiskThread.fewFiles else { continue }
            try file.file.file.startWriteback()
        }
        var synced: Set<JournalID> = []
        for run in runs where synced.insert(run.journal).inserted {
            try open[run.journal]?.synchronize()
            reportIfSlow()
        }
    }

    /// The core writes from a journal's beginning on: a file that is not there was taken away from under us.
    private func file(of run: Run) throws(FileError) -> JournalFile {
        guard let file = open[run.journal] else {
            throw FileError("write", directory.journalPath(run.journal), code: ENOENT)
        }
        return file
    }

    private func size(_ job: Int) -> Int {
        if case .request(.write(_, _, let bytes, _)) = step[job] { bytes.count } else { 0 }
    }

    /// One copy makes one system call of many frames, and costs less than their vectors would.
    private func bytes(of jobs: ArraySlice<Int>) -> [UInt8] {
        if jobs.count == 1, case .request(.write(_, _, let bytes, _)) = step[jobs[jobs.startIndex]] { return bytes }
        buffer.removeAll(keepingCapacity: true)
        for job in jobs {
            if case .request(.write(_, _, let bytes, _)) = step[job] { buffer.append(contentsOf: bytes) }
        }
        return buffer
    }

    private func runs() -> [Run] {
        var runs: [Run] = []
        // The last run of each journal, once there are too many to search.
        var lastRuns: [JournalID: Int] = [:]
        for index in step.indices {
            guard case .request(.write(let journal, let offset, let bytes, _)) = step[index] else { continue }
            let end = offset + UInt64(bytes.count)
            let last = lastRuns[journal] ?? runs.prefix(DiskThread.fewFiles).lastIndex { $0.journal == journal }
            if let run = last, runs[run].end == offset {
                runs[run].end = end
                runs[run].jobs.append(index)
            } else {
                if runs.count >= DiskThread.fewFiles { lastRuns[journal] = runs.count }
                runs.append(Run(journal: journal, start: offset, end: end, jobs: [index]))
            }
        }
        return runs
    }

    func writeWithGaps(_ bytes: [UInt8], to journal: JournalID, at offset: UInt64) throws(FileError) {
        guard open[journal] != nil else { throw FileError("write", directory.journalPath(journal), code: ENOENT) }
        let (extents, end) = extents(of: bytes, in: journal, at: offset)
        try withReserve { () throws(FileError) in try open[journal]?.write(extents, end: end) }
        noteWritten(journal, upTo: end)
    }

    // MARK: New files

    /// A journal's first write makes its file, of the spare one if it can.
    private func createFiles() throws(FileError) {
        var new = made
        var compacted: Set<JournalID>?
        for job in step {
            guard case .request(.write(let journal, 0, _, _)) = job, open[journal] == nil, !stuck.contains(journal)
            else {
                continue
            }
            compacted = compacted ?? journalsAwaitingGaps
            do throws(FileError) {
                try create(journal, isSmall: compacted?.contains(journal) == true)
                new.insert(journal)
            } catch {
                guard error.isDiskFull else { throw error }
                stuck.insert(journal)
            }
        }
        if new != made {
            try synchronizeDirectory(directory.journalsPath)
            try withReserve { () throws(FileError) in try directory.store(made: new) }
            made = new
            reportIfSlow()
        }
        if !stuck.isEmpty { leaveOutStuck() }
    }

    private var journalsAwaitingGaps: Set<JournalID> {
        Set(queue.compactMap { if case .request(.writeWithGaps(let journal, _, _, _)) = $0 { journal } else { nil } })
    }

    /// - Parameter isSmall: It is a copy of a compacted journal. There may be thousands, so no chunk is zeroed for it.
    private func create(_ journal: JournalID, isSmall: Bool) throws(FileError) {
        let path = directory.journalPath(journal)
        var made: JournalFile
        if case .ready = spare, !isSmall {
            // Unlike `rename`, it never takes the place of a file that is there.
            guard link(directory.sparePath, path) == 0 else { throw FileError("link", path) }
            guard unlink(directory.sparePath) == 0 else { throw FileError("remove", directory.sparePath) }
            // Opened anew, so that what goes wrong names the journal.
            made = JournalFile(OpenJournal(try OpenFile.waitingForDescriptor(path, .readWrite)), length: chunk)
            spare = .none
        } else {
            made = JournalFile(OpenJournal(try OpenFile.waitingForDescriptor(path, .createNew)), length: 0)
            do throws(FileError) {
                try withReserve { () throws(FileError) in _ = try made.grow(upTo: 1, chunk: isSmall ? 0 : chunk) }
            } catch {
                unlink(path)
                throw error
            }
        }
        open[journal] = made
        files.set(journal, made.file)
        if let space = noteSpace() { makeSpare(free: space.free.bytes) }
    }
}

/// A file of zeros that is kept ready, so that a new journal, or a new copy of somebody else's, delays no other's sync by
/// the time that zeroing takes.
enum Spare {
    case none
    case making
    case ready
}

extension DiskThread {
    /// In the background, while there is plenty of room.
    func makeSpare(free: UInt64) {
        guard case .none = spare, free > Reserve.size + 8 * chunk else { return }
        spare = .making
        let path = directory.sparePath
        let chunk = chunk
        helpers.background.begin { [self] in
            do throws(FileError) {
                let spare = try OpenFile(path, .create)
                try spare.truncate(to: 0)
                var file = JournalFile(OpenJournal(spare), length: 0)
                _ = try file.grow(upTo: chunk, chunk: chunk)
                try file.synchronize()
                enqueue(.spare(isReady: true))
            } catch {
                // The next look at the disk's space tries again; what is wrong shows where it matters.
                unlink(path)
                enqueue(.spare(isReady: false))
            }
        }
    }

    /// Its room is given back; false when there was none.
    func dropSpare() -> Bool {
        guard case .ready = spare else { return false }
        spare = .none
        return unlink(directory.sparePath) == 0
    }
}
