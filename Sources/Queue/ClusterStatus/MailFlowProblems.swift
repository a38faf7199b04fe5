internal import Node
internal import Primitives

/// Finds and describes mail that suffers (`ops/docs/reference/health.md`). These problems stand alone only if no other explains them.
struct MailFlowProblems {
    /// The lowest healthy share of all mail, and of one sender's mail.
    static let minimumHealthyShare = 0.9
    static let minimumHealthySenderShare = 0.5
    private static let maximumListedSenders = 5
    private static let minimumUndeliveredRecipients = 5

    private let status: StatusAnswer
    private let flow: MailFlow
    private let outcomes: ClusterOutcomes

    init(_ status: StatusAnswer, _ flow: MailFlow, _ outcomes: ClusterOutcomes) {
        (self.status, self.flow, self.outcomes) = (status, flow, outcomes)
    }

    var problems: [Problem] { deliveryProblems + acceptanceProblems }

    var deferredSenders: [String] {
        flow.senders.filter { $1.isDeferred(below: Self.minimumHealthySenderShare) }.keys.sorted()
    }

    var delayedSenders: [String] {
        let names = flow.senders.filter { $1.isDelayed(below: Self.minimumHealthySenderShare) }.keys
        return Set(names).union(outcomes.bySender.filter { $1.severity == .degraded }.keys).sorted()
    }

    // MARK: Delivery

    private var deliveryProblems: [Problem] {
        if isStopped {
            return [problem(.deliveryStalled, "queue", "no mail is being delivered", flow.all, outcomes.all)]
        }
        let senders = delayedSenders
        let isDelayed = flow.all.isDelayed(below: Self.minimumHealthyShare)
        if senders.isEmpty ? isDelayed || isSlowOrStuck : isDelayed && !concernsOneSender {
            return [problem(.deliveryLate, "queue", shareSummary(flow.all, ""), flow.all, outcomes.all)]
        }
        if let problem = undeliveredShareProblem, senders.isEmpty || problem.severity == .degraded { return [problem] }
        if senders.isEmpty, outcomes.all.severity != nil { return [streakProblem(outcomes.all, of: nil)] }
        let doubtful = outcomes.bySender.filter { $1.severity == .warning && !senders.contains($0) }.keys.sorted()
        return (senders + doubtful).prefix(Self.maximumListedSenders).compactMap { name in
            let streak = outcomes.bySender[name]
            guard let counts = flow.senders[name], counts.isDelayed(below: Self.minimumHealthySenderShare) else {
                return streak.map { streakProblem($0, of: name) }
            }
            return problem(.deliveryLate, name, shareSummary(counts, " from \(name)"), counts, streak)
        }
    }

    /// Mail that has left and then bounced does not count.
    private var isIdle: Bool { outcomes.all.count > 0 || flow.all.departedCount == 0 }

    private var isStopped: Bool {
        let usable = status.upstreams.filter { !$0.isOutOfService }
        guard status.copies.liveNodes >= status.copies.quorum, !usable.isEmpty else { return true }
        let isStuck = flow.all.stuck + flow.rejectedInRow >= FlowCounts.minimumSampleSize
        let isAllRejected = status.queue.retrying > 0 && usable.allSatisfy { $0.bounceStorm != nil }
        return isIdle && (isStuck || isAllRejected || outcomes.all.severity == .degraded)
    }

    /// Mail that has left late shows a present fault only while the next is on its way, and none has been in time.
    private var isSlowOrStuck: Bool {
        flow.all.late >= FlowCounts.minimumSampleSize && flow.all.inTime == 0 && status.queue.sending > 0
            || isIdle && flow.all.stuck > 0
    }

    /// Whether all the mail that suffers is from one of several senders.
    private var concernsOneSender: Bool {
        flow.senders.count > 1
            && delayedSenders.contains { flow.senders[$0]?.overdueOrRejectedCount == flow.all.overdueOrRejectedCount }
    }

