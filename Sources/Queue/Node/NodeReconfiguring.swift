internal import Primitives
internal import Routing
package import SMTP

/// Applies a reloaded configuration to the running node.
extension Node {
    /// Whether the new upstreams and routes can be applied without a restart.
    package func canApplyWithoutRestart(_ new: NodeConfiguration) -> Bool {
        router.canReconfigure(upstreams: new.upstreams, routes: new.routes)
    }

    /// Replaces the keys that sign delivery reports.
    package mutating func sign(with keys: DomainKeys) { configuration.domainKeys = keys }

    mutating func reconfigure(_ new: NodeConfiguration) {
        let before = configuration
        configuration = new
        configuration.replica = before.replica
        configuration.incarnation = before.incarnation
        if new.lease != before.lease || new.isFastFailover != before.isFastFailover {
            run(.configureFailover(lease: new.lease, isFast: new.isFastFailover))
        }
        router.change(settings: new.routing)
        if configuration.replyRules != before.replyRules { router.change(classifier: configuration.classifier) }
        waits.reconfigure(configuration)
        outbound.reconfigure(new.upstreams)
        resetSites()
        if new.routes != before.routes { checks.routesChanged() }
        if new.upstreams != before.upstreams || new.routes != before.routes
            || new.bounces.upstreams != before.bounces.upstreams
            || new.recipients.isRestricted && new.recipients != before.recipients
        {
            applyRoutingChange()
        }
    }

    /// Applies changed upstreams or routes. Running transactions finish, and all waiting mail is routed again.
    private mutating func applyRoutingChange() {
        router.reconfigure(
            upstreams: configuration.upstreams, routes: configuration.routes,
            bounceUpstreams: configuration.bounces.upstreams, at: now.instant)
        if router.upstreams.count > outbound.upstreamIDs.count {
            for upstream in router.upstreams.dropFirst(outbound.upstreamIDs.count) { addLane(upstream) }
            // Read all gossip again, because peers may already have reported on the new upstreams.
            sharing.rereadGossip()
        }
        for lane in outbound.upstreamIDs where outbound[lane].upstream != router.upstreams[lane] {
            outbound[lane].reconfigure(router.upstreams[lane])
            jobs.reconfigure(lane, router.upstreams[lane])
            retireOutdatedConnections(lane)
            router.monitor.settingsChanged(of: lane, at: now.instant)
            checks.reset(lane)
        }
        // Read the cluster records again, because some may concern new upstreams and limits.
        sharing.rereadRecords()
        applyRecords()
        for lane in outbound.upstreamIDs { waits.upstreams.endWaits(for: lane, now) }
        waits.review.recordRouteChange(queue, jobs)
        waits.stalled.beginPass(returned: .max)
    }

    private mutating func addLane(_ upstream: Upstream) {
        jobs.addLane(for: upstream)
        outbound.add(upstream)
        waits.stalled.addUpstream()
    }

}
