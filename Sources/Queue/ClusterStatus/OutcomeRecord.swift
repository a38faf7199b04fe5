internal import Node
internal import Primitives

/// What has become of all mail, or of one sender's, on all nodes. It is the only judge of whether that mail suffers.
///
/// It covers the last minute while mail leaves, and otherwise the time since the last delivery, so that the same rules hold at
/// any volume. Overdue mail always counts. Failures are weighed against deliveries, because a busy relay always has a few
/// failures, and a relay that loses a third of its mail still has recent deliveries.
struct OutcomeRecord {
    /// `doubtful` mail may only have bad addresses. `impaired` mail fails too often, and of `stopped` mail none leaves.
    enum Verdict: Comparable { case normal, doubtful, impaired, stopped }

    /// Fewer doubtful failures than this are what ordinary mail meets now and then.
    private static let notableDoubtfulCount = 5

    /// Nil for all mail.
    let sender: String?
    private var counts: FlowCounts
    /// The losing streak, newest first. The nodes keep only the latest of a long one.
    private let losses: [MessageOutcome]
    private let isSending: Bool

    init(of sender: String?, _ lastMinute: FlowCounts, losses: [MessageOutcome], isSending: Bool) {
        (self.sender, counts, self.losses, self.isSending) = (sender, lastMinute, losses, isSending)
        counts.waiting = max(counts.waiting, overdueInRow)
        // A losing streak replaces the last minute: what left before it, or has bounced since, does not show that mail works.
        if !losses.isEmpty { (counts.inTime, counts.late, counts.rejected) = (0, 0, rejectedInRow) }
    }

    var verdict: Verdict {
        if hasFailedRepeatedly || hasImplausiblyManyPlaces(.doubtful) { return .stopped }
        if failedCount >= FlowCounts.minimumSampleSize, counts.inTimeShare < Self.lowestHealthyShare(of: sender) {
            return .impaired
        }
        // Mail that has left late shows a present fault only while the next is on its way, and none has been in time.
        let isSlow = counts.late >= FlowCounts.minimumSampleSize && counts.inTime == 0 && isSending
        // For a single sender these signs are too weak, because other senders' mail shows that delivery works.
        if sender == nil, isSlow || overdueInRow > 0 { return .impaired }
        return hasNotableLosses ? .doubtful : .normal
    }

    static func lowestHealthyShare(of sender: String?) -> Double { sender == nil ? 0.9 : 0.5 }

    var hasFailedSinceDelivery: Bool { overdueInRow + rejectedInRow > 0 }
    var failedCount: Int { counts.overdueOrRejectedCount }

    private var overdueInRow: Int { losses.count { $0.fate == .failed && $0.isOverdue == true } }
    private var rejectedInRow: Int { losses.count { $0.fate == .failed && $0.isOverdue == nil } }
    private var hasFailedRepeatedly: Bool { overdueInRow + rejectedInRow >= FlowCounts.minimumSampleSize }

    private var hasNotableLosses: Bool {
        hasFailedRepeatedly || losses.count { $0.fate != .greylisted } >= Self.notableDoubtfulCount
            || hasImplausiblyManyPlaces(.greylisted)
    }

    private func hasImplausiblyManyPlaces(_ fate: MessageOutcome.Fate) -> Bool {
        Set(losses.filter { $0.fate == fate }.compactMap(\.place)).count >= OutcomeReport.implausiblePlaceCount
    }

    // MARK: Description

    /// Corrects two figures, because a delivery at one node ends the streak at another. Of a long streak only they know the length.
    func correctingStreak(in flow: MailFlow) -> MailFlow {
        var flow = flow
        if rejectedInRow < OutcomeReport.implausiblePlaceCount { flow.rejectedInRow = rejectedInRow }
        if overdueInRow + rejectedInRow < OutcomeReport.implausiblePlaceCount { flow.all.stuck = overdueInRow }
        return flow
    }

    /// - Parameter resetSteps: How to clear the past failures that have this reason.
    func problem(_ kind: Problem.Kind, resetSteps: (FlowCounts.Reason?) -> [Problem.Step]) -> Problem {
        let losses = hasNotableLosses ? losses : []
        let reason =
            counts.reasons.commonest
            ?? losses.first { $0.reason != nil && (!hasFailedRepeatedly || $0.fate == .failed) }?.reason
        var steps: [Problem.Step] = []
        if counts.waiting > 0 || losses.contains(where: { $0.isOverdue == true }) {
            steps.append(.step("see what mail waits for", run: "baton queue summary --by reply"))
        }
        if counts.rejected > 0 || losses.contains(where: { $0.isOverdue == nil }) {
            steps.append(.step("see the rejections", run: "baton find --state bounced"))
        }
        steps.append(.run(reason?.upstream.map { "baton upstreams show \($0)" } ?? "baton upstreams"))
        let isDoubtful = kind == .deliveryLate && verdict == .doubtful
        var problem = Problem(
            kind, severity: isDoubtful ? .warning : .degraded, subject: sender ?? "queue",
            summary: kind == .deliveryStalled ? "no mail is being delivered" : summary, remoteReply: reason?.text,
            effect: effect,
            automaticAction: isDoubtful
                ? "cannot tell an outage from bad addresses or unwanted mail"
                : "knows of no cause; keeps trying deferred mail until its lifetime ends",
            remedy: steps + (losses.isEmpty ? [] : resetSteps(reason)))
        problem.upstream = reason?.upstream
        return problem
    }

    private var summary: String {
        let (whose, total) = (sender.map { " from \($0)" } ?? "", counts.dueMessageCount)
        if hasNotableLosses, losses.count >= total {
            return "none of the last \(losses.count) messages\(whose) was delivered"
        }
        return "\(counts.inTime) of \(total) message\(total == 1 ? "" : "s")\(whose) left in time"
    }

    private var effect: String {
        var effects: [String] = []
        if counts.waiting > 0 {
            effects.append(counts.waiting == 1 ? "1 message is overdue" : "\(counts.waiting) messages are overdue")
        }
        if hasNotableLosses, losses.count > overdueInRow {
            let age = Duration.seconds(losses[0].secondsAgo.rounded()).shortDescription
            effects.append("at least \(losses.count) in a row are overdue or lost, the latest from \(age) ago")
        } else if counts.rejected > 0 {
            effects.append("\(counts.rejected) rejected recently")
        }
        return effects.isEmpty ? "new mail will wait" : effects.joined(separator: "; ")
    }
}
