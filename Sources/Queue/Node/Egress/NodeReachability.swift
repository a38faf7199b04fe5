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
    /// Runs about once per heartbeat. Its cost depends on the number of journals, not of messages.
    mutating func reviewEgress() {
        guard egress.beginReview(every: cluster.settings.pulseInterval / 2, at: now.instant) else { return }
        guard state == .serving else {
            // A drain releases every journal, and resuming reschedules their messages.
            transfers.endAll()
            return cluster.describe(EgressReport.key, EgressReport().encoded)
        }
        egress.dropReports(missingFrom: cluster.gossip)
        retryStranded()
        egress.updateFaults(router)
        egress.confirmFaults(by: egress.faulty == 0 ? [] : placement(at: now).candidates, router, now)
        probeForPeers()
        let stranded = egress.strandedUpstreams(stalled: waits.stalled.upstreamsByJournal, queue)
        if !has(.noEgressHandover) { reviewTransfers(stranded) }
        let report = EgressReport(
            requests: egress.requests(for: stranded.values.reduce(0, |), router, now), nominations: nominations)
        cluster.describe(EgressReport.key, report.encoded)
    }

    mutating func noteDenial(by lane: Int, _ reply: Reply, domain: String = "") {
        egress.recordDenial(by: lane, reply, domain: domain, router, at: now.instant)
    }

    // MARK: Stranded mail

    /// Notes that a message waits for a later try because of faulty upstreams on its route, which a peer might reach.
    mutating func noteWaiting(_ key: MessageKey, onRoute route: Int) {
        let upstreams = router.mask(route: route, isNullSender: queue[key].reversePath == nil) & egress.faulty
        let journal = queue[key].journal
        for lane in outbound.lanes.indices where upstreams.has(upstream: lane) {
            egress.recordDeferral(of: key, in: journal, at: lane)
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

    // MARK: Probing for peers

    private mutating func probeForPeers() {
        let live = cluster.live(at: now.instant)
        for lane in outbound.lanes.indices {
            let asked = live.compactMap { egress.request(of: $0, for: lane, router) }.first
            router.monitor.setWatched(asked != nil, lane)
            if let asked {
                probe(lane, for: asked)
            } else {
                egress.endProbes(of: lane, at: now.instant)
            }
        }
    }

    /// Opens a connection, unless this node's own traffic shows whether the upstream works.
    private mutating func probe(_ lane: Int, for request: EgressReport.Request) {
        let isDirect = outbound.lanes[lane].isDirect
        guard router.monitor.health[lane].isUsable,
            outbound.lanes[lane].pool.busy == 0, !isDirect || !request.domain.isEmpty,
            egress.beginProbe(of: lane, lastContact: router.monitor.health[lane].lastContact, at: now.instant)
        else { return }
        // The probe replaces an idle connection, so that repeated probes do not accumulate connections.
        if let idle = outbound.lanes[lane].pool.idle.first { close(idle) }
        if isDirect { probe(lane, at: request.domain) } else { open(lane) }
    }
}
