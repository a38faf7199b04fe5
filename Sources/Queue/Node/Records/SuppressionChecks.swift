internal import Cluster
internal import Primitives
internal import SMTP

/// Looks addresses up in the suppression list, and among those who have unsubscribed.
extension SuppressionList {
    /// The entry that stops a try. Someone who wants no mail still learns of their own bounces, if their address exists.
    func suppression(
        of address: Address, for key: MessageKey, _ stored: SuppressionLookupResult, at now: Now,
        _ queue: borrowing MessageQueue, _ configuration: NodeConfiguration
    ) -> Suppression? {
        guard queue[key].isOwnReport, configuration.suppressions.check != .routing else {
            let entry = stored.suppression(of: address, at: now)
            return queue[key].isAlert && entry?.sparesAlerts == true ? nil : entry
        }
        return stored.entry(named: address.description, at: now).flatMap {
            $0.cause == .bounce ? $0 : nil
        }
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
        let checksList = configuration.checksSuppressionsAtTry(key, queue)
        guard checksList || queue[key].mailingList != nil, index.mayHaveEntries else {
            return false
        }
        let keys = index.keys(forTryOf: queue[key], checksList: checksList)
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

    /// Whether a recipient may have unsubscribed while the job waited for a connection.
    func mayHaveUnsubscribed(_ key: JobKey, _ jobs: borrowing JobTable, _ queue: borrowing MessageQueue) -> Bool {
        let (message, queued) = jobs.read(key) { ($0.message, $0.queued) }
        guard queue[message].mailingList != nil, index.lastUnsubscriptionAt >= queued else { return false }
        return jobs.job(key).recipients.contains {
            !index.unsubscriptionKeys(of: Int($0), queue[message], includingErased: false).isEmpty
        }
    }
}
