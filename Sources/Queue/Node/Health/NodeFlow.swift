internal import Journal
package import Primitives
internal import Routing
package import SMTP

/// Feeds `RecentFlow` with the outcomes of clients' mail.
extension Node {
    /// Failover aims at `routing.targetDelay`, and may use all of it.
    var timeToLeave: Duration { router.settings.targetDelay + router.settings.targetDelay }

    /// Whether mail that queues for this upstream waits only for its turn.
    func isWorking(_ lane: Int, at now: Now) -> Bool {
        guard router.monitor.health[lane].isUsable, !router.monitor.health[lane].isRefusing else { return false }
        let trouble = UpstreamStatus.Trouble(of: lane, router, isConnected: outbound.lanes[lane].pool.open > 0, at: now)
        return trouble.map { $0.reply == nil && $0.delaySeconds == nil } ?? true
    }

    /// Why a job is postponed whose upstreams have all reached a limit. Only a configured rate lets a backlog drain.
    func delayAtLimit(of job: JobKey) -> Recipient.Delay {
        if queue.jobs[job].priority < 0 { return .bulk }
        let route = router.mask(route: queue.jobs[job].route, isNullSender: false)
        let open = route & router.monitor.usable & ~upstreamsWithoutQuota(for: job, isNullSender: false)
        let drains = outbound.lanes.indices.contains {
            open.has(upstream: $0) && router.cost.overBudget(upstream: $0) == nil
                && !isThrottled(queue[queue.jobs[job].message].senderKey, at: $0, now.instant)
        }
        return drains ? .rate : .unexpected
    }

    func isThrottled(_ sender: UInt64, at lane: Int, _ now: Instant) -> Bool {
        router.limits.hasPaces && router.monitor.refusedSenders.contains(sender, at: .upstream(lane), now)
    }

    /// Records that an authorised client was told to try again later. Only the host knows who is authorised.
    package mutating func noteDeferredSubmission(
        user: String, sender: Address?, client: String, reply: String, at now: Now
    ) {
        // A drain sends clients to other nodes on purpose.
        guard state != .draining, state != .drained else { return }
        flow.update(FlowSender(user: user, address: sender, client: client), at: now.instant) {
            $0.deferred += 1
            $0.deferrals.add(.init(text: reply.truncated(toBytes: 256)))
        }
    }

    mutating func countFlow(of key: MessageKey, _ now: Now, _ change: (inout FlowCounts) -> Void) {
        guard queue[key].concerns == nil else { return }
        let sender = queue[key].flowSender
        flow.update(sender, at: now.instant, change)
    }

    mutating func countDeparture(of position: Int, in key: MessageKey, by lane: Int?, _ facts: DeliveryFacts) {
        flow.departed(at: now)
        let start = queue[key].start
        guard now.wall - start > timeToLeave,
            now.wall - queue[key].recipients[position].dueSince(start: start) > timeToLeave
        else { return countFlow(of: key, now) { $0.inTime += 1 } }
        let recipient = queue[key].recipients[position]
        var isExcused = recipient.delay != .unexpected || recipient.greylisting != nil
        if let lane, !isExcused {
            let hasQueued = recipient.tries <= 1 && !queue[key].isBacklog && facts.queued > facts.transaction
            isExcused =
                hasQueued && isWorking(lane, at: now) || outbound.lanes[lane].isDirect && facts.provider == .other
        }
        countFlow(of: key, now) { if isExcused { $0.inTime += 1 } else { $0.late += 1 } }
    }

    mutating func countRejection(of key: MessageKey, _ reason: FlowCounts.Reason) {
        flow.rejected()
        countFlow(of: key, now) {
            $0.rejected += 1
            $0.reasons.add(reason)
        }
    }

    /// Notes a recipient's failure. Returns the reason if its message counts as rejected.
    mutating func noteFailure(
        _ result: Journal.RecipientResult, _ meaning: Classification, of key: MessageKey, at lane: Int?
    ) -> FlowCounts.Reason? {
        let isRecipientsFault = meaning.against == .recipient || meaning.against == .domain
        if result.status == .deferred, isRecipientsFault || result.smtpReply.hasRecipientStatus {
            queue[key].recipients[Int(result.recipient)].delay = .recipient
        }
        guard result.status == .failed || result.status == .expired || result.isHeld, !result.isSuppressed else {
            return nil
        }
        let reply = result.smtpReply.description.truncated(toBytes: 256)
        // An address such as noreply@ often does not exist on purpose.
        if queue[key].concerns != nil, !result.isHeld, meaning.replyClass != .badRecipient,
            lane != nil || result.status == .expired
        {
            droppedReports.add(to: queue[key].recipients[Int(result.recipient)].address, reply: reply, at: now.instant)
        }
        guard let lane, result.status != .expired, queue[key].concerns == nil else { return nil }
        // A filter that does its job is no illness, unless a bounce storm casts doubt on it.
        let isVerdict =
            meaning.against == .forbidden
            || meaning.against == .message && router.monitor.authoritative.has(upstream: lane)
        let domain = queue[key].recipients[Int(result.recipient)].address.destinationKey
        guard result.isHeld || !isRecipientsFault && !isVerdict || flow.doubtsRejection(at: domain) else { return nil }
        return FlowCounts.Reason(text: reply, upstream: outbound.lanes[lane].upstream.name)
    }
}

extension Journal.RecipientResult {
    var smtpReply: Reply { Reply(Int(code), EnhancedCode(leading: Array(enhanced.utf8)), text: reply) }
}

extension Reply {
    /// Whether the status code says that the address is bad, or its mailbox disabled or full (RFC 3463 §3.2, §3.3).
    var hasRecipientStatus: Bool {
        enhanced.map { (1...2).contains($0.subject) && (1...2).contains($0.detail) } ?? false
    }
}
