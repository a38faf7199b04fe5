/// The kinds of problem, and how each is treated. A new one needs a case and a row here, a detector, and a section in the runbook.
extension Problem {
    /// The raw values are stable names for scripts and monitoring. `baton explain` has a page for each.
    package enum Kind: String, Sendable, CaseIterable {
        case upstreamDown = "upstream-down"
        case diskLow = "disk-low"
        case reloadRefused = "reload-refused"
        case restartNeeded = "restart-needed"
        case certificateExpiry = "certificate-expiry"
        case certificateUnusable = "certificate-unusable"
        case credentialExpiring = "credential-expiring"
        case networkLimitVoid = "network-limit-void"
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
        case stopsUnreadable = "stops-unreadable"
        case historyBehind = "history-behind"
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
}

extension Problem.Kind {
    private typealias Traits = Problem.Traits

    private static let delays: Set<Self> = [.deliveryStalled, .deliveryLate]
    private static let mailStopped = delays.union([.submissionsDeferred])
    private static let upstreamPages: [Traits.Page] = [.upstreams, .queuedMail]

    package var traits: Problem.Traits {
        switch self {
        // What happens to mail.
        case .deliveryStalled:
            Traits(
                pages: Self.upstreamPages, flags: [.lacksCause, .alertsWhenFolded], inCause: .effect,
                milderKind: .deliveryLate)
        case .deliveryLate: Traits(pages: Self.upstreamPages + [.bouncedMail], flags: .lacksCause, inCause: .effect)
        case .submissionsDeferred: Traits(pages: [.refusedMail, .nodes], flags: .lacksCause, inCause: .summary)
        case .bouncesDropped: Traits(pages: [.bouncedMail], inCause: .summary)

        // Causes, by rank.
        case .noUpstream: Traits(rank: 1, explains: [.init(Self.mailStopped)], pages: Self.upstreamPages)
        case .tooFewNodes:
            Traits(rank: 2, explains: [.init(Self.mailStopped.union([.versionSkew]))], flags: .clusterWide)
        case .noMajority:
            Traits(rank: 3, explains: [.init(Self.mailStopped.union([.nodeDown, .storeBehind]))], flags: .clusterWide)
        case .diskBroken, .diskStalled:
            Traits(
                rank: self == .diskBroken ? 4 : 5,
                explains: [.init(Self.delays, if: .noUpstream), .init([.submissionsDeferred, .noneMayFail])])
        case .diskLow: Traits(rank: 6, explains: [.init([.submissionsDeferred, .noneMayFail])])
        case .queueFull: Traits(rank: 7, explains: [.init([.submissionsDeferred])], pages: [.queuedMail])
        case .stopsUnreadable: Traits(rank: 8, explains: [.init(Self.delays)], pages: [.queuedMail])
        case .oauthFailed:
            Self.outage(
                rank: 10, above: [.upstreamLoginFailed, .upstreamDown, .upstreamRefusing, .upstreamFailing], action: nil
            )
        case .upstreamLoginFailed: Self.outage(rank: 11, above: [.upstreamDown, .upstreamRefusing, .upstreamFailing])
        case .upstreamDown: Self.outage(rank: 12, above: [.upstreamRefusing, .upstreamFailing])
        // Nothing explains a bounce storm, because its mail may still wait after the outage. Without a reply, the storm
        // is over.
        case .bounceStorm:
            Self.outage(
                rank: 13, above: [.upstreamRefusing, .upstreamFailing], if: .causeHasReply, pages: [.bouncedMail])
        case .upstreamRefusing: Self.outage(rank: 14, above: [.upstreamFailing])
        // Mail that is only slow has no reply, and its upstream may need the advice of `upstream-saturated`.
        case .upstreamFailing:
            Self.outage(rank: 15, above: [], backlogIf: .causeHasReply, also: [.init([.deliveryLate], if: .noReply)])
        case .upstreamOff:
            Self.delay(rank: 20, action: .enableUpstream, also: [.init([.deliveryStalled], if: .noReply)])
        case .upstreamQuotaSpent: Self.delay(rank: 21)
        case .upstreamBudgetSpent: Self.delay(rank: 22)
        case .upstreamBlocked: Self.delay(rank: 23, action: .resetUpstream)
        case .sourceBlocked: Self.delay(rank: 24, action: .resetUpstream)
        case .upstreamUnreachableHere: Self.delay(rank: 25)
        case .senderRejected:
            Traits(
                rank: 26,
                explains: [
                    .init(Self.delays, if: [.sameUpstream, .sameReply]), .init([.bouncesDropped], if: .sameReply),
                ],
                pages: [.bouncedMail, .queuedMail, .domains], inCause: .summary)
        case .upstreamSaturated: Self.delay(rank: 27)
        case .checkFailed:
            Traits(
                rank: 28, explains: [.init(Self.delays, if: .sameUpstream)], pages: [.domains, .upstreams, .nodes],
                inCause: .summary)
        case .journalOwnerless: Traits(rank: 29, explains: [.init(Self.delays, if: .noUpstream)])
        case .destinationDeferred:
            Traits(rank: 30, explains: [.init(Self.delays, if: .sameReply)], pages: [.queuedMail])

        // Nodes.
        case .nodeDown: Traits(flags: .onlyRedundancy, inCause: .summary)
        case .noneMayFail: Traits(flags: [.onlyRedundancy, .expectedInMaintenance], inCause: .summary)
        case .nodeDrained: Traits(action: .resumeNode, flags: .neverAlerts)
        case .noAnswer, .versionSkew, .configurationSkew: Traits(flags: [.clusterWide, .expectedInMaintenance])
        case .partition, .storeBehind: Traits(flags: .expectedInMaintenance)
        case .clock, .copyLacking, .singleCopy: Traits(flags: .clusterWide)
        case .quarantined, .nodeCrashed: Traits(pages: [.quarantine])
        case .reloadRefused, .restartNeeded, .certificateExpiry, .certificateUnusable, .diskSlow, .diskReverted,
            .databaseFailed,
            .storeDamaged, .historyBehind, .historyTrimmed, .historyDamaged, .descriptorsExhausted, .logBlocked,
            .journalDamaged,
            .journalNewer,
            .packetLoss, .zoneAtRisk, .peerRefused, .nodeNameTaken:
            Traits()

        // Upstreams.
        case .upstreamSecretUnusable, .upstreamCertificate: Traits(pages: Self.upstreamPages)
        case .upstreamSilent: Traits(pages: [.unconfirmedMail, .upstreams])
        case .canaryFailed, .mailboxUnreadable, .feedbackFailing: Traits(pages: [.upstreams])
        case .providerOutage: Traits(pages: [.queuedMail])

        // Senders and features.
        case .mailRefused: Traits(pages: [.refusedMailOfSubject, .users])
        case .credentialExpiring, .networkLimitVoid, .foreignFrom: Traits(pages: [.settingsOfSubject])
        case .complaintRate, .senderReputation: Traits(pages: [.ratesByUser, .bouncedMail])
        case .senderHeld, .mailRescued: Traits(pages: [.heldMail])
        case .dkimUnpublished: Traits(pages: [.domains])
        case .suspended, .redirected: Traits(pages: [.rules])
        case .recordsFull: Traits(pages: [.suppressions, .rules])
        case .webhookFailing, .eventsLost: Traits(pages: [.webhooks])
        case .alertFailing: Traits(pages: [.alertChannels])
        case .broadcastStalled: Traits(pages: [.broadcastOfSubject])
        }
    }

