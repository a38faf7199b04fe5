internal import ClusterHistory
internal import MailHistory
internal import NodeServices
internal import Primitives

/// Counts the outcomes of a broadcast's messages from the history, and saves the figures so that they outlast its rows.
struct BroadcastReports {
    let services: NodeServices
    let store: BroadcastStore

    func report(of broadcast: Broadcast) async throws(ServiceError) -> BroadcastStore.SavedReport {
        // Message ids have the time of whichever node owned the journal, so the range allows for wrong clocks.
        let end = broadcast.isFinished ? broadcast.progressUpdatedAt : broadcast.loadedAt
        var query = ReportQuery(since: broadcast.startTime + .hours(-1), until: end + .hours(1))
        (query.by, query.user, query.tag) = (.month, broadcast.definition.list.key, broadcast.tag)
        query.links = .whole
        let saved = try await store.savedReport(of: broadcast.id)
        if let saved, services.history == nil { return saved }
        let answer = try await HistoryService(services).totals(query)
        let isPartial = !answer.silent.isEmpty || answer.completeUpTo != nil
        if let saved, saved.total.accepted > answer.total.accepted {
            // Use the saved report if the history is incomplete, but not if it lacks only a few rows, as after an erasure.
            let isExpired = answer.remembered ?? "" > broadcast.startTime.rfc3339
            if isExpired || isPartial || answer.total.accepted * 2 < saved.total.accepted { return saved }
        }
        return .init(
            total: answer.total, links: answer.links ?? [], moreLinks: answer.moreLinks,
            counted: broadcast.loadedAt.rfc3339,
            isPartial: isPartial)
    }

    /// Refreshes the saved reports of broadcasts. A report is due when the time since it was saved exceeds a quarter of the
    /// broadcast's age, so older broadcasts are refreshed less often. Any node may do this.
    func refreshDueReports() async throws(ServiceError) {
        guard let retention = services.process.currentConfiguration.history.retention else { return }
        let now = await services.state.time()
        try await store.forEach(at: now) { broadcast throws(ServiceError) in
            let age = now - broadcast.startTime
            guard age < retention, broadcast.progress.cursor.queued > 0 else {
                return now - broadcast.id.ulid.time < retention + Broadcast.maximumScheduleDelay
            }
            let saved = try await store.savedReport(of: broadcast.id).flatMap { WallTime(rfc3339: $0.counted) }
            guard saved.map({ now - $0 > age / 4 }) ?? true else { return true }
            var report = try await report(of: broadcast)
            // Erasure does not look at saved reports, so they keep no link that may contain an address.
            report.links.removeAll { $0.url.contains(bytes: "@") || $0.url.contains(bytes: "%40") }
            if report.counted == now.rfc3339 { try await store.save(report, of: broadcast.id) }
            return true
        }
    }
}
