internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// A refusal for good of the content, or without a cause, may be about the upstream: one other of its tier is asked before
/// the message bounces. Who sends spam must not spoil the others' reputation, so few are asked for each sender.
extension Node {
    /// So many messages of one user or client address, for one provider, are shown to a second upstream, in the whole cluster.
    private static let opinions = Rate(10, .messages, per: .hours(1))
    /// So many that two upstreams call spam hold that sender's mail for that provider.
    private static let spamToHold = 10.0

    /// Lets one other upstream judge those that this one refused, or decides that they bounce.
    mutating func decideDoubtful(
        _ doubtful: [(recipient: UInt32, reply: Reply, isSpam: Bool)], _ lane: Int, _ job: JobKey, isStopping: Bool,
        _ settlement: inout Settlement, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        guard let first = doubtful.first else { return }
        let key = settlement.message
        let sender = judgedSender(key, at: placeName(of: key, first.recipient, queue.jobs[job].provider))
        if let before = queue.jobs[job].firstOpinion {
            // Refused alike: it is the message's own fault, and no upstream's.
            for refusal in doubtful { settlement.verdicts.append((refusal.recipient, end(refusal.reply, lane))) }
            inbound.clients.add(.confirmations, of: .judged(sender.key), within: [Node.opinions], at: now.wall)
            if before.isSpam, first.isSpam { wasCalledSpam(sender, first.reply, now, &effects) }
            return
        }
        // Those that go on are one job, which is bound for any upstream of the route.
        guard settlement.continuing.isEmpty || isStopping else {
            for refusal in doubtful { settlement.verdicts.append((refusal.recipient, .deferred(refusal.reply))) }
            return
        }
        let isNullSender = queue[key].reversePath == nil
        let others =
            router.peers(of: lane, route: queue.jobs[job].route) & ~(queue.jobs[job].tried | queue.jobs[job].lacking)
        let hasOther = router.hasUsable(
            route: queue.jobs[job].route, provider: queue.jobs[job].provider, excluding: ~others,
            isNullSender: isNullSender,
            at: now.instant)
        for refusal in doubtful {
            if isStopping {
                settlement.verdicts.append((refusal.recipient, .notSent(refusal.reply, "")))
                settlement.continuing.append(refusal.recipient)
            } else if !hasOther {
                settlement.verdicts.append((refusal.recipient, end(refusal.reply, lane)))
            }
        }
        guard hasOther, !isStopping else { return }
        // One that the provider blocks is believed by nobody.
        let isBlocked =
            router.reputation.trust(upstream: lane, provider: queue.jobs[job].provider, at: now.instant).state != .open
        let isAllowed =
            isBlocked
            || inbound.clients.reserve(.opinions, of: .judged(sender.key), within: [Node.opinions], at: now.wall) == nil
        guard isAllowed else {
            // While some answers are still out, or one was better, it is too early to bounce.
            let period = Node.opinions.period
            let confirmed = inbound.clients.used(
                .confirmations, of: .judged(sender.key), per: period, at: now.wall)
            let asked = inbound.clients.used(.opinions, of: .judged(sender.key), per: period, at: now.wall)
            for refusal in doubtful {
                let verdict = confirmed >= asked ? end(refusal.reply, lane) : .deferred(refusal.reply)
                settlement.verdicts.append((refusal.recipient, verdict))
            }
            return
        }
        queue.jobs[job].firstOpinion = FirstOpinion(upstream: lane, reply: first.reply, isSpam: first.isSpam)
        queue.jobs[job].refusal = first.reply
        queue.jobs[job].hasBegun = false
        // No fallback tier.
        queue.jobs[job].tried |= ~others
        for refusal in doubtful {
            settlement.verdicts.append((refusal.recipient, .notSent(refusal.reply, "")))
            settlement.continuing.append(refusal.recipient)
        }
    }

    /// Upstreams whose refusals at a domain of the long tail another one did not confirm: such domains have no reputation of
    /// their own. Its mail goes by the others of their tier for a while.
    mutating func doubted(for key: JobKey, _ now: Now) -> Router.Mask {
        guard !outbound.doubtedUpstreams.isEmpty, queue.jobs[key].tried == 0, queue.jobs[key].provider == .other else {
            return 0
        }
        let place = place(of: queue.jobs[key].message, queue.jobs[key].recipients[0], .other)
        return outbound.lanes.indices.reduce(0) {
            outbound.doubtedUpstreams.contains(UInt64($1), at: place, now.instant) ? $0 | 1 << Router.Mask($1) : $0
        }
    }

    /// What the second upstream took speaks against the first one.
    mutating func learnFromSecond(_ job: JobKey, _ isDelivered: Bool, _ now: Now) {
        guard let first = queue.jobs[job].firstOpinion, isDelivered else { return }
        let provider = queue.jobs[job].provider
        guard provider != .other else {
            let place = place(of: queue.jobs[job].message, queue.jobs[job].recipients[0], provider)
            return outbound.doubtedUpstreams.add(UInt64(first.upstream), at: place, now.instant)
        }
        router.reputation.record(
            .refused, upstream: first.upstream, provider: provider, reply: first.reply.description, fromFeedback: false,
            at: now.instant)
    }

    // MARK: Holding a sender

    /// Who is answerable for a message: its user, or the address that it came from. Its envelope sender may be forged.
    private func judgedSender(_ key: MessageKey, at place: String) -> MailRule.Subject {
        let user = queue[key].userName
        return user.isEmpty
            ? .clientAt(queue[key].clientName, provider: place) : .userAt(user, provider: place)
    }

    private mutating func wasCalledSpam(
        _ sender: MailRule.Subject, _ reply: Reply, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        inbound.clients.add(.spam, of: .judged(sender.key), within: [Node.opinions], at: now.wall)
        let count = inbound.clients.used(.spam, of: .judged(sender.key), per: Node.opinions.period, at: now.wall)
        guard count >= Node.spamToHold, shared.records.value(MailRule.key(suspending: sender), at: now.wall) == nil
        else {
            return
        }
        let rule = MailRule(
            sender, .hold, by: Node.ownName, reason: "two upstreams rejected \(Int(count)) messages as spam: \(reply)",
            at: now.wall)
        // Where there is no room for the record, status says so.
        guard (try? shared.records.set([rule.write], at: now.wall)) != nil else { return }
        recordsChanged(now, &effects)
    }

    // MARK: Places

    /// A provider's name, or of the long tail the recipient's domain.
    private func placeName(of key: MessageKey, _ recipient: UInt32, _ provider: ProviderID) -> String {
        provider == .other
            ? queue[key].recipients[Int(recipient)].address.domainKey : router.providers.name(provider)
    }

    func place(of key: MessageKey, _ recipient: UInt32, _ provider: ProviderID) -> RecentRefusals.Place {
        RecentRefusals.Place(queue[key].recipients[Int(recipient)].address, provider)
    }
}