    /// A cause that delays an upstream's mail.
    private static func delay(rank: Int, action: Traits.Action? = nil, also: [Traits.Effects] = []) -> Traits {
        Traits(rank: rank, explains: [.init(delays, if: .sameUpstream)] + also, action: action, pages: upstreamPages)
    }

    /// One of the ways in which nodes see an upstream's outage.
    ///
    /// - Parameter lesser: The less telling ways.
    private static func outage(
        rank: Int, above lesser: Set<Self>, if always: Traits.Conditions = [], backlogIf: Traits.Conditions = [],
        also: [Traits.Effects] = [], action: Traits.Action? = .resetUpstream, pages: [Traits.Page] = upstreamPages
    ) -> Traits {
        let effects: [Traits.Effects] = [
            .init(delays.union(lesser).union([.checkFailed]), if: .sameUpstream),
            .init([.upstreamSaturated], if: backlogIf.union(.sameUpstream)),
            // A canary's problem names a provider only if the canary got past the upstream.
            .init([.canaryFailed], if: [.sameUpstream, .noProvider]),
            .init([.senderRejected], if: [.sameUpstream, .sameReply]),
            .init([.bouncesDropped], if: .sameReply),
            // A degraded outage lets nothing through, so its deferrals are not the fault of the recipients' domains.
            .init(delays.union([.destinationDeferred]), if: [.causeIsDegraded, .noUpstream]),
        ]
        return Traits(
            rank: rank, explains: effects.map { .init($0.kinds, if: $0.conditions.union(always)) } + also,
            action: action, pages: pages)
    }
}
