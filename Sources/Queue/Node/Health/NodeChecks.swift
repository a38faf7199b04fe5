internal import Cluster
package import Primitives
package import Routing
package import SMTP

/// Tells the host which relay hosts to check, and reports the findings (`ops/docs/reference/health.md`).
extension Node {
    /// The wait for the first check, and between those of different nodes. It lets a refused login reach the next node.
    private static let checkSpacing = Duration.seconds(5)

    /// The gossip key with the upstreams that failed the login of a node's check, separated by spaces.
    private static let failedLoginsGossipKey = "failed-logins"

    package func frequentSenders(at now: Now) -> [FrequentSender] { checks.frequentSenders(at: now.instant) }

    package func sendersToCheck(at upstream: String, _ now: Now) -> [FrequentSender] {
        router.upstream(named: upstream).map { checks.sendersToCheck(at: $0, now.instant) } ?? []
    }

    /// Discards an upstream's findings, because its password or the interval has changed.
    package mutating func resetUpstreamCheck(_ upstream: String) {
        guard let lane = router.upstream(named: upstream) else { return }
        checks.reset(lane)
        router.monitor.recordDemand(for: .only(lane), at: now.instant)
    }

    /// The relay hosts to check now. The host asks every few seconds.
    package mutating func upstreamsDueForCheck(every interval: Duration, at now: Now) -> [Upstream] {
        let turn = now.instant + Node.checkSpacing * (1 + peers.alive.count { $0 < configuration.replica })
        var due: [Upstream] = []
        for lane in outbound.upstreamIDs where !outbound[lane].isDirect {
            let upstream = outbound[lane].upstream
            let failing = peers.alive.filter {
                gossipText(Node.failedLoginsGossipKey, of: $0)?.split(bytes: " ").contains(upstream.name) == true
            }
            let isDue = checks.scheduleCheck(
                lane, every: interval, turn: turn, isIdle: outbound.mayRunIdleCheck(lane, now, router),
                failingPeers: Array(failing), me: replica,
                at: now.instant)
            if isDue { due.append(upstream) }
        }
        let failed = outbound.upstreamIDs.filter { checks.hasFailedLogin($0) }.map {
            outbound[$0].upstream.name
        }
        cluster.publishGossip(Node.failedLoginsGossipKey, Array(failed.joined(separator: " ").utf8))
        return due
    }

    package mutating func record(
        _ result: Result<CheckedSession, ConnectionSetupFailure>, of upstream: Upstream, senders: [FrequentSender],
        at now: Now
    ) {
        guard let lane = router.upstream(named: upstream.name), outbound[lane].upstream == upstream else {
            return
        }
        checks.record(result, of: lane, senders: senders, router.classifier, at: now)
        guard case .success(let session) = result else { return }
        router.monitor.record(.tls(session.tls), of: lane, at: now.instant)
        if let expiry = session.facts.certificateExpiry {
            router.monitor.record(
                .certificate(expiry: expiry, notice: session.facts.certificateWarningPeriod), of: lane, at: now.instant)
        }
    }

}
