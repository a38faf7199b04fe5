internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// The upstreams that this node cannot use, the mail that they strand, and the peers that can use them
/// (`protocol.md`, 'Egress failover').
struct EgressFailover: Sendable {
    /// What is known about one upstream, in addition to its health.
    private struct UpstreamAccess: Sendable {
        /// When the upstream first denied this node access since the last delivery through it.
        var deniedSince: Instant?
        /// The number of denials since then, and the last one.
        var denials = 0
        var lastDenial: (reply: Reply, at: Instant)?
        /// Whether a recent one of `relayDenials` makes the upstream faulty, whatever else it has accepted since.
        var hasRecentRelayDenial = false
        /// With direct delivery: the domain of the most recent failure, which peers are asked to probe.
        var failedDomain = ""
        /// Since when some peer has been able to use the upstream while this node cannot.
        var usableByPeerSince: Instant?
        /// When this node may next probe the upstream for a peer, and how often it has done so for the current request.
        var nextProbe = Instant(nanoseconds: .min)
        var probeCount = 0
    }

    private var accessByUpstream: [UpstreamID: UpstreamAccess] = [:]
    private var relayDenials: [UpstreamID: RelayDenials] = [:]
    /// The upstreams that this node cannot use.
    private(set) var faulty: Router.UpstreamMask = 0
    /// Per journal and faulty upstream, the message deferred there most recently. It serves as a sample of all such messages.
    private var lastDeferredMessages: [JournalID: [UpstreamID: MessageKey]] = [:]
    /// The last report of each peer.
    private var reports: [ReplicaID: EgressReport] = [:]

    private var nextReview = Instant(nanoseconds: .min)

    /// A peer's contact counts only if it came this long after the fault began: an earlier one may already have been in flight.
    private static let minimumContactDelayAfterFault = Duration.seconds(1)
    /// How long a fault lasts before peers are asked. It exceeds `minimumContactDelayAfterFault`, so that a peer's
    /// first probe counts.
    private static let delayBeforeAskingPeers = Duration.milliseconds(1500)
    /// A peer's contact with the upstream that is older than this does not justify a handover.
    private static let maximumUpstreamContactAge = Duration.seconds(10)
    /// How long a peer must have been able to use the upstream before a handover. When an outage ends, a peer may get through
    /// first, but this node's own probe follows within a second.
    private static let faultConfirmationPeriod = Duration.seconds(2)
    /// The interval between probes on a peer's behalf. It doubles four times while the request stays open.
    private static let probeInterval = Duration.seconds(3)
    /// A probe cannot show whether an upstream would relay for a peer, so each peer gets the journal at most once in this interval.
    /// The interval exceeds the hour after which an owner concludes that the upstream refuses the message itself.
    private static let deniedHandoverInterval = Duration.hours(2)
    /// Replaces `deniedHandoverInterval` once the journal has delivered again, and for direct delivery, where the peer's contact may
    /// have been with another domain. Each handover retries the deferred mail, so a trickle of deliveries must not keep it moving.
    private static let shortHandoverInterval = Duration.minutes(10)

    /// Returns false if no review is due.
    mutating func beginReview(every interval: Duration, at now: Instant) -> Bool {
        guard now >= nextReview else { return false }
        nextReview = now + interval
        return true
    }

    // MARK: This node's faults

    /// Records that the upstream (with direct delivery, `domain`) denied this node relaying, blocked it or dropped its session.
    mutating func recordDenial(by lane: UpstreamID, _ reply: Reply, domain: String, _ router: Router, at now: Instant) {
        if deniedSince(lane, router) == nil {
            accessByUpstream[lane, default: UpstreamAccess()].deniedSince = now
            accessByUpstream[lane]?.denials = 0
        }
        accessByUpstream[lane]?.denials += 1
        accessByUpstream[lane]?.lastDenial = (reply, now)
        accessByUpstream[lane]?.failedDomain = domain
        faulty |= Router.UpstreamMask.only(lane)
    }

    /// Call this after `recordDenial`, if a relay host has denied access at RCPT.
    mutating func recordRelayDenial(
        by lane: UpstreamID, _ reply: Reply, to recipient: Address, in journal: JournalID, _ router: Router,
        at now: Instant
    ) {
        relayDenials[lane, default: RelayDenials()].record(
            reply, to: recipient, in: journal, by: router.upstreams[lane].name, at: now)
        accessByUpstream[lane]?.hasRecentRelayDenial = true
    }

    var hasRelayDenials: Bool { !relayDenials.isEmpty }

    mutating func recordDelivery(to recipient: Address, by lane: UpstreamID) {
        relayDenials[lane]?.recordDelivery(to: recipient)
    }

    mutating func recordAcceptedCanary(to seed: Address, by lane: UpstreamID) {
        relayDenials[lane]?.recordAcceptedCanary(to: seed)
    }

    mutating func forgetRelayDenials(at lane: UpstreamID) {
        relayDenials[lane] = nil
        accessByUpstream[lane]?.hasRecentRelayDenial = false
    }

