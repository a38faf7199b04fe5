internal import CLinux
internal import EventLoop
package import MailHistory
internal import Platform
package import Primitives

/// The threads that read the history. Each kind of query has its own, so that a long one never delays a shorter kind.
struct HistoryQueryThreads: Sendable {
    let lookups = WorkThread("lookups")
    let searches = WorkThread("searches")
    let reports = WorkThread("reports")
    let health = DatabaseHealth()

    init() {
        // A report must neither slow mail nor starve the history's writer, for which lookups wait.
        reports.enqueue { _ = baton_yield_to_others(10) }
    }

    func stop() { for thread in [lookups, searches, reports] { thread.stop() } }
}

extension HistoryFollower {
    /// Waits briefly for the history to catch up. If it is still behind, returns the time up to which it is complete.
    package func completeUpToAfterWaiting() async -> WallTime? {
        let asked = Clock.instant()
        await catchUp()
        return completeness.time(ifBefore: asked)
    }

    /// The time up to which the history is complete, if it has been behind for this long.
    package func completeUpTo(ifBehindFor duration: Duration) -> WallTime? {
        completeness.lag >= duration ? completeness.time : nil
    }

    package func find(_ query: MailQuery) async -> Result<MailSearchResult, DatabaseError> {
        let (completeUpTo, requester) = (await completeUpToAfterWaiting(), Requester.current)
        return await read(on: query.isLookup ? queryThreads.lookups : queryThreads.searches) {
            history throws(DatabaseError) in
            var found = try history.find(query, for: requester)
            found.completeUpTo = completeUpTo
            return found
        }
    }

    package func find(_ ids: [ULID], recipients: [ULID: [UInt32]]) async -> Result<[MailRow], DatabaseError> {
        await lookUp { history throws(DatabaseError) in try history.find(ids, recipients: recipients) }
    }

    package func subjects(of ids: [MessageID], matching words: String?) async -> Result<
        [MessageID: RecordedSubject], DatabaseError
    > {
        await catchUp()
        return await read(on: queryThreads.searches) { history throws(DatabaseError) in
            try history.subjects(of: ids, matching: words)
        }
    }

    /// The time of the oldest stored message, the history's size, and the dates whose files are damaged.
    package func storageSummary() async -> Result<(begin: WallTime?, size: ByteCount, damaged: [String]), DatabaseError>
    {
        await queryThreads.lookups.run { [history] in
            Result { () throws(DatabaseError) in
                try (history.earliestRetainedTime(), history.size, history.damagedDates)
            }
        }
    }

    /// Runs one short step of a report. The steps of concurrent reports take turns.
    package func runReportStep<Value: Sendable>(
        _ work: @escaping @Sendable (MailHistory) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        await read(on: queryThreads.reports, work)
    }

    func lookUp<Value: Sendable>(
        _ work: @escaping @Sendable (MailHistory) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        await catchUp()
        return await read(on: queryThreads.lookups, work)
    }

    private func read<Value: Sendable>(
        on thread: WorkThread, _ work: @escaping @Sendable (MailHistory) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        await thread.run { [history, health = queryThreads.health] in
            health.runRecordingFailure { () throws(DatabaseError) in try work(history) }
        }
    }
}
