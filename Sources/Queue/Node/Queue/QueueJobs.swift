internal import Cluster
internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Splits jobs, and describes their mail.
extension MessageQueue {
    /// Creates a job in the same try, not yet queued at any upstream, for recipients that were removed from the given job.
    mutating func splitOff(_ recipients: [UInt32], from key: JobKey) -> JobKey {
        let job = jobs[key].splitJob(for: recipients)
        return add(job)
    }

    /// Splits a job into one job per recipient domain. The first result is the original job.
    mutating func splitByDomain(_ key: JobKey) -> [JobKey] {
        guard jobs[key].recipients.count > 1 else { return [key] }
        let message = jobs[key].message
        var groups: [[UInt32]] = []
        var indices: [String: Int] = [:]
        for recipient in jobs[key].recipients {
            let domain = self[message].recipients[Int(recipient)].address.domainKey
            if let known = indices[domain] {
                groups[known].append(recipient)
            } else {
                indices[domain] = groups.count
                groups.append([recipient])
            }
        }
        jobs[key].restrict(to: groups[0])
        return [key]
            + groups.dropFirst().map { recipients in
                let part = splitOff(recipients, from: key)
                jobs[part].regroup(destination: self[message].recipients[Int(recipients[0])].address.domainHash)
                return part
            }
    }

    func domain(of key: JobKey) -> String {
        self[jobs[key].message].recipients[Int(jobs[key].recipients[0])].address.domainKey
    }

    mutating func mailKey(of job: JobKey) -> SenderDestinationKey {
        let key = jobs[job].message
        let domain = self[key].recipients.domainHash(at: Int(jobs[job].recipients[0]))
        return SenderDestinationKey(senderHash: self[key].senderKey, domainHash: domain, provider: jobs[job].provider)
    }

    /// The source address that the job should use at this upstream, as an index into `sourceAddresses`.
    func requiredSourceIndex(of key: JobKey, _ lane: UpstreamID) -> Int? {
        guard jobs.contains(key), let greylisting = jobs[key].greylisting, greylisting.lane == lane else {
            return nil
        }
        return greylisting.sourceAddressIndex
    }

    /// A connection that was opened for this job failed.
    mutating func sourceFailed(for key: JobKey) {
        guard jobs.contains(key) else { return }
        jobs[key].recordSourceFailure()
        let job = jobs[key]
        for recipient in job.recipients { self[job.message].recipients[Int(recipient)].greylisting = job.greylisting }
    }

    func isInFlight(_ key: MessageKey, _ now: Now) -> Bool {
        contains(key)
            && self[key].recipients.contains { recipient in
                switch recipient.state {
                case .busy, .stalled: true
                case .waiting(let due): due <= now.instant
                case .parked, .held, .finished: false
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

    /// Finding the recipients of a parked entry visits all recipients of its message, so large messages use more budget.
    func searchCost(of key: MessageKey) -> Int { self[key].recipients.count / 10 }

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
