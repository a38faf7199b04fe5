internal import Journal
internal import Routing
internal import SMTP

/// What the replies of one transaction reveal, and the recipients that need a further decision.
struct TransactionFindings {
    var evidence = TransactionEvidence()
    /// The recipients that may fail over.
    var failed: [FailedRecipient] = []
    /// Whether a rejection's wording blames the recipients' domain.
    var blamesDestination = false
    /// Whether the upstream rejected Baton's account or denied relaying.
    var isAccessRefused = false
    /// A refusal that may concern only this node's address.
    var denial: Reply?
    /// Whether the upstream accepted a recipient for which it had denied access before.
    var hasAccessAgain = false
    var objection: (kind: RejectedSenders.Objection, reply: Reply)?
    var contentVerdict: Verdict?

    /// Gives a final verdict on the content to the recipients that were refused earlier in the transaction, or they would take the
    /// message elsewhere.
    mutating func extendContentVerdict(to settlement: inout Settlement) {
        guard let contentVerdict else { return }
        for index in settlement.verdicts.indices
        where [.deferred, .notSent].contains(settlement.verdicts[index].verdict.status) {
            settlement.verdicts[index].verdict = contentVerdict
        }
        settlement.verdicts += failed.map { ($0.recipient, contentVerdict) }
        settlement.continuingRecipients = []
        settlement.mayReturnFullMessage = false
        failed = []
    }

    mutating func add(
        _ action: DirectAction, for recipient: UInt32, at stage: Stage, _ lane: Int,
        to settlement: inout Settlement
    ) {
        switch action {
        case .tryAgain(let reply):
            settlement.verdicts.append((recipient, .notSent(reply, "")))
            settlement.continuingRecipients.append(recipient)
        case .retryLater(let reply): settlement.verdicts.append((recipient, .deferred(reply)))
        case .failOver(let reply):
            let failure = Failure(upstream: lane, reply: reply, stage: stage, cause: .permission)
            failed.append(FailedRecipient(recipient: recipient, failure: failure))
        }
    }

    mutating func add(_ judgement: FailoverPolicy.Judgement, _ reply: Reply, at stage: Stage) {
        if stage != .mail { evidence.isAnswered = true }
        if judgement.isRefusal { evidence.refusal = reply }
        if judgement.lowersReputation { evidence.block = reply }
        if judgement.throttles { evidence.throttledAt = stage }
        if judgement.blamesDestination { blamesDestination = true }
        if judgement.deniesAccess { isAccessRefused = true }
        if judgement.deniesNode { denial = reply }
        if let kind = judgement.objection { objection = (kind, reply) }
    }
}
