internal import Cluster
internal import DataDirectory
internal import EventLoop
internal import Glibc
internal import Journal
internal import Node
internal import Platform
internal import Primitives
internal import Store

/// Restores the node's state from the data directory at start-up. Each journal is synced and then read from the disk,
/// not from the page cache that a killed process left (architecture.md, 'Storage rules').
struct JournalRecovery {
    let directory: DataDirectory
    let progress: StartProgress
    /// Logs a warning for the operator.
    let warn: (String) -> Void

    struct RecoveredState {
        var ledger: JournalLedger
        /// Journals whose files were created here and not deleted since.
        var createdJournals: Set<JournalID> = []
        var knownPeers: [KnownPeer] = []
        var progress = DiskProgress()
        var journals: [(journal: JournalID, file: OpenJournal, length: UInt64)] = []
    }

    func run(into node: inout Node) throws -> RecoveredState {
        var found = RecoveredState(
            ledger: try directory.loadLedger(),
            createdJournals: try DataDirectory.loadCreatedJournals(in: directory.path))
        found.progress = try loadProgress()
        try recoverRecords(into: &node)
        if let acquainted = try DataDirectory.loadKnownPeers(in: directory.path) {
            found.knownPeers = acquainted
        } else {
            warn("the file \(DataDirectory.knownPeersFileName) is damaged; this node will rediscover its peers")
        }
        node.recover(acquainted: found.knownPeers.map(\.replica))
        for (journal, disks) in found.ledger.tombstones {
            node.recover(tombstone: Tombstone(journal: journal, disks: disks, me: directory.replica))
        }
        // Delete the temporary files of interrupted compactions.
        for name in try directoryEntries(directory.journalsPath)
        where name.hasSuffix(JournalRewrite.temporaryFileSuffix) {
            unlink("\(directory.journalsPath)/\(name)")
        }
        // The process may have ended between renaming a compacted file and syncing the directory.
        try synchronizeDirectory(directory.journalsPath)
        let files = try directory.journals().filter { found.ledger.tombstones[$0] == nil }
        let sizes = try files.reduce(into: [JournalID: UInt64]()) {
            $0[$1] = try OpenFile(directory.journalPath($1), .read).size
        }
        let total = ByteCount(bytes: sizes.values.reduce(0, +))
        var done: UInt64 = 0
        for journal in Set(files).union(found.ledger.promises.keys).sorted() {
            let end = done + (sizes[journal] ?? 0)
            try recover(journal, hasFile: sizes[journal] != nil, &found, into: &node) { count in
                // A damaged file is read twice.
                done = min(end, done + UInt64(count))
                progress.report("reading the queue: \(ByteCount(bytes: done)) of \(total)")
            }
            done = end
        }
        node.recover(progress: found.progress, previousIncarnation: directory.previousIncarnation, at: Clock.now())
        return found
    }

    private func loadProgress() throws -> DiskProgress {
        let stored = try DataDirectory.loadProgress(in: directory.path)
        if stored == nil { warn("the file \(DataDirectory.progressFileName) is damaged, and is written again") }
        return stored ?? DiskProgress()
    }

    private func recoverRecords(into node: inout Node) throws {
        let mark = DataDirectory.recordsMark(in: directory.path)
        var file = try DataDirectory.loadRecords(in: directory.path)
        do throws(RecordsError) { try node.recover(records: file) } catch {
            try mark.recordLoss()
            directory.setAside(DataDirectory.recordsFileName)
            warn("\(DataDirectory.recordsFileName): \(error); the file was set aside")
            file = nil
        }
        if file == nil { try mark.recordMissingFile() }
        do throws(FileError) {
            // With a file from the first start on, a missing one is a loss.
            if file == nil { try directory.storeRecords(ClusterRecords.emptyFile, at: 0) }
            try mark.recordOpenFile(isNew: file == nil)
        } catch {
            guard error.isDiskFull else { throw error }
            warn("\(error); a loss of the rules may go unnoticed until the next start")
        }
    }

