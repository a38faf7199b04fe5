internal import Cluster
package import Primitives
package import Routing
package import SMTP

/// Tells the host which relay hosts to check, and reports the findings (`ops/docs/health.md`).
extension Node {
    /// The wait for the first check, and between those of different nodes. It lets a refused login reach the next node.
    private static let checkSpacing = Duration.seconds(5)

    /// The gossip key with the upstreams that failed the login of a node's check, separated by spaces.
    private static let failedLoginsKey = "failed-logins"

    package func usualSenders(at now: Now) -> [UsualSender] { checks.usualSenders(at: now.instant) }

    package func sendersToCheck(at upstream: String, _ now: Now) -> [UsualSender] {
        router.upstream(named: upstream).map { checks.sendersToCheck(at: $0, now.instant) } ?? []
    }

    /// Discards an upstream's findings, because its password or the interval has changed.
    package mutating func checkAgain(_ upstream: String) {
        if let lane = router.upstream(named: upstream) { checks[lane] = nil }
    }

    /// The relay hosts to check now. The host asks every few seconds.
    package mutating func dueChecks(every interval: Duration, at now: Now) -> [Upstream] {
        let turn = now.instant + Node.checkSpacing * (1 + peers.alive.count { $0 < configuration.replica })
        var due: [Upstream] = []
        for lane in outbound.lanes.indices where !outbound.lanes[lane].isDirect {
            var check = checks[lane] ?? UpstreamCheck(dueAt: turn)
            let hasNewSenders = checks.sendersToCheck(at: lane, now.instant).contains { check.senders[$0.key] == nil }
            let isDue = check.next(every: interval, hasNewSenders: hasNewSenders) <= now.instant && isIdle(lane, now)
            if isDue || hasFailedLogin(lane), isLeftToPeers(lane) {
                check = UpstreamCheck(dueAt: turn)
            } else if isDue {
                due.append(outbound.lanes[lane].upstream)
            }
            checks[lane] = check
        }
        let failed = outbound.lanes.indices.filter { hasFailedLogin($0) }.map { outbound.lanes[$0].upstream.name }
        cluster.describe(Node.failedLoginsKey, Array(failed.joined(separator: " ").utf8))
        return due
    }

    private func hasFailedLogin(_ lane: Int) -> Bool { checks[lane]?.finding?.failure.stage == .login }

    /// Two nodes' attempts show that the fault is not one node's own, and find out when the login works again.
    private func isLeftToPeers(_ lane: Int) -> Bool {
        let name = outbound.lanes[lane].upstream.name
        let failing = peers.alive.count { peer in
            text(Node.failedLoginsKey, of: peer)?.split(bytes: " ").contains(name) == true
                && (!hasFailedLogin(lane) || peer < configuration.replica)
        }
        return failing >= 2
    }

    /// An upstream that is down gets probes instead. A check must not exceed the cluster's limit on connections either.
    private func isIdle(_ lane: Int, _ now: Now) -> Bool {
        router.monitor.health[lane].isUsable && outbound.lanes[lane].open == 0
            && !router.limits.used(upstream: lane, at: now.instant).contains {
                $0.name == "connections" && $0.used >= $0.limit
            }
    }

    package mutating func record(
        _ result: Result<CheckedSession, UpstreamFailure>, of upstream: Upstream, senders: [UsualSender], at now: Now
    ) {
        guard let lane = router.upstream(named: upstream.name), outbound.lanes[lane].upstream == upstream else {
            return
        }
        var check = checks[lane] ?? UpstreamCheck(dueAt: now.instant)
        switch result {
        case .success(let session):
            check.pass(at: now.instant)
            check.forgetSenders()
            for (index, sender) in senders.enumerated() {
                let reply = session.replies.dropFirst(index).first
                check.note(sender, rejection: reply?.isPermanent == true ? reply?.shortened.description : nil)
            }
            router.monitor.record(.tls(session.tls), of: lane, at: now.instant)
            if let expiry = session.facts.certificateExpiry {
                router.monitor.record(
                    .certificate(expiry: expiry, notice: session.facts.certificateNotice), of: lane, at: now.instant)
            }
        case .failure(let failure):
            let against = failure.reply.map { router.classifier.classify($0, at: failure.stage, provider: nil).against }
            if against == .concurrency { check.postpone(at: now.instant) } else { check.fail(failure, at: now.instant) }
        }
        checks[lane] = check
    }

    mutating func sampleSender(of settlement: Settlement, _ now: Now) {
        guard case .delivered = settlement.verdicts.first?.verdict, let job = settlement.job,
            let sender = queue[settlement.message].reversePath, let lane = outbound.lanes.index(of: settlement.upstream)
        else { return }
        checks.sample(
            sender, author: queue[settlement.message].author, deliveredBy: lane,
            of: router.mask(route: queue.jobs[job].route, isNullSender: false), at: now.instant)
    }
}
