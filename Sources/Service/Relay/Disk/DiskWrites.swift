internal import Cluster
internal import DataDirectory
internal import EventLoop
internal import Glibc
internal import Platform
internal import Primitives

/// Writes frames to the journals' files. Contiguous writes of one step are combined, and synced once.
extension DiskThread {
    /// Frames are combined into system calls of at most this many bytes.
    private static let bufferSize = 1 << 20
    /// Above this many files, all are written before any is synced, so that the syncs share file system commits.
    private static let batchedSyncThreshold = 16

    /// Contiguous writes to one file.
    private struct ContiguousWrite {
        var journal: JournalID
        var start: UInt64
        var end: UInt64
        /// The indices of the run's jobs in `currentJobs`.
        var jobIndices: [Int]
    }

    /// Writes and syncs all frames of the current step.
    func writeCurrentJobs() throws(FileError) {
        try createFiles()
        let began = Clock.instant()
        var runs = self.contiguousWrites()
        var isGrown = false
        for index in runs.indices where openJournals[runs[index].journal]?.needsGrowth(upTo: runs[index].end) == true {
            try grow(runs[index])
            isGrown = true
        }
        if !journalsAwaitingSpace.isEmpty {
            postponeBlockedJobs()
            runs = self.contiguousWrites()
        }
        guard !runs.isEmpty else { return }
        // A file that grew needs a full sync, so that later writes find their blocks allocated.
        do throws(FileError) {
            try withDiskReserve { () throws(FileError) in
                if isGrown || runs.count > DiskThread.batchedSyncThreshold
                    || runs.contains(where: { $0.end - $0.start > UInt64(DiskThread.bufferSize) })
                {
                    try writeInPieces(runs)
                } else {
                    for run in runs { try writeSynced(run) }
                }
            }
        } catch {
            // On a copy-on-write file system even zero-filled blocks may need space. The step is repeated later.
            guard error.isDiskFull else { throw error }
            return requeueUntilSpaceIsFree(currentJobs)
        }
        if !compactions.isEmpty { for run in runs { recordGrowth(run.journal, upTo: run.end) } }
        let took = Clock.instant() - began
        syncDurations.withLock { $0.record(took) }
        reportCurrentJobsStored()
    }

    /// Writes and syncs a short run with one system call.
    private func writeSynced(_ run: ContiguousWrite) throws(FileError) {
        let file = try file(of: run)
        defer { reportProgressIfDue() }
        try file.writeSynced(bytes(of: run.jobIndices[...]), at: run.start)
    }

    private func postponeBlockedJobs() {
        var late: [Job] = []
        currentJobs.removeAll { job in
            guard let journal = job.journal, journalsAwaitingSpace.contains(journal) else { return false }
            late.append(job)
            return true
        }
        requeueUntilSpaceIsFree(late)
    }

    /// Extends the run's file. If there is space for the write but not for a whole chunk, already reports the disk as full.
    private func grow(_ run: ContiguousWrite) throws(FileError) {
        do throws(FileError) {
            let room = try withDiskReserve { () throws(FileError) in
                try openJournals[run.journal]?.grow(
                    upTo: run.end, chunk: zeroFillChunkSize, forWriteOf: run.end - run.start)
            }
            if room == .enough { checkSpace() } else { reportDiskFull() }
        } catch {
            guard error.isDiskFull else { throw error }
            journalsAwaitingSpace.insert(run.journal)
        }
    }

    private func writeInPieces(_ runs: [ContiguousWrite]) throws(FileError) {
        for run in runs {
            let file = try file(of: run)
            var offset = run.start
            var first = 0
            while first < run.jobIndices.count {
                var last = first
                var count = 0
                while last < run.jobIndices.count,
                    last == first || count + size(run.jobIndices[last]) <= DiskThread.bufferSize
                {
                    count += size(run.jobIndices[last])
                    last += 1
                }
                try file.write(bytes(of: run.jobIndices[first..<last])[...], at: offset)
                offset += UInt64(count)
                first = last
            }
            guard runs.count > DiskThread.batchedSyncThreshold else { continue }
            try file.file.file.startWriteback()
        }
        var synced: Set<JournalID> = []
        for run in runs where synced.insert(run.journal).inserted {
            try openJournals[run.journal]?.synchronize()
            reportProgressIfDue()
        }
    }

    /// A journal's first write creates its file, so a missing file was removed unexpectedly.
    private func file(of run: ContiguousWrite) throws(FileError) -> JournalFile {
        guard let file = openJournals[run.journal] else {
            throw FileError("write", directory.journalPath(run.journal), code: ENOENT)
        }
        return file
    }

    private func size(_ job: Int) -> Int {
        if case .request(.write(_, _, let bytes, _)) = currentJobs[job] { bytes.count } else { 0 }
    }

    /// Concatenates the jobs' frames for one system call. The copy is cheaper than a vectored write.
    private func bytes(of jobs: ArraySlice<Int>) -> [UInt8] {
        if jobs.count == 1, case .request(.write(_, _, let bytes, _)) = currentJobs[jobs[jobs.startIndex]] {
            return bytes
        }
        buffer.removeAll(keepingCapacity: true)
        for job in jobs {
            if case .request(.write(_, _, let bytes, _)) = currentJobs[job] { buffer.append(contentsOf: bytes) }
        }
        return buffer
    }

