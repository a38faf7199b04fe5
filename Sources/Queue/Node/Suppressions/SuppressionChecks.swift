internal import SMTP

/// Looks addresses up in the suppression list, and among those who have unsubscribed.
extension SuppressionList {

    /// Whether new messages have to be checked for suppressed recipients.
    func mayBounceSuppressed(_ configuration: NodeConfiguration) -> Bool {
        configuration.checksSuppressionsAtSubmission && index.mayHaveEntries
    }

    func keysToCheck(atAcceptanceOf submission: Submission, _ configuration: NodeConfiguration) -> [String] {
        guard index.mayHaveEntries, configuration.suppressions.check == .auto,
            submission.suppressedRecipients == nil
        else { return [] }
        return submission.envelope.recipients.flatMap { Suppression.keys($0.description) }
            .filter { index.mayContain($0) }
    }

    /// Starts the suppression lookup that a try needs, and returns true if there is one. The try restarts when the result arrives.
    mutating func beginLookup(
        _ key: MessageKey, forcing forced: [Int], _ queue: borrowing MessageQueue, _ configuration: NodeConfiguration,
        _ turn: inout Turn
    ) -> Bool {
        guard index.mayHaveEntries else { return false }
        let keys = index.keys(forTryOf: queue[key], checksList: configuration.suppressions.check != .off)
        guard !keys.isEmpty else { return false }
        let ticket = turn.makeTicket()
        index.suspendTry(of: key, forced: forced, until: ticket)
        turn.emit(.suppressions(.find(ticket, keys: keys)))
        return true
    }

    /// Whether a recipient may have opted out since the job's try looked the addresses up.
    func mayHaveOptedOut(_ key: JobKey, _ jobs: borrowing JobTable, _ queue: borrowing MessageQueue) -> Bool {
        let (message, generation) = jobs.read(key) { ($0.message, $0.optOutGeneration) }
        guard generation != index.optOutGeneration else { return false }
        return jobs.job(key).recipients.contains { index.isRecentOptOut(Int($0), of: queue[message]) }
    }
}
