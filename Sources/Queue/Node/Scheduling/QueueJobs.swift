internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// Describes the mail of jobs, and records its greylisting.
extension MessageQueue {

    func domain(of job: Job) -> String { self[job.message].recipients[Int(job.recipients[0])].address.domainKey }

    mutating func mailKey(of key: MessageKey, recipient: Int, _ provider: ProviderID) -> SenderDestinationKey {
        let domain = self[key].recipients.domainHash(at: recipient)
        return SenderDestinationKey(senderHash: self[key].senderKey, domainHash: domain, provider: provider)
    }

    /// Sets the upstream and source address that the next try of the job's recipients prefers.
    mutating func setGreylisting(_ greylisting: GreylistedSource?, of job: Job) {
        for recipient in job.recipients { self[job.message].recipients[Int(recipient)].greylisting = greylisting }
    }

    func isInFlight(_ key: MessageKey, _ now: Now) -> Bool {
        contains(key)
            && self[key].recipients.contains { recipient in
                switch recipient.state {
                case .busy, .stalled: true
                case .waiting(let due): due <= now.instant
                case .held, .finished: false
                }
            }
    }

    /// Records or clears a recipient's greylisting after a rejection.
    mutating func recordGreylisting(
        _ meaning: Classification, of recipient: UInt32, _ key: MessageKey, by lane: UpstreamID, from source: Int?
    ) {
        self[key].recipients[Int(recipient)].greylisting =
            meaning.replyClass == .greylisted ? GreylistedSource(lane: lane, source: source) : nil
    }

    func refusalSource(of key: MessageKey, _ recipient: UInt32, _ provider: ProviderID) -> RecentRefusals.RefusalSource
    {
        RecentRefusals.RefusalSource(self[key].recipients[Int(recipient)].address, provider)
    }

    func ownedMessageKey(_ id: ULID, _ cluster: ClusterNode) -> MessageKey? {
        key(of: MessageID(id)).flatMap { self[$0].isCommitted && cluster.isActiveOwner(self[$0].journal) ? $0 : nil }
    }

    func envelopeOptions(of id: MessageID) -> EnvelopeOptions? {
        key(of: id).map { key in
            var options = self[key].envelopeOptions
            options.hold = self[key].isScheduled ? .until(self[key].earliestSendTime) : nil
            return options
        }
    }
}
