internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// Finds mail that is stranded on this node, and the peers that could deliver it (`protocol.md`, 'Egress failover').
///
/// An upstream is *faulty* on this node while it is down here, or while it has denied this node access and accepted nothing since.
/// Mail is *stranded* if it is stalled, or was deferred, because of a faulty upstream. The node lists those upstreams in its
/// `EgressReport`. Each peer responds with its health record for the upstream, which says when it last reached that upstream.
extension Node {
    /// A peer's contact counts only if it came this long after the fault began: an earlier one may already have been in flight.
    private static let contactMargin = Duration.seconds(1)
    /// How long a fault lasts before peers are asked. It exceeds `contactMargin`, so that a peer's first probe counts.
    private static let requestDelay = Duration.milliseconds(1500)
    /// A peer's contact with the upstream that is older than this does not justify a handover.
    private static let contactLifetime = Duration.seconds(10)
    /// How long a peer must have been able to use the upstream before a handover. When an outage ends, a peer may get through
    /// first, but this node's own probe follows within a second.
    private static let confirmationTime = Duration.seconds(2)
    /// The interval between probes on a peer's behalf. It doubles four times while the request stays open.
    private static let probeInterval = Duration.seconds(3)

    /// Runs about once per heartbeat. Its cost depends on the number of journals, not of messages.
    mutating func reviewEgress(_ now: Now, _ effects: inout [NodeEffect]) {
        guard now.instant >= egress.nextReview else { return }
        egress.nextReview = now.instant + cluster.settings.pulseInterval / 2
        guard state == .serving else {
            // A drain releases every journal, and resuming reschedules their messages.
            egress.transfers = [:]
            return cluster.describe(EgressReport.key, EgressReport().encoded)
        }
        // A peer may have been forgotten, or restarted with an older version.
        egress.reports = egress.reports.filter { says(EgressReport.key, of: $0.key) != nil }
        retryStranded(now)
        updateFaults(now)
        probeForPeers(now, &effects)
        let stranded = strandedUpstreams()
        if !has(.noEgressHandover) { reviewTransfers(stranded, now, &effects) }
        let report = EgressReport(requests: requests(for: stranded.values.reduce(0, |), now), nominations: nominations)
        cluster.describe(EgressReport.key, report.encoded)
    }

    // MARK: This node's faults

    /// Records that the upstream (with direct delivery, `domain`) denied this node relaying, blocked it or dropped its session.
    mutating func noteDenial(by lane: Int, _ reply: Reply, domain: String = "") {
        if deniedSince(lane) == nil {
            egress.paths[lane, default: Egress.Path()].deniedSince = present.instant
            egress.paths[lane]?.denials = 0
        }
        egress.paths[lane]?.denials += 1
        egress.paths[lane]?.lastDenial = (reply, present.instant)
        egress.paths[lane]?.failedDomain = domain
        egress.faulty |= Router.Mask.only(lane)
    }

    /// Reports an upstream that keeps denying this node's transactions although a peer can use it.
    func denialProblem(_ lane: Int, at now: Now) -> Problem? {
        guard deniedSince(lane) != nil, !outbound.lanes[lane].isDirect, let path = egress.paths[lane],
            path.denials >= 3, let denial = path.lastDenial, now.instant - denial.at < .minutes(5),
            cluster.otherNodes.contains(where: { canUse($0, lane, now) })
        else { return nil }
        let name = outbound.lanes[lane].upstream.name
        return Problem(
            .upstreamUnreachableHere, severity: .warning,
            summary: "\(name) refused the last \(path.denials) attempts from this node", says: denial.reply.description,
            effect: "this node's mail uses the other upstreams, or is delayed by a few seconds",
            baton: "hands mail that has no other upstream to another node",
            you: "check whether the upstream blocks this node's address: baton upstreams show \(name)")
    }

    private func deniedSince(_ lane: Int) -> Instant? {
        guard let since = egress.paths[lane]?.deniedSince, !router.monitor.results[lane].hasDelivered(since: since)
        else { return nil }
        return since
    }

    private func faultySince(_ lane: Int) -> Instant? {
        guard !router.monitor.health[lane].isOff else { return nil }
        if case .down(let since, _) = router.monitor.health[lane].condition { return since }
        return deniedSince(lane)
    }

    private mutating func updateFaults(_ now: Now) {
        egress.faulty = 0
        for lane in outbound.lanes.indices {
            if faultySince(lane) != nil { egress.faulty |= Router.Mask.only(lane) }
            let isConfirmed =
                egress.faulty.has(upstream: lane) && cluster.otherNodes.contains { hasJustUsed($0, lane, now) }
            let since = isConfirmed ? egress.paths[lane]?.confirmedSince ?? now.instant : nil
            egress.paths[lane, default: Egress.Path()].confirmedSince = since
        }
    }

    // MARK: Stranded mail

    /// Notes that a message waits for a later try because of faulty upstreams on its route, which a peer might reach.
    mutating func noteWaiting(_ key: MessageKey, onRoute route: Int) {
        let upstreams = router.mask(route: route, isNullSender: queue[key].reversePath == nil) & egress.faulty
        let journal = queue[key].journal
        for lane in outbound.lanes.indices where upstreams.has(upstream: lane) {
            egress.deferred[journal, default: [:]][lane] = key
        }
    }

