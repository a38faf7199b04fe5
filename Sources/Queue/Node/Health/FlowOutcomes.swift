internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Counts the outcomes of clients' mail.
extension RecentFlow {
    mutating func count(
        of key: MessageKey, _ queue: borrowing MessageQueue, _ now: Now, _ change: (inout FlowCounts) -> Void
    ) {
        guard queue[key].originalMessageID == nil else { return }
        update(queue[key].flowSender.key, named: queue[key].flowSender.name, at: now.instant, change)
    }

    mutating func countDeparture(
        of position: Int, in key: MessageKey, by lane: UpstreamID?, _ facts: DeliveryLogDetails,
        _ queue: borrowing MessageQueue,
        _ router: Router, _ outbound: borrowing Outbound, _ now: Now
    ) {
        recordDeparture(at: now)
        let start = queue[key].earliestSendTime
        guard now.wall - start > router.overdueThreshold,
            now.wall - queue[key].recipients[position].dueSince(start: start) > router.overdueThreshold
        else { return count(of: key, queue, now) { $0.inTime += 1 } }
        let recipient = queue[key].recipients[position]
        var isExcused = recipient.delayCause != .unexpected || recipient.greylisting != nil
        if let lane, !isExcused {
            let hasQueued =
                recipient.tries <= 1 && !queue[key].wasStalled && facts.queueDuration > facts.transactionDuration
            isExcused =
                hasQueued && outbound.isWorking(lane, at: now, router)
                || outbound[lane].isDirect && facts.provider == .other
        }
        count(of: key, queue, now) { if isExcused { $0.inTime += 1 } else { $0.late += 1 } }
    }

    mutating func countRejection(
        of key: MessageKey, _ reason: FlowCounts.Reason, _ queue: borrowing MessageQueue, _ now: Now
    ) {
        recordRejection()
        count(of: key, queue, now) {
            $0.rejected += 1
            $0.reasons.add(reason)
        }
    }

    /// Notes a recipient's failure. Returns the reason if its message counts as rejected.
    mutating func recordFailure(
        _ result: Journal.RecipientResult, _ meaning: Classification, of key: MessageKey, at lane: UpstreamID?,
        _ queue: inout MessageQueue, _ router: Router, _ droppedReports: inout DroppedReports, _ now: Now
    ) -> FlowCounts.Reason? {
        let isRecipientsFault = meaning.attribution == .recipient || meaning.attribution == .domain
        if result.status == .deferred, isRecipientsFault || result.smtpReply.hasRecipientStatus {
            queue[key].blameDelay(on: Int(result.recipientIndex))
        }
        guard result.status == .failed || result.status == .expired || result.isHeld, !result.isSuppressed else {
            return nil
        }
        let reply = result.smtpReply.description.truncated(toBytes: 256)
        // An address such as noreply@ often does not exist on purpose.
        if queue[key].originalMessageID != nil, !result.isHeld, meaning.replyClass != .badRecipient,
            lane != nil || result.status == .expired
        {
            droppedReports.add(
                to: queue[key].recipients[Int(result.recipientIndex)].address, reply: reply, at: now.instant)
        }
        guard let lane, result.status != .expired, queue[key].originalMessageID == nil else { return nil }
        // A filter that does its job is no illness, unless a bounce storm casts doubt on it.
        let isVerdict =
            meaning.attribution == .forbidden
            || meaning.attribution == .message && router.monitor.authoritativeUpstreams.has(upstream: lane)
        let domain = queue[key].recipients[Int(result.recipientIndex)].address.domainHash
        guard result.isHeld || !isRecipientsFault && !isVerdict || recordRejectionAndDetectStreak(at: domain) else {
            return nil
        }
        return FlowCounts.Reason(text: reply, upstream: router.upstreams[lane].name)
    }
}