    /// Reports an upstream that keeps denying this node's transactions although a peer can use it.
    func denialProblem(_ lane: UpstreamID, peers: [ReplicaID], _ router: Router, at now: Now) -> Problem? {
        let name = router.upstreams[lane].name
        if let (reply, rescuer) = relayDenials[lane]?.finding(at: now.instant) {
            return Problem(
                .upstreamUnreachableHere, severity: .warning,
                summary: "\(name) refused to relay mail from this node, and then accepted it from \(rescuer)",
                remoteReply: reply.description, effect: "such mail is delayed by a few seconds",
                automaticAction: "hands it to another node",
                remedy: [
                    .step(
                        "permit this node's public address at the upstream, as in a Microsoft 365 connector, then",
                        run: "baton upstreams test \(name) --every-node --from ADDRESS --to OUTSIDE-ADDRESS")
                ])
        }
        // A denial of relaying may concern the mail, such as its sender, so only a peer's delivery names this node for it.
        guard let since = deniedSince(lane, router), relayDenials[lane]?.hasDenial(since: since) != true,
            router.upstreams[lane].kind != .mx, let path = accessByUpstream[lane],
            path.denials >= 3, let denial = path.lastDenial, now.instant - denial.at < .minutes(5),
            peers.contains(where: { peerCanUseUpstream($0, lane, router, now) })
        else { return nil }
        return Problem(
            .upstreamUnreachableHere, severity: .warning,
            summary: "\(name) refused the last \(path.denials) attempts from this node",
            remoteReply: denial.reply.description,
            effect: "this node's mail uses the other upstreams, or is delayed by a few seconds",
            automaticAction: "hands mail that has no other upstream to another node",
            remedy: [
                .step("check whether the upstream blocks this node's address", run: "baton upstreams show \(name)")
            ])
    }

    private func deniedSince(_ lane: UpstreamID, _ router: Router) -> Instant? {
        guard let access = accessByUpstream[lane], let since = access.deniedSince else { return nil }
        return access.hasRecentRelayDenial || !router.monitor.results[lane].hasDelivered(since: since) ? since : nil
    }

    private func faultySince(_ lane: UpstreamID, _ router: Router) -> Instant? {
        guard !router.monitor.health[lane].isDisabledOrRemoved else { return nil }
        if case .down(let since, _) = router.monitor.health[lane].condition { return since }
        return deniedSince(lane, router)
    }

    mutating func updateFaults(_ router: Router, at now: Instant) {
        for (lane, denials) in relayDenials { accessByUpstream[lane]?.hasRecentRelayDenial = denials.isFaulty(at: now) }
        faulty = 0
        for lane in router.upstreams.upstreamIDs where faultySince(lane, router) != nil { faulty |= .only(lane) }
    }

    /// Tracks since when one of these peers has been able to use each faulty upstream.
    mutating func confirmFaults(by peers: [ReplicaID], _ router: Router, _ now: Now) {
        for lane in router.upstreams.upstreamIDs {
            let isConfirmed =
                faulty.has(upstream: lane) && peers.contains { peerRecentlyUsedUpstream($0, lane, router, now) }
            let since = isConfirmed ? accessByUpstream[lane]?.usableByPeerSince ?? now.instant : nil
            accessByUpstream[lane, default: UpstreamAccess()].usableByPeerSince = since
        }
    }

    // MARK: Stranded mail

    mutating func recordDeferral(of key: MessageKey, in journal: JournalID, at lane: UpstreamID) {
        assert(faulty.has(upstream: lane))
        lastDeferredMessages[journal, default: [:]][lane] = key
    }

    func deferringUpstreams(of id: JournalID) -> [UpstreamID] { (lastDeferredMessages[id] ?? [:]).keys.sorted() }

    /// For each journal with stranded mail, the faulty upstreams that it waits for.
    mutating func strandedUpstreams(stalled: [JournalID: Router.UpstreamMask], _ queue: borrowing MessageQueue)
        -> [JournalID:
        Router.UpstreamMask]
    {
        var stranded = stalled
        for (id, messages) in lastDeferredMessages {
            let waiting = messages.filter {
                faulty.has(upstream: $0.key) && queue.contains($0.value) && !queue[$0.value].isFinishedButKept
            }
            lastDeferredMessages[id] = waiting.isEmpty ? nil : waiting
            for lane in waiting.keys { stranded[id, default: 0] |= Router.UpstreamMask.only(lane) }
        }
        return stranded.mapValues { $0 & faulty }.filter { $0.value != 0 }
    }

    func probeRequests(for upstreams: Router.UpstreamMask, _ router: Router, _ now: Now) -> [EgressReport.ProbeRequest]
    {
        router.upstreams.upstreamIDs.compactMap { lane in
            guard upstreams.has(upstream: lane), let since = faultySince(lane, router),
                now.instant - since >= Self.delayBeforeAskingPeers
            else { return nil }
            return EgressReport.ProbeRequest(
                upstream: router.upstreams[lane].name, domain: accessByUpstream[lane]?.failedDomain ?? "")
        }
    }

    // MARK: What peers can do

