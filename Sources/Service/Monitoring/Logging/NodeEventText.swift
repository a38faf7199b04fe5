internal import Cluster
internal import Node
internal import Primitives

/// The level, name and fields of each log event, for the log and the node's events. Names and keys must not change.
extension LogEvent {
    var level: LogWriter.Level {
        switch self {
        case .accepted, .resubmitted, .possibleDuplicate, .result, .done, .upstreamUp, .upstreamRampingUp,
            .upstreamUnblocked, .takeover,
            .firstDeliveryAfterTakeover,
            .handedOver, .copyMade, .peerUp, .journalOpened, .diskOK, .suppressed, .suppressionsChanged, .ruled,
            .ruleEnded:
            .info
        case .mailStranded: .info
        case .lateOutcome, .journalRetired: .debug
        case .upstreamDown, .upstreamRefusing, .upstreamEjected, .upstreamBlocked, .bounceStorm, .providerOutage,
            .ownershipLost,
            .peerDown, .clockStepped, .diskReverted,
            .bounceDropped,
            .diskLow:
            .warning
        case .compactionFailed: .warning
        case .upstreamSilent(_, let isSilent): isSilent ? .warning : .info
        case .resent: .info
        case .damage, .diskStalled: .error
        case .diskResumed: .info
        }
    }

