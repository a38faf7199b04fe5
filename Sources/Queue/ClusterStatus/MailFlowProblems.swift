internal import Node

/// Names the mail that suffers (`ops/docs/reference/health.md`). These problems stand alone only if no other explains them.
struct MailFlowProblems {
    private static let maximumListedSenders = 5
    private static let minimumUndeliveredRecipients = 5

    let status: StatusAnswer
    let outcomes: ClusterOutcomes

    var problems: [Problem] { deliveryProblems + acceptanceProblems }
    var deferredSenders: [String] { status.flow.senders.keys.filter { deferralProblem(of: $0) != nil }.sorted() }
    var delayedSenders: [OutcomeRecord] { outcomes.bySender.filter { $0.verdict >= .impaired } }

    // MARK: Delivery

    /// One incident is described once: by the first of its descriptions that has the highest severity.
    private var deliveryProblems: [Problem] {
        let all = outcomes.all
        if all.verdict == .stopped || hasNoWayOut { return [all.problem(.deliveryStalled, resetSteps: resetSteps)] }
        let delayed = delayedSenders
        let concernsOneSender = outcomes.bySender.count > 1 && delayed.contains { $0.failedCount >= all.failedCount }
        let descriptions = [
            lateProblems(concernsOneSender || all.verdict == .normal ? [] : [all]),
            undeliveredShareProblem.map { [$0] } ?? [],
            lateProblems(delayed + outcomes.bySender.filter { $0.verdict == .doubtful }),
        ]
        return descriptions.first { $0.first?.severity == .degraded } ?? descriptions.first { !$0.isEmpty } ?? []
    }

    /// Whether new mail cannot leave, which is known before any is overdue.
    private var hasNoWayOut: Bool {
        let usable = status.upstreams.filter { !$0.isOutOfService }
        guard status.copies.liveNodes >= status.copies.quorum, !usable.isEmpty else { return true }
        return outcomes.all.hasFailedSinceDelivery && status.queue.retrying > 0
            && usable.allSatisfy { $0.bounceStorm != nil }
    }

    private func lateProblems(_ records: [OutcomeRecord]) -> [Problem] {
        records.prefix(Self.maximumListedSenders).map { $0.problem(.deliveryLate, resetSteps: resetSteps) }
    }

    /// Half of the recent recipients did not get their mail, although messages count as delivered or as nobody's fault.
    private var undeliveredShareProblem: Problem? {
        let recent = outcomes.recent
        let total = max(recent.delivered, recent.bouncedLater) + recent.suppressed + recent.rejectedInPart
        func isHalf(_ count: Int) -> Bool { count >= Self.minimumUndeliveredRecipients && count * 2 >= total }
        guard isHalf(recent.suppressed + recent.bouncedLater + recent.rejectedInPart) else { return nil }
        let most = max(recent.suppressed, recent.bouncedLater, recent.rejectedInPart)
        var steps: [Problem.Step] = [.step("see the bounces", run: "baton find --state bounced")]
        var (fate, reason): (String, FlowCounts.Reason?) = ("were rejected", nil)
        if most == recent.bouncedLater {
            (fate, reason) = ("bounced after the upstream had accepted them", outcomes.lateReason)
        } else if most == recent.suppressed {
            fate = "were suppressed"
            steps = [
                .step("see why", run: "baton suppressions list"),
                .step("if an address works", run: "baton suppressions remove ADDRESS"),
            ]
        }
        var problem = Problem(
            .deliveryLate, severity: isHalf(recent.failedLater) ? .degraded : .warning, subject: "queue",
            summary: "\(most) of \(total) recipients in the last 5 minutes \(fate)", remoteReply: reason?.text,
            effect: "that mail has not arrived", automaticAction: "does not send it again",
            remedy: steps + resetSteps(reason))
        problem.upstream = reason?.upstream
        return problem
    }

    private func resetSteps(_ reason: FlowCounts.Reason?) -> [Problem.Step] {
        (reason?.upstream ?? status.upstreams.first?.name).map {
            [.step("once it is fixed", run: "baton upstreams reset \($0)")]
        } ?? []
    }

    // MARK: Acceptance

    private var acceptanceProblems: [Problem] {
        deferralProblem(of: nil).map { [$0] }
            ?? deferredSenders.prefix(Self.maximumListedSenders).compactMap(deferralProblem)
    }

    /// - Parameter sender: Nil for all clients.
    private func deferralProblem(of sender: String?) -> Problem? {
        let (subject, counts) = (sender ?? "clients", sender.flatMap { status.flow.senders[$0] } ?? status.flow.all)
        guard counts.deferred >= FlowCounts.minimumSampleSize,
            counts.acceptedShare < OutcomeRecord.lowestHealthyShare(of: sender)
        else { return nil }
        return Problem(
            .submissionsDeferred, severity: .degraded, subject: subject,
            summary: "\(counts.deferred) of \(counts.accepted + counts.deferred) submissions from \(subject) were "
                + "deferred in the last minute",
            remoteReply: counts.deferrals.commonest?.text,
            effect: "that mail is lost unless the application sends it again",
            automaticAction: "knows of no lasting cause",
            remedy: [.step("see who was deferred, and why", run: "baton find --state refused")])
    }
}
