internal import Cluster
internal import Primitives
internal import SMTP

/// Looks addresses up in the suppression list, and among those who have unsubscribed.
extension SuppressionList {
    /// The entry that stops a try.
    func suppression(
        of position: Int, _ message: borrowing Message, _ stored: SuppressionLookupResult, at now: Now,
        _ configuration: NodeConfiguration
    ) -> Suppression? {
        let (address, check) = (message.recipients[position].address, configuration.suppressions.check)
        guard check != .off, !stored.isEmpty, !configuration.recipients.isArchive(address) else { return nil }
        if message.isOwnReport, check != .routing {
            // Someone who wants no mail still learns of their own bounces, if their address exists.
            return stored.entry(named: address.description, at: now).flatMap { $0.cause == .bounce ? $0 : nil }
        }
        // An operator's entry for an alias applies to its targets. A client's ORCPT is no alias of ours.
        if let alias = message.options.recipient(position).originalAddress,
            let entry = stored.suppression(of: alias, at: now), !entry.isAutomatic,
            configuration.recipients.forwards(alias, to: address)
        {
            return entry
        }
        guard let entry = stored.suppression(of: address, at: now) else { return nil }
        // A resend is new mail for its upstream, so it is checked like a submission.
        if check == .routing || message.wasResent { return entry.isOptOut || !message.isAlert ? entry : nil }
        if message.bypassesComplaints, entry.isCaused(by: message.userName) { return nil }
        return entry.isOptOut ? entry : nil
    }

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

    func isUnsubscribed(
        _ position: Int, _ key: MessageKey, _ stored: SuppressionLookupResult, _ queue: borrowing MessageQueue,
        _ now: Now
    ) -> Bool {
        !stored.isEmpty
            && index.unsubscriptionKeys(of: position, queue[key]).contains {
                stored.records[$0]?.isVisible(at: now.wall) == true
            }
    }

    /// Whether a recipient may have opted out since the job's try looked the addresses up.
    func mayHaveOptedOut(_ key: JobKey, _ jobs: borrowing JobTable, _ queue: borrowing MessageQueue) -> Bool {
        let (message, generation) = jobs.read(key) { ($0.message, $0.optOutGeneration) }
        guard generation != index.optOutGeneration else { return false }
        return jobs.job(key).recipients.contains { index.isRecentOptOut(Int($0), of: queue[message]) }
    }
}
