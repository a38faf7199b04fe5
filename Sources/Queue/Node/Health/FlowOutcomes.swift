internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// What one committed outcome means for the flow of mail.
struct FlowFindings {
    private(set) var deliveredCount = 0
    private(set) var lastDelivered: Int?
    private(set) var suppressedCount = 0
    private(set) var failedCount = 0
    /// The gravest of its final failures.
    private(set) var loss: MessageOutcome?

    mutating func addDelivery(to position: Int) {
        deliveredCount += 1
        lastDelivered = position
    }

    /// Notes a recipient's failure. Also marks a deferral with its cause.
    mutating func addFailure(
        _ result: Journal.RecipientResult, _ meaning: Classification, of key: MessageKey, at lane: UpstreamID?,
        _ queue: inout MessageQueue, _ router: Router, _ now: Instant
    ) {
        let isRecipientsFault = meaning.pointsAtRecipient(result.smtpReply)
        if result.status == .deferred {
            queue[key].judgeDelay(of: Int(result.recipientIndex), meaning.delayCause(result.smtpReply))
            if result.attemptCount <= 1 { queue[key].recordFirstDeferral(of: Int(result.recipientIndex), at: now) }
        }
        if result.isSuppressed {
            suppressedCount += 1
            loss = loss ?? MessageOutcome(.doubtful, of: queue[key].id, reason: .init(text: result.shortReply))
        }
        let isInStorm = result.code >= 500 && result.pendingRejection?.stormUpstream.isEmpty == false
        guard result.status == .failed || isInStorm && result.attemptCount <= 1, !result.isSuppressed, let lane else {
            return
        }
        // A filter that does its job is no illness, unless a bounce storm casts doubt on it.
        let isVerdict =
            meaning.isFilterVerdict
            || meaning.attribution == .message && router.monitor.authoritativeUpstreams.has(upstream: lane)
            || queue[key].recipients[Int(result.recipientIndex)].pendingRejection?.isProvisional == true
        let reason = FlowCounts.Reason(text: result.shortReply, upstream: router.upstreams[lane].name)
        let domain = queue[key].recipients[Int(result.recipientIndex)].address.domainHash
        if isInStorm || !isRecipientsFault && !isVerdict {
            failedCount += 1
            loss = MessageOutcome(.failed, of: queue[key].id, reason: reason)
        } else if failedCount == 0 {
            loss = MessageOutcome(.doubtful, of: queue[key].id, place: domain, reason: reason)
        }
    }
}

/// Counts the outcomes of clients' mail.
extension RecentFlow {
    mutating func count(
        of key: MessageKey, _ queue: borrowing MessageQueue, _ now: Now, _ change: (inout FlowCounts) -> Void
    ) {
        guard !queue[key].isOwnMail else { return }
        update(queue[key].flowSender.key, named: queue[key].flowSender.name, at: now.instant, change)
    }

    mutating func count(
        _ found: FlowFindings, of key: MessageKey, by lane: UpstreamID?, _ facts: DeliveryLogDetails,
        _ queue: borrowing MessageQueue, _ router: Router, _ outbound: borrowing Outbound, _ now: Now
    ) {
        guard !queue[key].isOwnMail else { return }
        recordLost(.suppressed, found.suppressedCount, at: now.instant)
        // Such a message counts as delivered if only its archive copy was.
        if found.failedCount > 0, queue[key].recipients.count > 1 {
            recordLost(.rejectedInPart, found.failedCount, by: found.loss?.reason?.upstream, at: now.instant)
        }
        if let position = found.lastDelivered {
            var outcome = MessageOutcome(.delivered, of: queue[key].id)
            outcome.recipients = found.deliveredCount
            record(outcome, of: queue[key].flowSender, at: now)
            let isLate = Self.isLate(position, in: key, by: lane, facts, queue, router, outbound, now)
            count(of: key, queue, now) { if isLate { $0.late += 1 } else { $0.inTime += 1 } }
        } else if let loss = found.loss {
            // A message for several sites fails several times.
            guard !log.contains(loss, of: queue[key].flowSender.key) else { return }
            record(loss, of: queue[key].flowSender, at: now)
            guard loss.fate == .failed, let reason = loss.reason else { return }
            count(of: key, queue, now) {
                $0.rejected += 1
                $0.reasons.add(reason)
            }
        }
    }

    /// Counts a bounce after the upstream's 250, unless the mail is sent again.
    mutating func count(lateBounce event: FeedbackEvent, _ meaning: Classification?, at now: Now) {
        guard let message = event.message, !event.isSuperseded, event.client != Node.systemActorName else { return }
        let isDoubtful =
            meaning.map {
                $0.pointsAtRecipient(event.smtpReply) || $0.isFilterVerdict
            } == true
            || event.cause.map { [.address, .mailbox].contains($0) || $0.isProviderSuppression } == true
        let reason = FlowCounts.Reason(text: event.reply.truncated(toBytes: 256), upstream: event.upstream)
        let outcome = MessageOutcome(
            isDoubtful ? .doubtful : .failed, of: message, place: event.recipient.domainHash, reason: reason)
        recordLateBounce(outcome, sentAgo: now.wall - (event.sentAt ?? message.ulid.time), at: now.instant)
    }

    private static func isLate(
        _ position: Int, in key: MessageKey, by lane: UpstreamID?, _ facts: DeliveryLogDetails,
        _ queue: borrowing MessageQueue, _ router: Router, _ outbound: borrowing Outbound, _ now: Now
    ) -> Bool {
        let start = queue[key].earliestSendTime
        guard now.wall - start > router.overdueThreshold else { return false }
        let recipient = queue[key].recipients[position]
        guard now.wall - recipient.dueSince(start: start) > router.overdueThreshold,
            [.unexpected, .unjudged].contains(recipient.delayCause), recipient.greylisting == nil
        else { return false }
        guard let lane else { return true }
        let hasQueued =
            recipient.tries <= 1 && !queue[key].wasStalled && facts.queueDuration > facts.transactionDuration
        return
            !(hasQueued && outbound.isWorking(lane, at: now, router)
            || outbound[lane].isDirect && facts.provider == .other)
    }
}
