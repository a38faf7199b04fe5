internal import Cluster
internal import Journal
package import Primitives
internal import Routing
package import SMTP

/// Applies mail rules at submission, and rules and suppressions before each try.
extension Node {
    mutating func readRules() {
        guard let before = rules.reload(me: replica, &records, &turn) else { return }
        senders.updateHolds(rules.senders, at: now)
        applyNewRules(since: before)
    }

    /// Routes queued and stalled mail again if its destination's or sender's rule has changed. For deferred mail the rule is
    /// applied at the next try, and running transactions continue.
    private mutating func applyNewRules(since before: MailRules) {
        let domains = rules.changedDomains(since: before)
        let holdsSender = !rules.senders.scopes.isSubset(of: before.senders.scopes)
        guard !domains.isEmpty || holdsSender, state == .serving else { return }
        waits.review.recordRuleChange(for: domains, jobs)
        waits.stalled.beginPass(returned: .max)
        // A sender's hold can begin while a transaction's results are being processed, so leave its jobs to the next turn.
        guard !domains.isEmpty else { return }
        restartOutdatedJobs()
        reviewStalledMessages()
    }

    package func rulesInForce(at now: Now) -> [MailRule] {
        rules.all.values.filter { $0.isInForce(at: now.wall) }.sorted { $0.key < $1.key }
    }

    /// The rejection of MAIL for a suspended sender; nil if it is allowed. `user` is empty for an unauthenticated
    /// client.
    package mutating func suspensionReply(forSender sender: Address?, user: String, at now: Now) -> Reply? {
        rules.suspensionReply(user: user, sender: sender, at: now.wall)
    }

    // MARK: At a try

    /// Holds the due recipients that a rule suspends, and fails those that are suppressed or unsubscribed.
    mutating func applyRules(to key: MessageKey, stored: SuppressionLookupResult = SuppressionLookupResult()) {
        let isRestricted = configuration.recipients.isRestricted
        guard !rules.isEmpty || !stored.isEmpty || isRestricted else { return }
        var held: [(reason: String, recipients: [Int])] = []
        var suppressed: [(recipient: UInt32, verdict: Verdict)] = []
        for position in queue[key].recipients.indices {
            let recipient = queue[key].recipients[position]
            guard case .waiting(let at) = recipient.state, at <= now.instant else { continue }
            if let reason = rules.holdReason(for: recipient, of: key, queue, router, configuration, now) {
                if let place = held.firstIndex(where: { $0.reason == reason }) {
                    held[place].recipients.append(position)
                } else {
                    held.append((reason, [position]))
                }
            } else if let entry = suppressions.suppression(
                of: position, queue[key], stored, at: now, configuration)
            {
                suppressed.append((UInt32(position), .suppressed(entry.refusal(for: queue[key].userName))))
            } else if suppressions.isUnsubscribed(position, key, stored, queue, now) {
                suppressed.append((UInt32(position), .suppressed(Unsubscription.refusal)))
            }
        }
        for group in held { journals.appendHold(key, group.recipients, reason: group.reason, &queue, now) }
        guard !suppressed.isEmpty else { return }
        statistics.count(\.suppressed, suppressed.count)
        let job = Job(
            message: key, recipients: suppressed.map(\.recipient), route: 0, provider: .other, isRetry: false,
            tryStartedAt: now.wall, optOutGeneration: suppressions.index.optOutGeneration, queued: now.instant,
            fairKey: queue[key].fairKey(to: 0))
        var settlement = Settlement(message: key, job: jobs.create(job, &queue), verdicts: suppressed)
        finishSettlement(&settlement)
    }
}