    package var nameAndFields: (StaticString, [LogWriter.Field]) {
        switch self {
        case .accepted, .result, .done: ("mail", [])
        case .resubmitted(let first, let client): ("repeated", [.init("id", "\(first)"), .init("client", client)])
        case .possibleDuplicate(let id, let reason):
            ("possible-duplicate", [.init("id", "\(id)"), .init("reason", reason)])
        case .upstreamDown(let name, let reason, let next):
            ("upstream-down", [.init("upstream", name), .init("reason", reason), .init("next", next.shortDescription)])
        case .upstreamUp(let name): ("upstream-up", [.init("upstream", name)])
        case .upstreamRefusing(let name, let reply):
            ("upstream-refusing", [.init("upstream", name), .init("reply", reply)])
        case .upstreamEjected(let name, let mail, let period, let reply):
            (
                "upstream-ejected",
                [
                    .init("upstream", name), .init("mail", mail), .init("period", period.shortDescription),
                    .init("reply", reply),
                ]
            )
        case .upstreamSilent(let name, true): ("upstream-silent", [.init("upstream", name)])
        case .upstreamSilent(let name, false): ("upstream-reporting", [.init("upstream", name)])
        case .resent(let command, let recipient, let upstream):
            (
                "resent",
                [
                    .init("id", "\(command.message)"), .init("to", "\(recipient)"), .init("upstream", upstream),
                    .init("by", command.issuedBy), .init("reason", command.reason),
                ]
            )
        case .upstreamBlocked(let name, let provider, let reply):
            ("upstream-blocked", [.init("upstream", name), .init("provider", provider), .init("reply", reply)])
        case .upstreamRampingUp(let name, let provider, let percent):
            (
                "upstream-returning",
                [.init("upstream", name), .init("provider", provider), .init("percent", "\(percent)")]
            )
        case .upstreamUnblocked(let name, let provider):
            ("upstream-unblocked", [.init("upstream", name), .init("provider", provider)])
        case .bounceStorm(let name, let results):
            ("bounce-storm", [.init("upstream", name), .init("refused", results)])
        case .takeover(let journal, let epoch, let from, let messages, let uncertain, let took):
            (
                "takeover",
                [
                    .init("journal", journal.description), .init("epoch", "\(epoch)"), .init("from", from),
                    .init("messages", "\(messages)"), .init("uncertain", "\(uncertain)"), .milliseconds(took),
                ]
            )
        case .firstDeliveryAfterTakeover(let journal, let after):
            ("reclaimed", [.init("journal", journal.description), .milliseconds(after)])
        case .ownershipLost(let journal, let epoch, let reason):
            (
                "ownership-lost",
                [
                    .init("journal", journal.description), .init("epoch", "\(epoch)"),
                    .init("reason", reason.displayText),
                ]
            )
        case .handedOver(let journal, let epoch):
            ("handed-over", [.init("journal", journal.description), .init("epoch", "\(epoch)")])
        case .mailStranded(let journal, let upstreams, let successor):
            (
                "mail-stranded",
                [
                    .init("journal", journal.description), .init("upstream", upstreams.joined(separator: ",")),
                    .init("peer", successor),
                ]
            )
        case .copyMade(let journal, let disk, let bytes):
            (
                "copy-made",
                [.init("journal", journal.description), .init("peer", disk.node), .init("bytes", "\(bytes.bytes)")]
            )
        case .peerUp(let peer): ("peer-up", [.init("peer", peer.node), .init("disk", peer.disk.description)])
        case .peerDown(let peer, let isProved):
            (
                "peer-down",
                [
                    .init("peer", peer.node), .init("disk", peer.disk.description),
                    .init("proof", isProved ? "port-closed" : "silence"),
                ]
            )
        case .lateOutcome(let message, let isUsed):
            ("late-outcome", [.init("id", message.description), .init("used", isUsed ? "yes" : "no")])
        case .journalOpened(let journal): ("journal-opened", [.init("journal", journal.description)])
        case .journalRetired(let journal): ("journal-retired", [.init("journal", journal.description)])
        case .compactionFailed(let journal, let reason):
            ("compaction-failed", [.init("journal", journal.description), .init("reason", reason)])
        case .damage(let journal, let at, let reason):
            ("damage", [.init("journal", journal.description), .init("at", "\(at)"), .init("reason", reason)])
        case .diskReverted(let witness): ("disk-reverted", [.init("peer", witness.node)])
        case .clockStepped(let by): ("clock-stepped", [.init("by", by.shortDescription)])
        case .bounceDropped(let message, let reason):
            ("bounce-dropped", [.init("id", message.description), .init("reason", reason)])
        case .providerOutage(let provider, let reply):
            ("provider-outage", [.init("provider", provider), .init("reply", reply)])
        case .suppressed(let entry):
            (
                "suppressed",
                [
                    .init("to", entry.address), .init("cause", entry.cause.rawValue), .init("upstream", entry.upstream),
                    .init("reason", entry.reason), .init("until", entry.expiresAt?.rfc3339 ?? "-"),
                ]
            )
        case .suppressionsChanged(let added, let removed, let address, let by):
            (
                "suppressions-changed",
                [
                    .init("added", "\(added)"), .init("removed", "\(removed)"), .init("address", address),
                    .init("by", by),
                ]
            )
        case .ruled(let rule): ("rule-set", rule.fields)
        case .ruleEnded(let rule): ("rule-ended", rule.fields)
        case .diskLow(let free): ("disk-low", [.init("free", free.description)])
        case .diskOK: ("disk-ok", [])
        case .diskStalled: ("disk-stalled", [])
        case .diskResumed: ("disk-resumed", [])
        }
    }
}

extension MailRule {
    fileprivate var fields: [LogWriter.Field] {
        var upstream = ""
        if case .redirect(let name) = action { upstream = name }
        return [
            .init("mail", subject.descriptionPhrase), .init("action", action.keyword), .init("upstream", upstream),
            .init("by", by),
            .init("until", until?.rfc3339 ?? "-"), .init("reason", reason),
        ]
    }
}

extension LogWriter.Field {
    fileprivate static func milliseconds(_ duration: Duration) -> LogWriter.Field {
        .init("ms", "\(duration.milliseconds)")
    }
}

extension OwnershipLossReason {
    fileprivate var displayText: String {
        switch self {
        case .leaseLapsed: "lease-lapsed"
        case .fenced(let epoch): "fenced-by-\(epoch)"
        case .grantedToOther: "granted-to-other"
        case .released: "released"
        case .buried: "buried"
        case .claimFailed: "claim-failed"
        }
    }
}
