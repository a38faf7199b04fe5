internal import EventLoop
package import MailHistory
internal import Platform
internal import Primitives

/// A summary of a node's history, which peers fetch before they compare the history day by day.
package struct HistoryOverview: Codable, Sendable {
    /// A change stamp for each day's file. Peers need not compare a day again while its stamp stays the same.
    package var stamps: [Int: String]
    /// The number of frames read from each journal that this node is still following. See `CopyPlan.Inventory.framesReadByJournal`.
    package var reading: [String: Int]
}

/// This node's side of copying history between nodes, which `HistoryReplicator.swift` directs.
extension HistoryFollower {
    package func overview() async -> Result<HistoryOverview, DatabaseError> {
        await runOnExportThread { [self] history throws(DatabaseError) in
            var reading: [String: Int] = [:]
            if writerFailure == nil, !upkeep.isDiskFull { reading = try history.lastFrameNumbers(of: journalsOnDisk()) }
            return HistoryOverview(stamps: try history.changeStampsByDay, reading: reading)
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
            try requireWriter(writer).close(day: day)
            try history.store(totals, day: day, isExpired: day < firstRetainedDay, hasRows: hasRows)
            if !hasRows, day >= firstRetainedDay {
                upkeep.recordDroppedFile("mail-\(MailHistory.date(of: day)).db", .disk)
            }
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
        let live = try DatabaseError.wrapping { try directory.journals() }
        return Set(live + retired.compactMap { ULID(text: $0.dropLast(8)).map(JournalID.init) })
    }
}