    /// Counts deferred mail as stranded only if upstreams refused it or its upstream is faulty. No peer can fix a full mailbox.
    mutating func noteDeferred(_ job: JobKey, at upstream: String) {
        let isFaulty = outbound.lanes.index(of: upstream).map { egress.faulty.has(upstream: $0) } ?? false
        guard isFaulty || queue.jobs[job].tried != 0 else { return }
        noteWaiting(queue.jobs[job].message, onRoute: queue.jobs[job].route)
    }

    /// With direct delivery, a domain may be backed off only because this node cannot reach it.
    mutating func noteParked(_ key: MessageKey, for recipient: Address) {
        guard
            outbound.lanes.indices.contains(where: {
                egress.faulty.has(upstream: $0) && outbound.lanes[$0].isDirect
            })
        else { return }
        noteWaiting(
            key, onRoute: router.route(sender: queue[key].reversePath, recipient: recipient, marks: queue[key].marks))
    }

    /// For each journal with stranded mail, the faulty upstreams that it waits for.
    private mutating func strandedUpstreams() -> [JournalID: Router.Mask] {
        var stranded = waits.stalled.upstreamsByJournal
        for (id, messages) in egress.deferred {
            let waiting = messages.filter {
                egress.faulty.has(upstream: $0.key) && queue.contains($0.value) && !queue[$0.value].isOnlyKept
            }
            egress.deferred[id] = waiting.isEmpty ? nil : waiting
            for lane in waiting.keys { stranded[id, default: 0] |= Router.Mask.only(lane) }
        }
        return stranded.mapValues { $0 & egress.faulty }.filter { $0.value != 0 }
    }

    private func requests(for upstreams: Router.Mask, _ now: Now) -> [EgressReport.Request] {
        outbound.lanes.indices.compactMap { lane in
            guard upstreams.has(upstream: lane), let since = faultySince(lane), now.instant - since >= Node.requestDelay
            else { return nil }
            return EgressReport.Request(
                upstream: outbound.lanes[lane].upstream.name, domain: egress.paths[lane]?.failedDomain ?? "")
        }
    }

    // MARK: What peers can do

    func canUse(_ peer: ReplicaID, _ lane: Int, _ now: Now) -> Bool {
        guard isCandidate(peer, now), let since = faultySince(lane),
            let contact = router.monitor.health[lane].lastContact(of: peer.node)
        else { return false }
        // If this node cannot connect at all, accept even a peer that was denied access: the denial may affect only some mail.
        return contact > since + Node.contactMargin
            && (router.monitor.health[lane].condition != .up || !isDenied(peer, lane))
    }

    /// Whether the peer has itself reported stranded mail for the upstream.
    func isDenied(_ peer: ReplicaID, _ lane: Int) -> Bool { request(of: peer, for: lane) != nil }

    private func hasJustUsed(_ peer: ReplicaID, _ lane: Int, _ now: Now) -> Bool {
        guard let contact = router.monitor.health[lane].lastContact(of: peer.node) else { return false }
        return now.instant - contact < Node.contactLifetime && canUse(peer, lane, now)
    }

    /// Whether the evidence suffices to start handing this upstream's mail to the peer.
    func isProvenCapable(_ peer: ReplicaID, _ lane: Int, _ now: Now) -> Bool {
        guard let since = egress.paths[lane]?.confirmedSince else { return false }
        return now.instant - since >= Node.confirmationTime && hasJustUsed(peer, lane, now)
    }

    private func request(of peer: ReplicaID, for lane: Int) -> EgressReport.Request? {
        let name = outbound.lanes[lane].upstream.name
        return egress.reports[peer]?.requests.first { $0.upstream == name }
    }

    // MARK: Probing for peers

    private mutating func probeForPeers(_ now: Now, _ effects: inout [NodeEffect]) {
        let live = cluster.live(at: now.instant)
        for lane in outbound.lanes.indices {
            let asked = live.compactMap { request(of: $0, for: lane) }.first
            router.monitor.setWatched(asked != nil, lane)
            if let asked {
                probe(lane, for: asked, now, &effects)
            } else {
                egress.paths[lane]?.probes = 0
                egress.paths[lane]?.nextProbe = now.instant
            }
        }
    }

    /// Opens a connection, unless this node's own traffic shows whether the upstream works.
    private mutating func probe(
        _ lane: Int, for request: EgressReport.Request, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let isDirect = outbound.lanes[lane].isDirect
        guard router.monitor.health[lane].isUsable, let path = egress.paths[lane], path.nextProbe <= now.instant,
            outbound.lanes[lane].open == outbound.lanes[lane].idle.count, !isDirect || !request.domain.isEmpty,
            router.monitor.health[lane].lastContact.map({ now.instant - $0 >= Node.probeInterval }) ?? true
        else { return }
        egress.paths[lane]?.nextProbe = now.instant + Node.probeInterval * (1 << min(path.probes, 4))
        egress.paths[lane]?.probes += 1
        // The probe replaces an idle connection, so that repeated probes do not accumulate connections.
        if let idle = outbound.lanes[lane].idle.first { close(idle, now, &effects) }
        if isDirect { probe(lane, at: request.domain, now, &effects) } else { open(lane, now, &effects) }
    }
}
