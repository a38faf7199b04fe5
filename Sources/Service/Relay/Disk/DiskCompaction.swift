internal import DataDirectory
internal import HistoryRecording
internal import Journal
internal import Node
internal import Platform
internal import Primitives

/// A compaction for which the background thread is writing a new file.
struct RunningCompaction: Sendable {
    let journal: JournalID
    let checkpointRange: Range<UInt64>
    /// The offset up to which the old file has frames.
    var sourceEndOffset: UInt64
    /// The old file was truncated or deleted during the compaction, so the new file must be discarded.
    var isObsolete = false
}

/// The result of the background thread's part of a compaction.
enum CompactionResult: Sendable {
    /// The new file is synced, and has the frames up to this offset.
    case written(JournalRewrite, end: UInt64)
    /// The disk is full, and the new files need about this many bytes.
    case needsDiskSpace(UInt64, reason: String)
    case failed(String)
}

/// Compacts this node's copy of a journal (`queue.md`, 'Compaction'). The background thread does nearly all the
/// copying. The disk thread adds the frames that arrived meanwhile, and replaces the file.
extension DiskThread {
    func compact(_ journal: JournalID, checkpoint: Range<UInt64>, end: UInt64) {
        guard let source = openJournals[journal]?.file, compactions[journal] == nil else {
            return reportCompaction(journal, upTo: 0)
        }
        guard source.layout.compactedEndOffset < checkpoint.upperBound else {
            return reportCompaction(journal, upTo: checkpoint.upperBound)
        }
        let compaction = RunningCompaction(journal: journal, checkpointRange: checkpoint, sourceEndOffset: end)
        compactions[journal] = compaction
        helpers.backgroundThread.enqueue { [self] in enqueue(.compacted(journal, rewrite(source, for: compaction))) }
    }

    /// Runs on the background thread.
    private func rewrite(_ source: OpenJournal, for compaction: RunningCompaction) -> CompactionResult {
        let (journal, tail) = (compaction.journal, compaction.checkpointRange.upperBound)
        var needed: UInt64 = 0
        do {
            var part = TracePart.Writer(journal, after: source.layout.compactedEndOffset)
            var filter = helpers.traceFilter(source)
            let plan = try CompactionPlan(
                journal, checkpoint: compaction.checkpointRange, read: { try source.read(at: $0, count: $1) },
                visit: { frame, isRetained in
                    if case .gap = frame.record {
                        try part.addGap(frame)
                    } else if let record = try filter.record(of: frame) {
                        try part.add(record, of: frame, isRetained: isRetained)
                    }
                })
            let layout = JournalLayout(omitting: plan.gaps, tail: tail)
            needed = layout.position(of: compaction.sourceEndOffset) + UInt64(part.size)
            try part.write(end: tail, in: directory)
            let rewrite = try JournalRewrite(journal, from: source, at: source.path, layout: layout, gaps: plan.gaps)
            do throws(FileError) {
                try rewrite.append(tail..<compaction.sourceEndOffset)
            } catch {
                rewrite.discard()
                throw error
            }
            return .written(rewrite, end: compaction.sourceEndOffset)
        } catch let error as FileError where error.isDiskFull {
            return .needsDiskSpace(needed, reason: error.description)
        } catch {
            return .failed("\(error)")
        }
    }

    func finishCompaction(of journal: JournalID, _ result: CompactionResult) throws(FileError) {
        guard let compaction = compactions.removeValue(forKey: journal), !compaction.isObsolete else {
            if case .written(let rewrite, _) = result { rewrite.discard() }
            return reportCompaction(journal, upTo: 0)
        }
        switch result {
        case .written(let rewrite, let end): try install(rewrite, writtenTo: end, compaction)
        case .needsDiskSpace(let needed, let reason):
            reportDiskFull()
            // Compaction frees more space than it needs, so it may use the disk reserve if that is enough to complete it.
            guard let space = reportFreeSpace(), needed <= space.free.bytes + reserve.reservedBytes,
                reserve.release(bytes: needed)
            else { return reportCompaction(journal, upTo: 0, failure: reason) }
            compact(journal, checkpoint: compaction.checkpointRange, end: compaction.sourceEndOffset)
        case .failed(let reason): reportCompaction(journal, upTo: 0, failure: reason)
        }
    }

    private func install(
        _ rewrite: JournalRewrite, writtenTo end: UInt64, _ compaction: RunningCompaction
    ) throws(FileError) {
        let journal = compaction.journal
        do throws(FileError) {
            if end < compaction.sourceEndOffset {
                try withDiskReserve { () throws(FileError) in try rewrite.append(end..<compaction.sourceEndOffset) }
            }
        } catch {
            rewrite.discard()
            return reportCompaction(journal, upTo: 0, failure: error.description)
        }
        adopt(journal, try rewrite.install(in: directory), length: compaction.sourceEndOffset)
        // Closing the old file frees its blocks, which can take long.
        helpers.backgroundThread.enqueue { [helpers] in withExtendedLifetime(rewrite) { helpers.trimTraces() } }
        reportCompaction(journal, upTo: compaction.checkpointRange.upperBound)
    }

    private func reportCompaction(_ journal: JournalID, upTo end: UInt64, failure: String? = nil) {
        queueEvent(.compacted(journal, upTo: end, failure: failure))
    }

    /// Records that the journal has grown, so that a running compaction also copies the new frames.
    func recordGrowth(_ journal: JournalID, upTo end: UInt64) {
        if let known = compactions[journal]?.sourceEndOffset { compactions[journal]?.sourceEndOffset = max(known, end) }
    }
}