    private func contiguousWrites() -> [ContiguousWrite] {
        var runs: [ContiguousWrite] = []
        // The index of each journal's last run, used once there are too many runs for a linear search.
        var lastRuns: [JournalID: Int] = [:]
        for index in currentJobs.indices {
            guard case .request(.write(let journal, let offset, let bytes, _)) = currentJobs[index] else { continue }
            let end = offset + UInt64(bytes.count)
            let last =
                lastRuns[journal] ?? runs.prefix(DiskThread.batchedSyncThreshold).lastIndex { $0.journal == journal }
            if let run = last, runs[run].end == offset {
                runs[run].end = end
                runs[run].jobIndices.append(index)
            } else {
                if runs.count >= DiskThread.batchedSyncThreshold { lastRuns[journal] = runs.count }
                runs.append(ContiguousWrite(journal: journal, start: offset, end: end, jobIndices: [index]))
            }
        }
        return runs
    }

    func writeWithGaps(_ bytes: [UInt8], to journal: JournalID, at offset: UInt64) throws(FileError) {
        guard openJournals[journal] != nil else {
            throw FileError("write", directory.journalPath(journal), code: ENOENT)
        }
        let (extents, end) = extents(of: bytes, in: journal, at: offset)
        try withDiskReserve { () throws(FileError) in try openJournals[journal]?.write(extents, end: end) }
        recordGrowth(journal, upTo: end)
    }

    // MARK: New files

    /// Creates the file of each journal that gets its first write, from the spare file if there is one.
    private func createFiles() throws(FileError) {
        var new = createdJournals
        var compacted: Set<JournalID>?
        for job in currentJobs {
            guard case .request(.write(let journal, 0, _, _)) = job, openJournals[journal] == nil,
                !journalsAwaitingSpace.contains(journal)
            else {
                continue
            }
            compacted = compacted ?? journalsWithQueuedGapWrites
            do throws(FileError) {
                try create(journal, isSmall: compacted?.contains(journal) == true)
                new.insert(journal)
            } catch {
                guard error.isDiskFull else { throw error }
                journalsAwaitingSpace.insert(journal)
            }
        }
        if new != createdJournals {
            try synchronizeDirectory(directory.journalsPath)
            try withDiskReserve { () throws(FileError) in try directory.store(made: new) }
            createdJournals = new
            reportProgressIfDue()
        }
        if !journalsAwaitingSpace.isEmpty { postponeBlockedJobs() }
    }

    private var journalsWithQueuedGapWrites: Set<JournalID> {
        Set(queue.compactMap { if case .request(.writeWithGaps(let journal, _, _, _)) = $0 { journal } else { nil } })
    }

    /// - Parameter isSmall: The file is a copy of a compacted journal. There may be thousands, so no chunk is preallocated.
    private func create(_ journal: JournalID, isSmall: Bool) throws(FileError) {
        let path = directory.journalPath(journal)
        var made: JournalFile
        if case .ready = spareFileState, !isSmall {
            // Unlike `rename`, `link` never replaces an existing file.
            guard link(directory.sparePath, path) == 0 else { throw FileError("link", path) }
            guard unlink(directory.sparePath) == 0 else { throw FileError("remove", directory.sparePath) }
            // Open it under its new name, so that errors name the journal.
            made = JournalFile(
                OpenJournal(try OpenFile.openWaitingForDescriptor(path, .readWrite)), allocatedLength: zeroFillChunkSize
            )
            spareFileState = .none
        } else {
            made = JournalFile(OpenJournal(try OpenFile.openWaitingForDescriptor(path, .createNew)), allocatedLength: 0)
            do throws(FileError) {
                try withDiskReserve { () throws(FileError) in
                    _ = try made.grow(upTo: 1, chunk: isSmall ? 0 : zeroFillChunkSize)
                }
            } catch {
                unlink(path)
                throw error
            }
        }
        openJournals[journal] = made
        files.set(journal, made.file)
        if let space = reportFreeSpace() { createSpareFile(free: space.free.bytes) }
    }
}

/// The state of the spare file: a zero-filled file kept ready, so that creating a journal does not delay other syncs.
enum SpareFileState {
    case none
    case creating
    case ready
}

extension DiskThread {
    /// Creates the spare file in the background, if there is none and there is plenty of free space.
    func createSpareFile(free: UInt64) {
        guard case .none = spareFileState, free > DiskReserve.maximumSize + 8 * zeroFillChunkSize else { return }
        spareFileState = .creating
        let path = directory.sparePath
        let chunk = zeroFillChunkSize
        helpers.backgroundThread.enqueue { [self] in
            do throws(FileError) {
                let spare = try OpenFile(path, .create)
                try spare.truncate(to: 0)
                var file = JournalFile(OpenJournal(spare), allocatedLength: 0)
                _ = try file.grow(upTo: chunk, chunk: chunk)
                try file.synchronize()
                enqueue(.spareFileFinished(isReady: true))
            } catch {
                // The next check of free space retries. A real disk fault is reported by the journals' own writes.
                unlink(path)
                enqueue(.spareFileFinished(isReady: false))
            }
        }
    }

    /// Deletes the spare file to free its space. Returns false if none was deleted.
    func deleteSpareFile() -> Bool {
        guard case .ready = spareFileState else { return false }
        spareFileState = .none
        return unlink(directory.sparePath) == 0
    }
}
