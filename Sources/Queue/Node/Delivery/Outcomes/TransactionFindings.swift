internal import Journal
internal import Routing
internal import SMTP

/// What the replies of one transaction reveal, and the recipients that need a further decision.
struct TransactionFindings {
    var evidence = TransactionEvidence()
    /// The recipients that may fail over.
    var failoverCandidates: [FailedRecipient] = []
    /// Whether a rejection's wording blames the recipients' domain.
    var blamesDestination = false
    /// Whether every refusal's wording blames the recipient or is greylisting; nil without a refusal.
    private(set) var blamesRecipients: Bool?
    private(set) var isGreylisted = false
    /// Whether the upstream rejected Baton's account or denied relaying.
    var isAccessRefused = false
    /// A refusal that may concern only this node's address.
    var nodeDenialReply: Reply?
    /// Whether the upstream accepted a recipient for which it had denied access before.
    var hasAccessAgain = false
    var senderRejection: (kind: RejectedSenders.RejectionReason, reply: Reply)?
    var contentVerdict: Verdict?

    /// Gives a final verdict on the content to the recipients that were refused earlier in the transaction, or they would take the
    /// message elsewhere.
    mutating func extendContentVerdict(to settlement: inout Settlement) {
        guard let contentVerdict else { return }
        for index in settlement.verdicts.indices
        where [.deferred, .notSent].contains(settlement.verdicts[index].verdict.status) {
            settlement.verdicts[index].verdict = contentVerdict
        }
        settlement.verdicts += failoverCandidates.map { ($0.recipient, contentVerdict) }
        settlement.continuingRecipients = []
        settlement.mayReturnFullMessage = false
        failoverCandidates = []
    }

    mutating func add(
        _ action: DirectRecipientAction, for recipient: UInt32, at stage: Stage, _ lane: UpstreamID,
        to settlement: inout Settlement
    ) {
        switch action {
        case .retryInNextSession(let reply):
            settlement.verdicts.append((recipient, .notSent(reply, "")))
            settlement.continuingRecipients.append(recipient)
        case .retryLater(let reply): settlement.verdicts.append((recipient, .deferred(reply)))
        case .failOver(let reply):
            let failure = TransactionFailure(upstream: lane, reply: reply, stage: stage, cause: .permission)
            failoverCandidates.append(FailedRecipient(recipient: recipient, failure: failure))
        }
    }

    mutating func add(_ meaning: Classification, _ reply: Reply) {
        let cause = meaning.delayCause(reply)
        if cause == .greylisting { isGreylisted = true }
        if meaning.attribution == .pace { evidence.isRateLimited = true }
        blamesRecipients = blamesRecipients != false && cause != .unexpected
    }

    mutating func add(_ judgement: FailoverPolicy.Judgement, _ reply: Reply, at stage: Stage) {
        if stage != .mail { evidence.hasReplyAfterMailFrom = true }
        if judgement.mayBeUpstreamFault { evidence.refusal = reply }
        if judgement.lowersReputation { evidence.providerBlockReply = reply }
        if judgement.blamesDestination { blamesDestination = true }
        if judgement.deniesAccess { isAccessRefused = true }
        if judgement.mayBlockOnlyThisNode { nodeDenialReply = reply }
        if let kind = judgement.objection { senderRejection = (kind, reply) }
    }
}
