internal import Node

/// Describes mail that suffers. These problems stand alone only if no other explains them (`ProblemFolding.swift`).
struct MailFlowProblems {
    private static let maximumListedSenders = 5
    private static let unknownCauseText = "knows of no cause; keeps trying deferred mail until its lifetime ends"

    let outcome: MailFlowHealthAnswer
    let flow: MailFlow

    var problems: [ProblemAnswer] { (deliveryProblems + acceptanceProblems).map { ProblemAnswer($0, nodes: []) } }

    private var deliveryProblems: [Problem] {
        if outcome.delivery == .normal { return [] }
        if outcome.delivery == .stopped {
            return [delayProblem(.deliveryStalled, "queue", "no mail is being delivered", flow.all)]
        }
        func summary(_ counts: FlowCounts, _ whose: String) -> String {
            "\(counts.inTime) of \(counts.dueMessageCount) message\(counts.dueMessageCount == 1 ? "" : "s")\(whose) left in time"
        }
        if outcome.delayedSenders.isEmpty
            || flow.all.isDelayed(below: MailFlowHealthAnswer.minimumHealthyShare) && !concernsOneSender
        {
            return [delayProblem(.deliveryLate, "queue", summary(flow.all, ""), flow.all)]
        }
        return flowCountsOfSenders(outcome.delayedSenders).map {
            delayProblem(.deliveryLate, $0, summary($1, " from \($0)"), $1)
        }
    }

    private var acceptanceProblems: [Problem] {
        if flow.all.isDeferred(below: MailFlowHealthAnswer.minimumHealthyShare) {
            return [deferralProblem("clients", flow.all)]
        }
        return flowCountsOfSenders(outcome.deferredSenders).map(deferralProblem)
    }

    /// Whether all the mail that suffers is from one of several senders.
    private var concernsOneSender: Bool {
        flow.senders.count > 1
            && flowCountsOfSenders(outcome.delayedSenders).contains {
                $1.overdueOrRejectedCount == flow.all.overdueOrRejectedCount
            }
    }

    private func flowCountsOfSenders(_ names: [String]) -> [(String, FlowCounts)] {
        names.prefix(Self.maximumListedSenders).compactMap { name in flow.senders[name].map { (name, $0) } }
    }

    private func delayProblem(_ kind: Problem.Kind, _ subject: String, _ summary: String, _ counts: FlowCounts)
        -> Problem
    {
        var effects: [String] = []
        var advice: [String] = []
        if counts.waiting > 0 {
            effects.append(counts.waiting == 1 ? "1 message is overdue" : "\(counts.waiting) messages are overdue")
            advice.append("see what they wait for: baton queue summary --by reply")
        }
        if counts.rejected > 0 {
            effects.append("\(counts.rejected) rejected in the last minute")
            advice.append("see the rejections: baton find --state bounced")
        }
        let reason = counts.reasons.commonest
        advice.append(reason?.upstream.map { "baton upstreams show \($0)" } ?? "baton upstreams")
        var problem = Problem(
            kind, severity: .degraded, subject: subject, summary: summary, remoteReply: reason?.text,
            effect: effects.isEmpty ? "new mail will wait" : effects.joined(separator: "; "),
            automaticAction: Self.unknownCauseText,
            remedy: advice.joined(separator: " · "))
        problem.upstream = reason?.upstream
        return problem
    }

    private func deferralProblem(_ subject: String, _ counts: FlowCounts) -> Problem {
        Problem(
            .submissionsDeferred, severity: .degraded, subject: subject,
            summary: "\(counts.deferred) of \(counts.accepted + counts.deferred) submissions from \(subject) were "
                + "deferred in the last minute",
            remoteReply: counts.deferrals.commonest?.text,
            effect: "that mail is lost unless the application sends it again",
            automaticAction: "knows of no lasting cause",
            remedy: "see who was deferred, and why: baton find --state refused")
    }
}
