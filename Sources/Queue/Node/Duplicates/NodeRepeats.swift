internal import Cluster
internal import Journal
internal import Primitives

/// Recognises messages that clients resubmit because they never received the 250 (`RecentAccepts`).
extension Node {

    // MARK: Answering

    /// Returns true if the submission may repeat an accepted message. The submission is then answered with the original's id, or
    /// waits until it is known whether the original was committed.
    mutating func interceptResubmission(_ ticket: Ticket, _ submission: Submission) -> Bool {
        guard let fingerprint = submission.fingerprint else { return false }
        let awaitsReports = duplicates.awaitsAcceptReports(at: now, journals, cluster)
        if let first = duplicates.accepts.originalAccept(fingerprint, at: now.instant) {
            if duplicates.isCommitted(first, journals, cluster) {
                answerResubmission(ticket, submission, first.id)
                return true
            }
        } else if !duplicates.accepts.isReportedByPeer(fingerprint, at: now.instant), !awaitsReports {
            return false
        }
        duplicates.waitingResubmissions.add(ticket, submission, fingerprint, at: now.instant)
        return true
    }

    private mutating func answerResubmission(_ ticket: Ticket, _ submission: Submission, _ first: MessageID) {
        if case .streamed(let stream) = submission.content { streamAborted(stream) }
        statistics.count(\.resubmissions)
        turn.emit(.answer(ticket, .queued(first)))
        turn.log(.resubmitted(first, client: submission.clientAddress))
    }

    /// Answers or accepts the waiting submissions that can be decided now.
    mutating func resolveWaitingResubmissions() {
        if duplicates.awaitsAcceptReports(at: now, journals, cluster) { return }
        for repeated in duplicates.waitingResubmissions.takeAll() {
            let first = duplicates.accepts.originalAccept(repeated.fingerprint, at: now.instant)
            if let first, duplicates.isCommitted(first, journals, cluster) {
                answerResubmission(repeated.ticket, repeated.submission, first.id)
            } else if repeated.deadline > now.instant,
                first != nil || duplicates.accepts.isReportedByPeer(repeated.fingerprint, at: now.instant)
            {
                duplicates.waitingResubmissions.putBack(repeated)
            } else {
                acceptAfterWaiting(repeated.ticket, repeated.submission)
            }
        }
    }
}
