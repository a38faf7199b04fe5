internal import Primitives
internal import Routing

/// Collects this node's problems for `status`.
extension Node {
    func problems(_ counts: QueueStatus, at now: Now) -> [Problem] {
        var problems: [Problem] = []
        for lane in outbound.lanes.indices {
            let name = outbound.lanes[lane].upstream.name
            problems += upstreamProblems(lane, hasHeldMail: counts.held > 0, at: now).map {
                $0.concerning(upstream: name)
            }
            if let problem = silenceProblem(lane, counts, at: now) { problems.append(problem) }
        }
        if configuration.upstreams.isEmpty {
            problems.append(
                Problem(
                    .noUpstream, severity: .degraded, summary: "no upstream is configured",
                    effect: "the node accepts no mail", baton: "does not fall back to direct delivery",
                    you: "set upstreams in /etc/baton/baton.json5 (baton config example), then: baton reload"
                ))
        }
        problems += reputationProblems(at: now) + outageProblems(at: now) + senderProblems(at: now)
        if let problem = waits.destinations.problem(at: now) { problems.append(problem) }
        problems += [diskProblem, droppedReports.problem(at: now.instant)].compactMap { $0 }
        if storage.disk.isLow {
            problems.append(
                Problem(
                    .diskLow, severity: .degraded,
                    summary: "\(storage.disk.free) of \(storage.disk.total) free in the data directory",
                    effect: "no mail is accepted (452) until space is freed; queued mail is still delivered",
                    baton: "accepts mail again as soon as there is enough space", you: "free some space: df -h"))
        }
        if queuedCount >= configuration.maximumQueuedMessages {
            problems.append(
                Problem(
                    .queueFull, severity: .degraded,
                    summary: "the queue is full with \(queuedCount) messages",
                    effect: "no mail is accepted (452)", baton: "accepts mail again as messages leave the queue",
                    you: "find out why they are queued: baton queue summary --by upstream"))
        }
        for line in storage.damage.reports {
            problems.append(
                Problem(
                    .journalDamaged, severity: .warning, summary: line,
                    effect: "readable messages are queued; those in the damaged part are lost on this node",
                    baton:
                        "uses the other copies; if there are none, holds unreadable "
                        + "messages (baton queue list --state held)",
                    you: "check the disk: dmesg · *.damaged files are kept in the data directory for inspection"))
        }
        if let time = storage.damage.revertedAt, present.instant - time < .hours(1) {
            problems.append(
                Problem(
                    .diskReverted, severity: .warning,
                    summary: "the data directory went back to an earlier state, as after a revert to a snapshot",
                    effect: "if it started while other nodes were down, delivered or cancelled mail may have been sent",
                    baton: "repairs its journals from the other nodes",
                    you: "before stopping another node: baton wait --for can-lose-one"))
        }
        problems += quarantine.problems + recordsProblems
        for id in cluster.journals.keys where cluster.journals[id]?.copy.hasUnknownKinds == true {
            problems.append(
                Problem(
                    .journalNewer, severity: .degraded,
                    summary: "journal \(id) was written by a newer version",
                    effect: "its messages are not delivered", baton: "leaves the journal unchanged",
                    you: "reinstall the newer version"))
        }
        return problems
    }
}
