internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// What recipients must have in common to share a job.
struct JobGrouping: Hashable {
    let route: Int
    var provider: ProviderID
    let isInternationalized: Bool
    /// The address has no ASCII form.
    let needsSMTPUTF8: Bool
    let greylisting: GreylistedSource?
    let excludedUpstreams: Router.UpstreamMask
    let isInSecondHalf: Bool
}

/// Groups due recipients into jobs.
extension Node {
    private static let ageToHalveRecipients = Duration.minutes(15)

    /// Like `createAndRouteJobs`, but returns the jobs without routing them.
    mutating func createJobs(of recipients: [Int], _ key: MessageKey, isForced: Bool = false, begun: WallTime)
        -> [JobKey]
    {
        var isRetry = queue[key].wasStalled
        var groups: [(grouping: JobGrouping, recipients: [UInt32])] = []
        var indices: [JobGrouping: Int] = [:]
        for position in recipients {
            if queue[key].recipients[position].tries > 0 { isRetry = true }
            let grouping = routeRecipient(position, key)
            if let known = groups.first?.grouping == grouping ? 0 : indices[grouping] {
                groups[known].recipients.append(UInt32(position))
            } else {
                if !groups.isEmpty { indices[grouping] = groups.count }
                groups.append((grouping, [UInt32(position)]))
            }
        }
        if groups.count > 1 { groups = joiningProviders(of: groups, key) }
        return groups.map { createJob($0.grouping, $0.recipients, key, isRetry: isRetry, isForced: isForced, begun) }
    }

    /// Joins the groups that differ only in their provider, if their route has an upstream that would mail each one to all.
    private func joiningProviders(of groups: [(grouping: JobGrouping, recipients: [UInt32])], _ key: MessageKey)
        -> [(grouping: JobGrouping, recipients: [UInt32])]
    {
        let upstreams = router.monitor.upstreamsMailingWholeHeader
        guard upstreams != 0 else { return groups }
        var joined: [(grouping: JobGrouping, recipients: [UInt32])] = []
        var indices: [JobGrouping: Int] = [:]
        for group in groups {
            var mixed = group.grouping
            mixed.provider = .other
            if let index = indices[mixed] {
                joined[index] = (mixed, (joined[index].recipients + group.recipients).sorted())
                continue
            }
            if router.upstreamMask(route: mixed.route, isNullSender: queue[key].reversePath == nil) & upstreams != 0 {
                indices[mixed] = joined.count
            }
            joined.append(group)
        }
        return joined
    }

    /// Routes one recipient, and increments its count of tries.
    mutating func routeRecipient(_ position: Int, _ key: MessageKey) -> JobGrouping {
        let recipient = queue[key].recipients[position]
        let address = recipient.address
        queue[key].countTry(of: position)
        let route = router.route(of: recipient, key, queue, rules, now)
        return JobGrouping(
            route: route,
            provider: router.providers.provider(of: address.domainKey),
            isInternationalized: address.isInternationalized,
            needsSMTPUTF8: address.withASCIIDomain.isInternationalized, greylisting: recipient.greylisting,
            excludedUpstreams: queue[key].wasResent || recipient.pendingRejection != nil
                ? excludedUpstreams(for: position, of: key, on: route) : 0,
            isInSecondHalf: recipient.tries > 0 && isInSecondHalf(position, of: key, on: route))
    }

    /// A 421 for one recipient ends the session for all. If that goes on, each retry halves the recipients in another way, so that
    /// the others get through.
    private func isInSecondHalf(_ position: Int, of key: MessageKey, on route: Int) -> Bool {
        let recipient = queue[key].recipients[position]
        let upstreams = router.upstreamMask(route: route, isNullSender: queue[key].reversePath == nil)
        guard position > 0, recipient.lastReply.hasPrefix(bytes: "421"),
            now.wall - queue[key].earliestSendTime >= Self.ageToHalveRecipients,
            upstreams & router.monitor.upstreamsMailingWholeHeader == 0
        else { return false }
        let bitCount = Int.bitWidth - (queue[key].recipients.count - 1).leadingZeroBitCount
        return position >> (Int(recipient.tries) % bitCount) & 1 == 1
    }

    /// The upstreams that have accepted the recipient and not delivered it, and those that would take it past a rejection. An
    /// operator's redirect overrides both.
    private mutating func excludedUpstreams(for position: Int, of key: MessageKey, on route: Int) -> Router.UpstreamMask
    {
        reviewProvisionalRejection(of: position, key)
        let recipient = queue[key].recipients[position]
        guard recipient.redirectUpstream.isEmpty else { return 0 }
        let failed = router.mask(of: recipient.failedUpstreams)
        guard let only = recipient.pendingRejection?.onlyUpstream, !only.isEmpty,
            rules.redirection(to: recipient.address, at: now.wall) == nil
        else { return failed }
        let all = router.upstreamMask(route: route, isNullSender: queue[key].reversePath == nil)
        return failed | all & ~router.mask(of: [only])
    }

    mutating func createJob(
        _ grouping: JobGrouping, _ recipients: [UInt32], _ key: MessageKey, isRetry: Bool, isForced: Bool,
        _ begun: WallTime
    ) -> JobKey {
        let first = Int(recipients[0])
        let destination = queue[key].recipients.read(first) { $0.address }.domainHash
        let job = Job(
            message: key, recipients: recipients, route: grouping.route, routingGeneration: waits.review.generation,
            provider: grouping.provider, tried: grouping.excludedUpstreams, isRetry: isRetry,
            tryStartedAt: begun, optOutGeneration: suppressions.index.optOutGeneration, queued: now.instant,
            fairKey: queue[key].fairKey(to: destination),
            priority: router.priority(route: grouping.route) ?? queue[key].priority ?? 0,
            passesGates: isForced, greylisting: grouping.greylisting)
        return jobs.create(job, &queue)
    }
}
