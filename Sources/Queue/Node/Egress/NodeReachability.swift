internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// Finds mail that is stranded on this node, and the peers that could deliver it (`protocol.md`, 'Egress failover').
///
/// An upstream is *faulty* on this node while it is down here, or while it has denied this node access and accepted nothing since.
/// A denial of relaying lasts a minute even so (`RelayDenials`).
/// Mail is *stranded* if it is stalled, or was deferred, because of a faulty upstream. The node lists those upstreams in its
/// `EgressReport`. Each peer responds with its health record for the upstream, which says when it last reached that upstream.
extension Node {
    /// Runs about once per heartbeat. Its cost depends on the number of journals, not of messages.
    mutating func reviewEgress() {
        guard egress.beginReview(every: cluster.settings.heartbeatInterval / 2, at: now.instant) else { return }
        guard state == .serving else {
            // A drain releases every journal, and resuming reschedules their messages.
            transfers.endAll()
            return cluster.publishGossip(EgressReport.gossipKey, EgressReport().encoded)
        }
        egress.dropReports(missingFrom: cluster.gossip)
        transfers.retryStranded(&queue, journals, cluster, now)
        transfers.rescueWatch.expire(at: now.instant)
        egress.updateFaults(router, at: now.instant)
        egress.confirmFaults(by: egress.faulty == 0 ? [] : placement(at: now).candidates, router, now)
        probeForPeers()
        let stranded = egress.strandedUpstreams(stalled: waits.stalled.upstreamsByJournal, queue)
        if !isMutationEnabled(.noEgressHandover) { reviewTransfers(stranded) }
        let report = EgressReport(
            probeRequests: egress.probeRequests(for: stranded.values.reduce(0, |), router, now),
            nominations: transfers.nominations(journals, router, egress), rescues: transfers.rescueWatch.recent)
        cluster.publishGossip(EgressReport.gossipKey, report.encoded)
    }

    /// Lets a delivery end this node's denials, or show that a former owner's were its own.
    mutating func reviewDenials(afterDeliveryTo recipient: Int, of key: MessageKey, by lane: UpstreamID) {
        if egress.hasRelayDenials {
            egress.recordDelivery(to: queue[key].recipients.read(recipient) { $0.address }, by: lane)
        }
        guard transfers.rescueWatch.isWatching else { return }
        transfers.rescueWatch.recordDelivery(
            of: queue[key].id, to: recipient, by: router.upstreams[lane].name, at: now.instant)
    }

    // MARK: Probing for peers

    private mutating func probeForPeers() {
        let live = cluster.liveNodes(at: now.instant)
        for lane in router.upstreams.upstreamIDs {
            let asked = live.compactMap { egress.request(of: $0, for: lane, router) }.first
            router.monitor.setWatchedByPeer(asked != nil, lane)
            if let asked {
                probe(lane, for: asked)
            } else {
                egress.endProbes(of: lane, at: now.instant)
            }
        }
    }

    /// Opens a connection, unless this node's own traffic shows whether the upstream works.
    private mutating func probe(_ lane: UpstreamID, for request: EgressReport.ProbeRequest) {
        let isDirect = outbound[lane].isDirect
        guard router.monitor.health[lane].isUsable,
            outbound[lane].pool.busyCount == 0, !isDirect || !request.domain.isEmpty,
            egress.beginProbe(of: lane, lastContact: router.monitor.health[lane].lastContact, at: now.instant)
        else { return }
        // The probe replaces an idle connection, so that repeated probes do not accumulate connections.
        if let idle = outbound[lane].pool.idle.first { closeConnection(idle) }
        if isDirect {
            probe(lane, at: request.domain)
        } else {
            openConnection(lane)
        }
    }
}
