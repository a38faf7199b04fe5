internal import Primitives
internal import Routing
package import SMTP

/// A sender whose mail has been delivered more than once.
package struct FrequentSender: Sendable {
    /// Stands for the `From` address, since VERP gives every message another envelope sender.
    let fromAddressHash: UInt64
    package fileprivate(set) var address: Address
    /// Whether `address` is also the `From` address.
    package fileprivate(set) var matchesFromHeader = false
    /// The upstreams on the routes of its mail.
    fileprivate var upstreams: Router.UpstreamMask = 0
    fileprivate var count = 0
    fileprivate var lastSeenAt: Instant
}

/// Each upstream's `UpstreamCheck`, and the senders to try in them.
struct UpstreamChecks: Sendable {
    /// After a burst of ten, one delivery in two seconds is sampled.
    private static let sampleInterval = Duration.seconds(2)
    private static let sampleBurstAllowance = Duration.seconds(-20)
    private static let maximumTrackedSenders = 64
    private static let maximumSendersPerCheck = 5
    private static let senderRetention = Duration.days(2)

    private var checks: [UpstreamID: UpstreamCheck] = [:]
    private var senders: [UInt64: FrequentSender] = [:]
    private var nextSample = Instant(nanoseconds: 0)

    /// Nil before an upstream's first check is planned.
    subscript(lane: UpstreamID) -> UpstreamCheck? {
        checks[lane]
    }

    mutating func reset(_ lane: UpstreamID) { checks[lane] = nil }

    /// Real mail proves what a check would.
    mutating func connected(to lane: UpstreamID, at now: Instant) {
        checks[lane, default: .init(dueAt: now)].recordSuccess(at: now)
    }

    func wantsSample(at now: Instant) -> Bool { now >= nextSample }

    mutating func sample(
        _ address: Address, author: UInt32, deliveredBy lane: UpstreamID, of upstreams: Router.UpstreamMask,
        at now: Instant
    ) {
        nextSample = max(nextSample, now + UpstreamChecks.sampleBurstAllowance) + UpstreamChecks.sampleInterval
        let key = author == 0 ? address.senderKey(user: "") : UInt64(author) ^ address.domainHash
        if senders[key] == nil, senders.count >= UpstreamChecks.maximumTrackedSenders,
            let oldest = senders.values.min(by: { $0.lastSeenAt < $1.lastSeenAt })
        {
            senders[oldest.fromAddressHash] = nil
            for lane in checks.keys { checks[lane]?.forget(oldest) }
        }
        var sender = senders[key] ?? FrequentSender(fromAddressHash: key, address: address, lastSeenAt: now)
        sender.address = address
        sender.matchesFromHeader = author == address.authorHash
        sender.upstreams |= upstreams
        sender.count += 1
        sender.lastSeenAt = now
        senders[key] = sender
        connected(to: lane, at: now)
        checks[lane]?.record(sender, rejection: nil)
    }

    /// The most frequent first.
    func frequentSenders(at now: Instant) -> [FrequentSender] {
        senders.values.filter { $0.count > 1 && now - $0.lastSeenAt < UpstreamChecks.senderRetention }
            .sorted { ($0.count, $0.fromAddressHash) > ($1.count, $1.fromAddressHash) }
    }

    func sendersToCheck(at lane: UpstreamID, _ now: Instant) -> [FrequentSender] {
        let routed = frequentSenders(at: now).filter {
            $0.upstreams.has(upstream: lane) && !$0.address.isInternationalized
        }
        return Array(routed.prefix(UpstreamChecks.maximumSendersPerCheck))
    }

    /// New mail shows which upstreams each sender may use now.
    mutating func routesChanged() {
        for key in senders.keys { senders[key]?.upstreams = 0 }
        for lane in checks.keys { checks[lane]?.forgetSenders() }
    }

    func hasFailedLogin(_ lane: UpstreamID) -> Bool { checks[lane]?.confirmedFailure?.failure.stage == .login }

    /// Returns whether to check the upstream now.
    ///
    /// - Parameters:
    ///   - turn: When this node's first check would be due.
    ///   - failingPeers: The peers whose checks have failed to log in.
    mutating func scheduleCheck(
        _ lane: UpstreamID, every interval: Duration, turn: Instant, isIdle: Bool, failingPeers: [ReplicaID],
        me: ReplicaID,
        at now: Instant
    ) -> Bool {
        let check = checks[lane] ?? UpstreamCheck(dueAt: turn)
        let hasNewSenders = sendersToCheck(at: lane, now).contains { check.resultsBySender[$0.fromAddressHash] == nil }
        let isDue = check.nextCheckTime(every: interval, hasNewSenders: hasNewSenders) <= now && isIdle
        // Two nodes' attempts show that the fault is not one node's own, and find out when the login works again.
        let isLeftToPeers = failingPeers.count { !hasFailedLogin(lane) || $0 < me } >= 2
        checks[lane] = isLeftToPeers && (isDue || hasFailedLogin(lane)) ? UpstreamCheck(dueAt: turn) : check
        return isDue && !isLeftToPeers
    }

    mutating func record(
        _ result: Result<CheckedSession, ConnectionSetupFailure>, of lane: UpstreamID, senders: [FrequentSender],
        _ classifier: ReplyClassifier, at now: Now
    ) {
        var check = checks[lane] ?? UpstreamCheck(dueAt: now.instant)
        switch result {
        case .success(let session):
            check.recordSuccess(at: now.instant)
            check.forgetSenders()
            for (index, sender) in senders.enumerated() {
                let reply = session.mailFromReplies.dropFirst(index).first
                check.record(sender, rejection: reply?.isPermanent == true ? reply?.shortened.description : nil)
            }
        case .failure(let failure):
            let against = failure.reply.map { classifier.classify($0, at: failure.stage, provider: nil).attribution }
            if against == .concurrency {
                check.postpone(at: now.instant)
            } else {
                check.recordFailure(failure, at: now.instant)
            }
        }
        checks[lane] = check
    }

    mutating func sampleSender(
        of settlement: Settlement, _ jobs: borrowing JobTable, _ queue: borrowing MessageQueue, _ router: Router,
        _ outbound: borrowing Outbound,
        _ now: Now
    ) {
        guard case .delivered = settlement.verdicts.first?.verdict, let job = settlement.job,
            let sender = queue[settlement.message].reversePath, let lane = outbound.index(of: settlement.upstream)
        else { return }
        sample(
            sender, author: queue[settlement.message].fromAddressHash, deliveredBy: lane,
            of: router.upstreamMask(route: jobs.job(job).route, isNullSender: false), at: now.instant)
    }
}
