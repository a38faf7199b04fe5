internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// A message that an upstream rejects as spam is tried at only one other upstream. These second opinions are limited per
/// sender, so that a spammer cannot damage the other upstreams' reputation.
extension ClientUsage {

    /// The cluster-wide limit on second opinions for one user or client address at one provider.
    private static let secondOpinionLimit = Rate(10, .messages, per: .hours(1))

    /// When two upstreams have both rejected this many messages as spam, the sender's mail to that provider is held.
    private static let spamRejectionsBeforeHold = 10.0

    /// Counts a rejection as spam that a second upstream has confirmed by rejecting the message too.
    mutating func confirmSpam(
        _ second: TransactionFailure, _ job: Job, _ queue: borrowing MessageQueue, _ router: Router,
        _ records: ClusterRecords,
        _ now: Now
    ) -> MailRule? {
        let first = job.failures?.first { $0.cause == .spam } ?? second
        let sender = secondOpinionKey(job, rejectedBy: first.upstream, queue, router)
        add(.confirmations, of: .rejectedSender(sender), within: [Self.secondOpinionLimit], at: now.wall)
        guard second.cause == .spam else { return nil }
        return countSpam(of: responsibleSender(job, queue, router), second.reply, records, now)
    }

    /// Decides whether a job that was rejected as spam may try a second upstream. Once the sender has reached the limit on second
    /// opinions, the job bounces if the second upstream rejected all of those messages too. Otherwise it is deferred, unless
    /// the node needs it to check the first upstream (`FaultCheckAllowance`).
    mutating func decideSecondOpinion(
        for job: Job, after lane: UpstreamID, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now
    ) -> FailoverPolicy.Decision {
        let mail = queue.mailKey(of: job.message, recipient: Int(job.recipients[0]), job.provider)
        if router.monitor.rejectsGoodMail(lane, like: mail, at: now.instant) { return .failOver }
        let sender = secondOpinionKey(job, rejectedBy: lane, queue, router)
        // Retries prove nothing: deferred spam is all that a filter sees while ordinary mail pauses.
        let isFirstTry = queue[job.message].recipients[Int(job.recipients[0])].tries <= 1
        // Reserve it even within the sender's limit, so that a burst of spam does not get both in turn.
        let isFaultCheck = isFirstTry && router.monitor.reserveFaultCheck(of: lane, for: mail.provider, at: now.instant)
        if reserve(.secondOpinions, of: .rejectedSender(sender), within: [Self.secondOpinionLimit], at: now.wall) == nil
        {
            return .failOver
        }
        let confirmed = used(
            .confirmations, of: .rejectedSender(sender), per: Self.secondOpinionLimit.period, at: now.wall)
        let asked = used(
            .secondOpinions, of: .rejectedSender(sender), per: Self.secondOpinionLimit.period, at: now.wall)
        if confirmed >= asked { return .bounce }
        guard isFaultCheck else { return .retryLater }
        add(.secondOpinions, of: .rejectedSender(sender), within: [Self.secondOpinionLimit], at: now.wall)
        return .failOver
    }

    /// Whose second opinions the job uses. A relay host judges the mail to all small domains itself, so those share one limit.
    private func secondOpinionKey(
        _ job: Job, rejectedBy lane: UpstreamID, _ queue: borrowing MessageQueue, _ router: Router
    )
        -> String
    {
        let isRelayed = router.upstreams[lane].kind != .mx
        return responsibleSender(
            job, at: isRelayed ? router.providers.name(job.provider) : nil, queue, router
        )
        .key
    }

    /// The party responsible for a message: its user, or else its client address. The envelope sender could be forged.
    private func responsibleSender(
        _ job: Job, at provider: String? = nil, _ queue: borrowing MessageQueue, _ router: Router
    ) -> MailRule.Subject {
        let key = job.message
        let user = queue[key].userName
        let place =
            provider
            ?? router.providerOrDomainName(of: key, job.recipients[0], job.provider, queue)
        return user.isEmpty
            ? .clientToProvider(queue[key].clientIP, provider: place) : .userToProvider(user, provider: place)
    }

    /// Returns the rule that holds the sender, if it has now sent too much spam.
    private mutating func countSpam(of sender: MailRule.Subject, _ reply: Reply, _ records: ClusterRecords, _ now: Now)
        -> MailRule?
    {
        add(.spam, of: .rejectedSender(sender.key), within: [Self.secondOpinionLimit], at: now.wall)
        let count = used(.spam, of: .rejectedSender(sender.key), per: Self.secondOpinionLimit.period, at: now.wall)
        guard count >= Self.spamRejectionsBeforeHold,
            records.value(MailRule.key(suspending: sender), at: now.wall) == nil
        else { return nil }
        return MailRule(
            automaticHoldOn: sender, reason: "two upstreams rejected \(Int(count)) messages as spam: \(reply)",
            at: now.wall)
    }
}
