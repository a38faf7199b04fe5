internal import Primitives

/// Notices due mail that makes no progress, whatever the cause.
extension Node {
    private static let progressTimeout = Duration.minutes(1)

    /// Tracks since when mail has been due. Deferred and parked mail does not count.
    mutating func watchProgress(_ now: Now) {
        let hasDueMail = queue.jobs.count > 0 || outbound.lanes.indices.contains { waits.stalled.count(for: $0) > 0 }
        statistics.dueSince = hasDueMail ? statistics.dueSince ?? now.instant : nil
    }

    func progressProblem(at now: Now) -> Problem? {
        guard let since = statistics.dueSince, now.instant - since >= Node.progressTimeout,
            statistics.recent.finished(within: Node.progressTimeout, at: now.instant) == 0
        else { return nil }
        return Problem(
            .deliveryStalled, severity: .degraded, subject: "queue",
            summary: "mail is due, but none was delivered for \(Node.progressTimeout.short)", effect: "mail is delayed",
            baton: "keeps trying; messages bounce only when their lifetime ends",
            you: "find out what they wait for: baton upstreams  ·  baton queue summary --by reply")
    }
}
