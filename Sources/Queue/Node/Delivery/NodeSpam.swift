internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// A message that an upstream rejects as spam is tried at only one other upstream. These second opinions are limited per
/// sender, so that a spammer cannot damage the other upstreams' reputation.
extension Node {
    /// The cluster-wide limit on second opinions for one user or client address at one provider.
    private static let opinions = Rate(10, .messages, per: .hours(1))
    /// When two upstreams have both rejected this many messages as spam, the sender's mail to that provider is held.
    private static let spamToHold = 10.0

    /// Counts a rejection as spam that a second upstream has confirmed by rejecting the message too.
    mutating func confirmSpam(_ second: Failure, _ job: JobKey) {
        let first = queue.jobs[job].failures?.first { $0.cause == .spam } ?? second
        let sender = opinionKey(job, rejectedBy: first.upstream)
        inbound.clients.add(.confirmations, of: .judged(sender), within: [Node.opinions], at: now.wall)
        if second.cause == .spam { wasCalledSpam(judgedSender(job), second.reply) }
    }

    /// Decides whether a job that was rejected as spam may try a second upstream. Once the sender has reached the limit on second
    /// opinions, the job bounces if the second upstream rejected all of those messages too, and is otherwise deferred.
    mutating func secondOpinion(for job: JobKey, after lane: Int) -> FailoverPolicy.Decision {
        let mail = queue.mail(of: job)
        if router.monitor.rejectsGoodMail(lane, like: mail, at: now.instant) { return .failOver }
        let sender = opinionKey(job, rejectedBy: lane)
        if inbound.clients.reserve(.opinions, of: .judged(sender), within: [Node.opinions], at: now.wall) == nil {
            return .failOver
        }
        let confirmed = inbound.clients.used(
            .confirmations, of: .judged(sender), per: Node.opinions.period, at: now.wall)
        let asked = inbound.clients.used(.opinions, of: .judged(sender), per: Node.opinions.period, at: now.wall)
        return confirmed >= asked ? .bounce : .retryLater
    }

    /// Whose second opinions the job uses. A relay host judges the mail to all small domains itself, so those share one limit.
    private func opinionKey(_ job: JobKey, rejectedBy lane: Int) -> String {
        let isRelayed = !outbound.lanes[lane].isDirect
        return judgedSender(job, at: isRelayed ? router.providers.name(queue.jobs[job].provider) : nil).key
    }

    // MARK: Holding a sender

    /// The party responsible for a message: its user, or else its client address. The envelope sender could be forged.
    private func judgedSender(_ job: JobKey, at provider: String? = nil) -> MailRule.Subject {
        let key = queue.jobs[job].message
        let user = queue[key].userName
        let place = provider ?? placeName(of: key, queue.jobs[job].recipients[0], queue.jobs[job].provider)
        return user.isEmpty
            ? .clientAt(queue[key].clientName, provider: place) : .userAt(user, provider: place)
    }

    private mutating func wasCalledSpam(_ sender: MailRule.Subject, _ reply: Reply) {
        inbound.clients.add(.spam, of: .judged(sender.key), within: [Node.opinions], at: now.wall)
        let count = inbound.clients.used(.spam, of: .judged(sender.key), per: Node.opinions.period, at: now.wall)
        guard count >= Node.spamToHold, shared.records.value(MailRule.key(suspending: sender), at: now.wall) == nil
        else {
            return
        }
        let rule = MailRule(
            sender, .hold, by: Node.ownName, reason: "two upstreams rejected \(Int(count)) messages as spam: \(reply)",
            at: now.wall)
        // If the records are full, status reports `records-full`.
        guard (try? shared.records.set([rule.write], at: now.wall)) != nil else { return }
        recordsChanged()
    }

    // MARK: Places

    /// The provider's name, or the recipient's domain if it has no known provider.
    func placeName(of key: MessageKey, _ recipient: UInt32, _ provider: ProviderID) -> String {
        provider == .other
            ? queue[key].recipients[Int(recipient)].address.domainKey : router.providers.name(provider)
    }

    func place(of key: MessageKey, _ recipient: UInt32, _ provider: ProviderID) -> RecentRefusals.Place {
        RecentRefusals.Place(queue[key].recipients[Int(recipient)].address, provider)
    }
}