    /// - Parameter report: Nil if it cannot be read.
    mutating func receive(_ report: EgressReport?, from peer: ReplicaID) {
        reports[peer] = report
        for rescue in report?.rescues ?? [] {
            for lane in relayDenials.keys { relayDenials[lane]?.record(rescue, by: peer.node) }
        }
    }

    /// A peer may have been forgotten, or restarted.
    mutating func dropReports(missingFrom gossip: Gossip) {
        reports = reports.filter { gossip.value(EgressReport.gossipKey, of: $0.key) != nil }
    }

    func peerCanUseUpstream(_ peer: ReplicaID, _ lane: UpstreamID, _ router: Router, _ now: Now) -> Bool {
        guard let since = faultySince(lane, router),
            let contact = router.monitor.health[lane].lastContact(of: peer.node)
        else { return false }
        // If this node cannot connect or relay, accept even a peer that was denied access: the denial may affect only some mail.
        let acceptsAnyPeer =
            router.monitor.health[lane].condition != .up || accessByUpstream[lane]?.hasRecentRelayDenial == true
        return contact > since + Self.minimumContactDelayAfterFault
            && (acceptsAnyPeer || !reportsStrandedMail(peer, lane, router))
    }

    /// Whether the peer has itself reported stranded mail for the upstream.
    private func reportsStrandedMail(_ peer: ReplicaID, _ lane: UpstreamID, _ router: Router) -> Bool {
        request(of: peer, for: lane, router) != nil
    }

    private func peerRecentlyUsedUpstream(_ peer: ReplicaID, _ lane: UpstreamID, _ router: Router, _ now: Now) -> Bool {
        guard let contact = router.monitor.health[lane].lastContact(of: peer.node) else { return false }
        return now.instant - contact < Self.maximumUpstreamContactAge && peerCanUseUpstream(peer, lane, router, now)
    }

    /// Whether the evidence suffices to start handing this upstream's mail to the peer.
    private func isProvenCapable(_ peer: ReplicaID, _ lane: UpstreamID, _ router: Router, _ now: Now) -> Bool {
        guard let since = accessByUpstream[lane]?.usableByPeerSince else { return false }
        return now.instant - since >= Self.faultConfirmationPeriod && peerRecentlyUsedUpstream(peer, lane, router, now)
    }

    func request(of peer: ReplicaID, for lane: UpstreamID, _ router: Router) -> EgressReport.ProbeRequest? {
        let name = router.upstreams[lane].name
        return reports[peer]?.probeRequests.first { $0.upstream == name }
    }

    /// Among the capable peers, prefers one that has not already owned the journal without delivering, then one without stranded
    /// mail, then one that can pass the journal on, then a replica. Rendezvous hashing spreads journals over equal candidates.
    func handoverTarget(
        for id: JournalID, replicas: [ReplicaID], strandedAt lanes: [UpstreamID], among peers: [ReplicaID],
        formerOwners: [String: JournalTransfers.FormerOwner], _ router: Router, _ now: Now
    ) -> ReplicaID? {
        // A journal with a single replica never gains more.
        guard replicas.count > 1 else { return nil }
        let capable = peers.filter { peer in
            lanes.contains { lane in
                isProvenCapable(peer, lane, router, now)
                    && mayHandBack(to: formerOwners[peer.node], at: lane, router, now)
            }
        }
        func rank(_ peer: ReplicaID) -> (Int64, Int, Int, Int) {
            let lastTurn = formerOwners[peer.node].flatMap { $0.hasDeliverySince ? nil : $0.lostAt.nanoseconds } ?? .min
            let faults = lanes.count { reportsStrandedMail(peer, $0, router) }
            return (lastTurn, faults, reports[peer] == nil ? 1 : 0, replicas.contains(peer) ? 0 : 1)
        }
        return ClaimOrder.order(capable, for: id).min { rank($0) < rank($1) }
    }

    private func mayHandBack(
        to owner: JournalTransfers.FormerOwner?, at lane: UpstreamID, _ router: Router, _ now: Now
    ) -> Bool {
        guard let owner, router.monitor.health[lane].condition == .up else { return true }
        let isShort = owner.hasDeliverySince || router.upstreams[lane].kind == .mx
        return now.instant - owner.lostAt >= (isShort ? Self.shortHandoverInterval : Self.deniedHandoverInterval)
    }

    // MARK: Probing for peers

    /// Returns false if it is too early, or this node's own traffic shows whether the upstream works.
    mutating func beginProbe(of lane: UpstreamID, lastContact: Instant?, at now: Instant) -> Bool {
        guard let path = accessByUpstream[lane], path.nextProbe <= now,
            lastContact.map({ now - $0 >= Self.probeInterval }) ?? true
        else { return false }
        accessByUpstream[lane]?.nextProbe = now + Self.probeInterval * (1 << min(path.probeCount, 4))
        accessByUpstream[lane]?.probeCount += 1
        return true
    }

    mutating func endProbes(of lane: UpstreamID, at now: Instant) {
        accessByUpstream[lane]?.probeCount = 0
        accessByUpstream[lane]?.nextProbe = now
    }
}
