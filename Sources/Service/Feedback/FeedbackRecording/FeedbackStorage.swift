internal import EventStore
internal import Feedback
internal import SQLiteDatabase
internal import Synchronization

/// Makes reports and their effects safe before they are acknowledged, since an upstream never repeats an acknowledged report.
extension FeedbackRecorder {
    /// Suppressions reach the disk first, because a report that is found stored has no further effect.
    func store(_ reports: [MatchedReport], _ gateway: any FeedbackGateway) async -> ReportStorage {
        guard !reports.isEmpty else { return .onMajority }
        let unapplied = state.withLock { state in reports.filter { !state.appliedUnstoredEvents.contains($0.record) } }
        let hasSuppressed = await gateway.applyFeedback(unapplied.filter(\.isRecipientVerified).map(\.feedbackEvent))
        var storage: ReportStorage
        if hasSuppressed || unapplied.count < reports.count {
            async let areSuppressionsSafe = gateway.confirmSuppressions()
            storage = await write(reports, gateway)
            if await !areSuppressionsSafe, storage == .onMajority { storage = .onThisNode }
        } else {
            storage = await write(reports, gateway)
        }
        state.withLock { state in
            switch storage {
            case .onMajority: break
            case .onThisNode: state.replicationFailures.all += 1
            case .failed: for report in unapplied { state.appliedUnstoredEvents.add(report.record) }
            }
        }
        return storage
    }

    /// Stores the opt-outs among the reports, and then the reports in the event log.
    func write(_ reports: [MatchedReport], _ gateway: any FeedbackGateway) async -> ReportStorage {
        if let failure = await unsubscribe(after: reports, gateway) { return .failed(failure) }
        let (eventLog, settings) = (await gateway.eventLog(), settings.withLock { $0 })
        let events = reports.map { $0.mailEvent(recordedBy: localNode, settings) }
        do throws(DatabaseError) {
            return try await eventLog.commit(events) ? .onMajority : .onThisNode
        } catch {
            return .failed(error.description)
        }
    }

    /// Whether the repetition of a report that this node has stored may be acknowledged.
    func areStoredReportsSafe() async -> Bool {
        let (failures, gateway) = state.withLock { ($0.replicationFailures, $0.gateway) }
        guard failures.repaired < failures.all else { return true }
        guard let gateway, await gateway.eventLog().awaitMajority(), await gateway.confirmSuppressions() else {
            return false
        }
        state.withLock { $0.replicationFailures.repaired = max($0.replicationFailures.repaired, failures.all) }
        return true
    }
}
