/// A problem that `status` reports, with its effect, what Baton does about it, and what the operator can do
/// (`commands.md`, 'Problems').
package struct Problem: Hashable, Sendable {
    package enum Severity: String, Sendable { case warning, degraded }

    /// The raw values are stable names for scripts and monitoring. `baton explain` has a page for each.
    package enum Kind: String, Sendable, CaseIterable {
        case upstreamDown = "upstream-down"
        case diskLow = "disk-low"
        case reloadRefused = "reload-refused"
        case restartNeeded = "restart-needed"
        case certificateExpiry = "certificate-expiry"
        case certificateUnusable = "certificate-unusable"
        case credentialExpiring = "credential-expiring"
        case mailRefused = "mail-refused"
        case foreignFrom = "foreign-from"
        case diskBroken = "disk-broken"
        case diskSlow = "disk-slow"
        case diskStalled = "disk-stalled"
        case deliveryStalled = "delivery-stalled"
        case deliveryLate = "delivery-late"
        case submissionsDeferred = "submissions-deferred"
        case bouncesDropped = "bounces-dropped"
        case feedbackFailing = "feedback-failing"
        case canaryFailed = "canary-failed"
        case mailboxUnreadable = "mailbox-unreadable"
        case checkFailed = "check-failed"
        case noneMayFail = "none-may-fail"
        case databaseFailed = "database-failed"
        case storeBehind = "store-behind"
        case storeDamaged = "store-damaged"
        case historyTrimmed = "history-trimmed"
        case historyDamaged = "history-damaged"
        case descriptorsExhausted = "descriptors-exhausted"
        case logBlocked = "log-blocked"
        case queueFull = "queue-full"
        case destinationDeferred = "destination-deferred"
        case journalDamaged = "journal-damaged"
        case diskReverted = "disk-reverted"
        case mailRescued = "mail-rescued"
        case journalNewer = "journal-newer"
        case nodeDown = "node-down"
        case noMajority = "no-majority"
        case tooFewNodes = "too-few-nodes"
        case journalOwnerless = "journal-ownerless"
        case noAnswer = "no-answer"
        case partition
        case packetLoss = "packet-loss"
        case clock
        case copyLacking = "copy-lacking"
        case zoneAtRisk = "zone-at-risk"
        case singleCopy = "single-copy"
        case nodeDrained = "node-drained"
        case upstreamOff = "upstream-off"
        case versionSkew = "version-skew"
        case configurationSkew = "configuration-skew"
        case peerRefused = "peer-refused"
        case nodeNameTaken = "node-name-taken"
        case noUpstream = "no-upstream"
        case upstreamUnreachableHere = "upstream-unreachable-here"
        case upstreamLoginFailed = "upstream-login-failed"
        case upstreamSecretUnusable = "upstream-secret-unusable"
        case oauthFailed = "oauth-failed"
        case dkimUnpublished = "dkim-unpublished"
        case upstreamRefusing = "upstream-refusing"
        case upstreamFailing = "upstream-failing"
        case upstreamBlocked = "upstream-blocked"
        case sourceBlocked = "source-blocked"
        case upstreamSilent = "upstream-silent"
        case upstreamSaturated = "upstream-saturated"
        case bounceStorm = "bounce-storm"
        case upstreamCertificate = "upstream-certificate"
        case upstreamBudgetSpent = "upstream-budget-spent"
        case upstreamQuotaSpent = "upstream-quota-spent"
        case providerOutage = "provider-outage"
        case suspended
        case redirected
        case recordsFull = "records-full"
        case webhookFailing = "webhook-failing"
        case eventsLost = "events-lost"
        case complaintRate = "complaint-rate"
        case senderReputation = "sender-reputation"
        case senderRejected = "sender-rejected"
        case senderHeld = "sender-held"
        case alertFailing = "alert-failing"
        case broadcastStalled = "broadcast-stalled"
        case quarantined
        case nodeCrashed = "node-crashed"
    }

    package var kind: Kind
    package var name: String { kind.rawValue }
    package var severity: Severity
    /// What the problem concerns, such as an upstream's name. Several nodes' problems with the same subject are merged.
    /// Nil for a problem that is local to a node.
    package var subject: String?
    /// For an upstream's problem at one mailbox provider, that provider.
    package var provider: String?
    /// The upstream that the problem concerns, if any.
    package var upstream: String?
    package var summary: String
    /// The remote server's reply, if the problem has one.
    package var remoteReply: String?
    /// The number of affected messages. If it is set, the text of `effect` begins with this number.
    package var affectedMessageCount: Int?
    package var effect: String
    package var automaticAction: String
    package var remedy: String

    package init(
        _ kind: Kind, severity: Severity, subject: String? = nil, summary: String, remoteReply: String? = nil,
        affectedMessageCount: Int? = nil, effect: String, automaticAction: String, remedy: String
    ) {
        self.kind = kind
        self.severity = severity
        self.subject = subject
        self.summary = summary
        self.remoteReply = remoteReply
        self.affectedMessageCount = affectedMessageCount
        self.effect = affectedMessageCount.map { "\($0) \(effect)" } ?? effect
        self.automaticAction = automaticAction
        self.remedy = remedy
    }
}

extension Problem {
    package func concerning(upstream name: String) -> Problem {
        var problem = self
        problem.upstream = name
        return problem
    }
}
