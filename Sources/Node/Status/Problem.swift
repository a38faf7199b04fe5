/// Something that is wrong, with its effect, what Baton does and what a person can do (`commands.md`, 'Problems').
package struct Problem: Hashable, Sendable {
    package enum Severity: String, Sendable { case warning, degraded }

    /// Scripts and monitors know them by these names; `baton explain` has a page for each.
    package enum Kind: String, Sendable, CaseIterable {
        case upstreamDown = "upstream-down"
        case diskLow = "disk-low"
        case reloadRefused = "reload-refused"
        case restartNeeded = "restart-needed"
        case certificateExpiry = "certificate-expiry"
        case foreignFrom = "foreign-from"
        case diskBroken = "disk-broken"
        case diskSlow = "disk-slow"
        case diskStalled = "disk-stalled"
        case deliveryStalled = "delivery-stalled"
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
        case upstreamBlocked = "upstream-blocked"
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
        case broadcastStalled = "broadcast-stalled"
    }

    package var kind: Kind
    package var name: String { kind.rawValue }
    package var severity: Severity
    /// What it is about, such as an upstream's name: with the same subject it is one problem, however many nodes have it. Nil for one
    /// that each node has for itself.
    package var subject: String?
    /// The mailbox provider where an upstream has it.
    package var provider: String?
    package var summary: String
    /// What the other side says, in its own words; nil where that is no part of it.
    package var says: String?
    /// How many messages it touches: `effect` begins with the number.
    package var messages: Int?
    package var effect: String
    package var baton: String
    package var you: String

    package init(
        _ kind: Kind, severity: Severity, subject: String? = nil, summary: String, says: String? = nil,
        messages: Int? = nil, effect: String, baton: String, you: String
    ) {
        self.kind = kind
        self.severity = severity
        self.subject = subject
        self.summary = summary
        self.says = says
        self.messages = messages
        self.effect = messages.map { "\($0) \(effect)" } ?? effect
        self.baton = baton
        self.you = you
    }
}
