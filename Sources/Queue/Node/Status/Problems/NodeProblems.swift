internal import Primitives
internal import Routing

/// Collects this node's problems for `status`.
extension Node {
    func problems(_ counts: QueueStatus, _ stormMail: StormMail, at now: Now) -> [Problem] {
        let diskProblem = diskWatch.problem(isWithdrawn: state == .stalled)
        var problems: [Problem] = []
        for lane in outbound.upstreamIDs {
            let report = report(onUpstream: lane, at: now)
            let found = report.problems(
                denial: egress.denialProblem(lane, peers: placement(at: now).candidates, router, at: now),
                isDiskSlow: diskProblem != nil,
                isOnlyUpstream: configuration.upstreams.count == 1)
            problems += found.map { $0.concerning(upstream: report.name) }
            if let problem = report.missingFeedbackProblem(counts) {
                problems.append(problem.concerning(upstream: report.name))
            }
        }
        problems += bounceStormProblems(stormMail, at: now)
        if configuration.upstreams.isEmpty {
            problems.append(
                Problem(
                    .noUpstream, severity: .degraded, summary: "no upstream is configured",
                    effect: "the node accepts no mail", automaticAction: "does not fall back to direct delivery",
                    remedy: [
                        .step("add one", run: "baton setup --upstream HOST:PORT --start"),
                        .step("or", run: "baton setup --provider NAME --start"),
                    ]
                ))
        }
        problems +=
            reputationProblems(at: now) + outages.problems(records, at: now)
            + senders.problems(at: now, rules, configuration)
        if let problem = Gates.problem(of: waits.gates.destinations(queue, router, at: now), at: now) {
            problems.append(problem)
        }
        problems += [diskProblem, droppedReports.problem(at: now.instant)].compactMap { $0 }
        if let problem = diskSpace.problem { problems.append(problem) }
        if queuedCount >= configuration.maximumQueuedMessages {
            problems.append(
                Problem(
                    .queueFull, severity: .degraded,
                    summary: "the queue is full with \(queuedCount) messages",
                    effect: "no mail is accepted (452)",
                    automaticAction: "accepts mail again as messages leave the queue",
                    remedy: [.step("find out why they are queued", run: "baton queue summary --by upstream")]))
        }
        problems += damage.problems(at: now.instant)
        problems += quarantine.problems + records.problems
        for id in cluster.journals.keys where cluster.journals[id]?.copy.hasUnknownFrameKinds == true {
            problems.append(
                Problem(
                    .journalNewer, severity: .degraded,
                    summary: "journal \(id) was written by a newer version",
                    effect: "its messages are not delivered", automaticAction: "leaves the journal unchanged",
                    remedy: ["reinstall the newer version"]))
        }
        return problems
    }

    /// A storm's mail is reported even if its upstream is disabled or removed, because it may have no other.
    private func bounceStormProblems(_ mail: StormMail, at now: Now) -> [Problem] {
        var storms: [String: (results: String, reply: String?)] = [:]
        for lane in outbound.upstreamIDs where !router.monitor.health[lane].isDisabledOrRemoved {
            storms[outbound[lane].upstream.name] = report(onUpstream: lane, at: now).bounceStorm
        }
        return Set(storms.keys).union(mail.byUpstream.keys).sorted().map {
            .bounceStorm(at: $0, storms[$0], mail: mail.byUpstream[$0])
        }
    }

    /// One problem for each upstream that a mailbox provider blocks, or that is recovering from a block.
    private func reputationProblems(at now: Now) -> [Problem] {
        router.monitor.reputation.degradedPairs(at: now.instant).compactMap { upstream, provider, trust in
            guard trust.state != .open,
                !(router.monitor.disabledUpstreams | router.monitor.authoritativeUpstreams).has(upstream: upstream)
            else { return nil }
            return report(onUpstream: upstream, at: now).blockProblem(at: router.providers.name(provider), trust)
        }
    }
}
