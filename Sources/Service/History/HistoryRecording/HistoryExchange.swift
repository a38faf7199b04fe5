internal import EventLoop
package import MailHistory
internal import Platform
internal import Primitives
internal import Synchronization

/// A summary of a node's history, which peers fetch before they compare the history day by day.
package struct HistoryOverview: Codable, Sendable {
    /// A change stamp for each day's file. Peers need not compare a day again while its stamp stays the same.
    package var stamps: [Int: String]
    /// The number of frames read from each journal that this node is still following. See `CopyPlan.Inventory.framesReadByJournal`.
    package var reading: [String: Int]
    /// See `JournalGaps`.
    package var gaps: [String: Int]
}

/// This node's side of copying history between nodes, which `HistoryReplicator.swift` directs.
extension HistoryFollower {
    package func overview() async -> Result<HistoryOverview, DatabaseError> {
        await runOnExportThread { [self] history throws(DatabaseError) in
            var (reading, gaps) = ([String: Int](), [String: Int]())
            if writerFailure == nil, !upkeep.isDiskFull {
                // In this order, no gap before a reported position is missing.
                reading = try history.lastFrameNumbers(of: journalsOnDisk())
                gaps = try history.gaps()
            }
            return HistoryOverview(stamps: try history.changeStampsByDay, reading: reading, gaps: gaps)
        }
    }

    /// Runs `work` on the export thread, so that searches do not wait while history is copied to a peer.
    package func runOnExportThread<Value: Sendable>(
        _ work: @escaping @Sendable (MailHistory) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        await exportThread.run { [history] in Result { () throws(DatabaseError) in try work(history) } }
    }

    package func wantsRows(of day: Int) async -> Bool {
        await exportThread.run { [self] in
            day >= firstRetainedDay
                && !upkeep.diskPressure.requiresTrimming(day: day, today: MailHistory.day(of: Clock.wall()))
        }
    }

    package func store(_ rows: SegmentRows, day: Int) async -> Result<Void, DatabaseError> {
        await runOnWriterThread { [self] writer throws(DatabaseError) in
            try requireWriter(writer).store(rows, day: day, withSubjects: currentLimits.hasSubjects)
        }
    }

    /// - Parameter quarantines: The value of `condition.quarantines` before the caller stored the segments' rows.
    package func store(
        _ totals: [SegmentTotals], day: Int, hasRows: Bool, quarantines: Int
    ) async -> Result<Void, DatabaseError> {
        await runOnWriterThread { [self] writer throws(DatabaseError) in
            // If a damaged file was set aside meanwhile, the rows may be gone. Skip the totals, so that they are copied again.
            guard condition.quarantineCount == quarantines else { return }
            try replace(totals, day: day, hasRows: hasRows, writer)
        }
    }

    /// Reads the journal no further than these totals count, and stores them if the reader stands exactly there. The limit holds
    /// until `resumeReading`.
    package func storeIfAligned(
        _ totals: SegmentTotals, day: Int, gap: Int, quarantines: Int
    ) async -> Result<MailHistory.Alignment, DatabaseError> {
        let journal = ULID(text: totals.journal).map(JournalID.init)
        readLimit.withLock { $0 = journal.map { .init(journal: $0, frameNumber: totals.position.frames) } }
        return await runOnWriterThread { [self] writer throws(DatabaseError) in
            guard condition.quarantineCount == quarantines else { return .obsolete }
            // The peer may have counted notes that have yet to arrive here, and would then count twice.
            var totals = totals
            totals.position.notes = nil
            let alignment = try history.alignment(with: totals, day: day, gap: gap)
            if alignment == .aligned { try replace([totals], day: day, hasRows: true, writer) }
            return alignment
        }
    }

    package func resumeReading() { readLimit.withLock { $0 = nil } }

    package func markGapsFilled(_ gaps: [String: Int], quarantines: Int) async -> Result<Void, DatabaseError> {
        await runOnWriterThread { [self] writer throws(DatabaseError) in
            if condition.quarantineCount == quarantines { try requireWriter(writer).gaps.markFilled(gaps) }
        }
    }

    private func replace(_ totals: [SegmentTotals], day: Int, hasRows: Bool, _ writer: HistoryWriter?)
        throws(DatabaseError)
    {
        try requireWriter(writer).close(day: day)
        try history.store(totals, day: day, isExpired: day < firstRetainedDay, hasRows: hasRows)
        if !hasRows, day >= firstRetainedDay {
            upkeep.recordDroppedFile("mail-\(MailHistory.date(of: day)).db", .disk)
        }
    }

    package func add(_ erasures: [Erasures.Entry]) async -> Result<Void, DatabaseError> {
        await runOnWriterThread { [upkeep] _ throws(DatabaseError) in try upkeep.add(erasures) }
    }

    package func markErasuresSwept(_ erasures: Set<Erasures.Entry>) async -> Result<Void, DatabaseError> {
        await runOnWriterThread { [history] _ throws(DatabaseError) in try history.erasures.markSwept(erasures) }
    }

    package func markReplaced(_ file: QuarantinedFile) async -> Result<Void, DatabaseError> {
        await runOnWriterThread { [upkeep] _ throws(DatabaseError) in try upkeep.markReplaced(file) }
    }

    func requireWriter(_ writer: HistoryWriter?) throws(DatabaseError) -> HistoryWriter {
        if upkeep.isDiskFull { throw .unavailable("the disk has less free space than node.minimumFree") }
        guard let writer else { throw writerFailure ?? .unavailable("the history is not open yet") }
        return writer
    }

    private func journalsOnDisk() throws(DatabaseError) -> Set<JournalID> {
        let retired = try history.fileNames().filter { $0.hasSuffix(".journal") }
        // A copy that has moved to another node leaves an empty file, which no reader will get through.
        let live = try DatabaseError.wrapping {
            try directory.journals().filter { try TraceFiles.open(directory.journalPath($0))?.size != 0 }
        }
        return Set(live + retired.compactMap { ULID(text: $0.dropLast(8)).map(JournalID.init) })
    }
}