    private func recover(
        _ journal: JournalID, hasFile: Bool, _ found: inout RecoveredState, into node: inout Node,
        didRead: (_ byteCount: Int) -> Void
    ) throws {
        node.recover(
            journal: journal, promise: found.ledger.promises[journal],
            isMarkedDamaged: found.ledger.damagedJournals.contains(journal), at: Clock.now())
        guard hasFile else {
            if found.createdJournals.contains(journal), found.ledger.promises[journal] != nil {
                try markMissingAsDamaged(journal, &found, into: &node)
            }
            let nothing = try scanJournal(
                journal, length: 0, afterDamage: .stop, read: { _, _ in [] }, frame: { _ in })
            _ = node.finishRecovery(journal: journal, scan: nothing) { _ in }
            return
        }
        let stored = try OpenFile(directory.journalPath(journal), .readWrite)
        try stored.synchronize()
        stored.dropFromCache()
        var file = try OpenJournal(journal, stored)
        var length = try file.size
        func read(_ frame: (ScannedFrame) -> Void) throws -> ScanResult {
            try scanJournal(
                journal, length: length, afterDamage: .resynchronize,
                read: { offset, count in
                    defer { didRead(count) }
                    return try file.readToleratingBadBlocks(at: offset, count: count)
                }, frame: frame)
        }
        var scan = try read { node.recover(frame: $0, of: journal) }
        scan.checkForTruncation(end: file.layout.compactedEndOffset)
        if case .newerFormat? = scan.damage?.reason {
            throw DataDirectoryError(
                "\(directory.journalPath(journal)) contains "
                    + "\(scan.damage?.description ?? ""); start that version again",
                isConfigurationError: true)
        }
        // A copy that is marked as damaged may have been emptied on purpose since.
        let durableEnd = found.ledger.damagedJournals.contains(journal) ? nil : found.progress.durableEnds[journal]
        let repair = try node.finishRecovery(journal: journal, scan: scan, durableEnd: durableEnd) { _ = try read($0) }
        if case .truncate(let end, let isMarked) = repair {
            if isMarked, found.ledger.damagedJournals.insert(journal).inserted {
                // A full disk must not keep a node from draining.
                var reserve = DiskReserve(path: directory.reservePath, total: 0)
                try reserve.spend { () throws(FileError) in try directory.store(found.ledger) }
            }
            if scan.hasFramesAfterDamage { try backUpTruncatedRange(journal, file, end..<scan.lastIntactFrameEnd) }
            var reserve = DiskReserve(path: directory.reservePath, total: 0)
            file = try reserve.spend { () throws(FileError) in try file.truncated(journal, to: end, in: directory) }
            length = end
        }
        found.journals.append((journal, file, length))
    }

    /// Marks a journal whose file has disappeared as damaged, because this node may have acknowledged frames in it.
    private func markMissingAsDamaged(_ journal: JournalID, _ found: inout RecoveredState, into node: inout Node) throws
    {
        warn(
            "\(directory.journalPath(journal)) is missing: the journal counts as "
                + "damaged until it is copied from another node")
        node.recover(
            journal: journal, promise: found.ledger.promises[journal], isMarkedDamaged: true, at: Clock.now())
        guard found.ledger.damagedJournals.insert(journal).inserted else { return }
        var reserve = DiskReserve(path: directory.reservePath, total: 0)
        try reserve.spend { () throws(FileError) in try directory.store(found.ledger) }
    }

    /// Saves the range that will be truncated in `ID.journal.damaged`, at its original offsets. The copy is only for
    /// the operator, so it is skipped on a full disk.
    private func backUpTruncatedRange(_ journal: JournalID, _ file: OpenJournal, _ range: Range<UInt64>) throws {
        let path = directory.journalPath(journal) + ".damaged"
        do throws(FileError) {
            let copy = try OpenFile(path, .create)
            try copy.truncate(to: 0)
            for part in file.layout.storedExtents(range).map(\.range) {
                for offset in stride(from: part.lowerBound, to: part.upperBound, by: 1 << 20) {
                    let bytes = try file.readToleratingBadBlocks(
                        at: offset, count: Int(min(1 << 20, part.upperBound - offset)))
                    try copy.write(bytes[...], at: offset)
                }
            }
            try copy.synchronize()
            warn("the data truncated from journal \(journal) is saved in \(path)")
        } catch {
            guard error.isDiskFull else { throw error }
            warn("no space for \(path): the data truncated from journal \(journal) is not saved")
        }
    }
}