    private func shareSummary(_ counts: FlowCounts, _ whose: String) -> String {
        "\(counts.inTime) of \(counts.dueMessageCount) message\(counts.dueMessageCount == 1 ? "" : "s")\(whose) left in time"
    }

    private func streakProblem(_ streak: LosingStreak, of sender: String?) -> Problem {
        let whose = sender.map { " from \($0)" } ?? ""
        let summary = "none of the last \(streak.count) messages\(whose) was delivered"
        var problem = problem(.deliveryLate, sender ?? "queue", summary, FlowCounts(), streak)
        guard streak.severity == .warning else { return problem }
        problem.severity = .warning
        problem.automaticAction =
            "cannot tell an outage from bad addresses or unwanted mail"
        return problem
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
            remedy: steps + resetStep(reason))
        problem.upstream = reason?.upstream
        return problem
    }

    private func resetStep(_ reason: FlowCounts.Reason?) -> [Problem.Step] {
        (reason?.upstream ?? status.upstreams.first?.name).map {
            [.step("once it is fixed", run: "baton upstreams reset \($0)")]
        } ?? []
    }

    private func problem(
        _ kind: Problem.Kind, _ subject: String, _ summary: String, _ counts: FlowCounts, _ streak: LosingStreak?
    ) -> Problem {
        var effects: [String] = []
        var steps: [Problem.Step] = []
        if counts.waiting > 0 {
            effects.append(counts.waiting == 1 ? "1 message is overdue" : "\(counts.waiting) messages are overdue")
        }
        if counts.rejected > 0 { effects.append("\(counts.rejected) rejected in the last minute") }
        let streak = streak?.severity == nil ? nil : streak
        if let streak, counts.overdueOrRejectedCount < streak.count {
            let age = Duration.seconds(streak.secondsSinceLatest.rounded()).shortDescription
            effects.append("at least \(streak.count) in a row are overdue or lost, the latest from \(age) ago")
        }
        if counts.waiting > 0 || streak?.hasOverdueMail == true {
            steps.append(.step("see what mail waits for", run: "baton queue summary --by reply"))
        }
        if counts.rejected > 0 || streak?.hasLostMail == true {
            steps.append(.step("see the rejections", run: "baton find --state bounced"))
        }
        let reason = counts.reasons.commonest ?? streak?.reason
        steps.append(.run(reason?.upstream.map { "baton upstreams show \($0)" } ?? "baton upstreams"))
        if streak != nil { steps += resetStep(reason) }
        var problem = Problem(
            kind, severity: .degraded, subject: subject, summary: summary, remoteReply: reason?.text,
            effect: effects.isEmpty ? "new mail will wait" : effects.joined(separator: "; "),
            automaticAction: "knows of no cause; keeps trying deferred mail until its lifetime ends", remedy: steps)
        problem.upstream = reason?.upstream
        return problem
    }

    // MARK: Acceptance

    private var acceptanceProblems: [Problem] {
        if flow.all.isDeferred(below: Self.minimumHealthyShare) { return [deferralProblem("clients", flow.all)] }
        return deferredSenders.prefix(Self.maximumListedSenders).compactMap { name in
            flow.senders[name].map { deferralProblem(name, $0) }
        }
    }

    private func deferralProblem(_ subject: String, _ counts: FlowCounts) -> Problem {
        Problem(
            .submissionsDeferred, severity: .degraded, subject: subject,
            summary: "\(counts.deferred) of \(counts.accepted + counts.deferred) submissions from \(subject) were "
                + "deferred in the last minute",
            remoteReply: counts.deferrals.commonest?.text,
            effect: "that mail is lost unless the application sends it again",
            automaticAction: "knows of no lasting cause",
            remedy: [.step("see who was deferred, and why", run: "baton find --state refused")])
    }
}

extension FlowCounts {
    fileprivate func isDeferred(below share: Double) -> Bool {
        deferred >= FlowCounts.minimumSampleSize && acceptedShare < share
    }

    fileprivate func isDelayed(below share: Double) -> Bool {
        overdueOrRejectedCount >= FlowCounts.minimumSampleSize && inTimeShare < share
    }
}
