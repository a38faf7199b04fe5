internal import Node

extension ProblemAnswer.Action {
    /// The remedy for a problem as an API request; nil if it lies outside Baton, as with disks, networks and accounts.
    init?(_ problem: Problem, nodes: [String]) {
        // If the problem is limited to one provider, its subject is `UPSTREAM at PROVIDER`.
        let upstream = problem.subject.map { subject in
            problem.provider.flatMap { subject.removing(suffix: " at \($0)") } ?? subject
        }
        switch problem.kind {
        case .nodeDrained:
            guard let node = nodes.first else { return nil }
            self.init(label: "Resume \(node)", path: "nodes/\(node)/resume", body: [:])
        case .upstreamOff:
            guard let upstream else { return nil }
            self.init(label: "Enable \(upstream)", path: "upstreams/\(upstream)/enable", body: [:])
        case .upstreamDown, .upstreamLoginFailed, .upstreamRefusing, .upstreamFailing, .upstreamBlocked, .sourceBlocked,
            .bounceStorm:
            guard let upstream else { return nil }
            let provider = problem.provider.map { "?at=\($0.percentEncoded)" } ?? ""
            self.init(
                label: "Mark as fixed and use \(upstream) again", path: "upstreams/\(upstream)/reset\(provider)",
                body: [:])
        case .storeBehind, .storeDamaged, .webhookFailing, .eventsLost, .complaintRate, .oauthFailed, .dkimUnpublished,
            .broadcastStalled, .quarantined, .nodeCrashed, .diskReverted, .mailRescued:
            return nil
        case .deliveryLate, .submissionsDeferred, .bouncesDropped, .feedbackFailing, .checkFailed: return nil
        case .canaryFailed, .mailboxUnreadable: return nil
        case .senderReputation, .senderHeld, .senderRejected, .alertFailing: return nil
        case .diskSlow, .diskStalled, .deliveryStalled, .noneMayFail, .databaseFailed, .descriptorsExhausted,
            .logBlocked, .historyTrimmed, .historyDamaged:
            return nil
        case .diskLow, .mailRefused, .credentialExpiring, .foreignFrom, .reloadRefused, .restartNeeded,
            .certificateExpiry, .certificateUnusable, .diskBroken, .queueFull,
            .destinationDeferred, .providerOutage,
            .journalDamaged, .journalNewer, .nodeDown, .noMajority, .tooFewNodes, .journalOwnerless, .noAnswer,
            .partition, .packetLoss,
            .clock, .copyLacking, .singleCopy, .zoneAtRisk, .versionSkew, .configurationSkew, .peerRefused,
            .nodeNameTaken,
            .noUpstream, .upstreamSecretUnusable, .upstreamSilent, .upstreamSaturated,
            .upstreamUnreachableHere, .upstreamCertificate, .upstreamBudgetSpent, .upstreamQuotaSpent, .suspended,
            .redirected, .recordsFull:
            return nil
        }
    }
}
