internal import Node

/// The messages that have failed since the last one was delivered, on any node and however long ago.
struct LosingStreak {
    /// Fewer doubtful failures than this are what ordinary mail meets now and then.
    private static let notableDoubtfulCount = 5

    /// Less than the period of `MailFlow`, so that no moment is left between the two ways of judging.
    private static let flowingSeconds = MailFlow.windowSeconds - 10

    /// Newest first, and each message once, with its gravest fate.
    private let losses: [MessageOutcome]

    /// - Parameter outcomes: Newest first.
    fileprivate init(_ outcomes: [MessageOutcome]) {
        // A message that has reached some recipients shows that mail works.
        var messages = Set(outcomes.filter { $0.fate == .delivered }.map(\.message))
        let lastDelivery = outcomes.first { $0.fate == .delivered }
        // While mail flows, its share in time tells more.
        let isFlowing = lastDelivery.map { $0.secondsAgo < Self.flowingSeconds } ?? false
        let streak = isFlowing ? [] : outcomes.prefix { $0.fate != .delivered }
        let gravest = Dictionary(streak.map { ($0.message, $0.gravity) }, uniquingKeysWith: max)
        losses = streak.filter { $0.gravity == gravest[$0.message] && messages.insert($0.message).inserted }
    }

    var count: Int { losses.count }
    var failedCount: Int { losses.count { $0.fate == .failed } }
    var rejectedCount: Int { losses.count { $0.fate == .failed && $0.isOverdue == nil } }
    var overdueCount: Int { failedCount - rejectedCount }
    var hasOverdueMail: Bool { losses.contains { $0.isOverdue == true } }
    var hasLostMail: Bool { losses.contains { $0.isOverdue == nil } }
    var secondsSinceLatest: Double { losses.first?.secondsAgo ?? 0 }

    var reason: FlowCounts.Reason? {
        let isFailed = failedCount >= FlowCounts.minimumSampleSize
        return losses.first { $0.reason != nil && (!isFailed || $0.fate == .failed) }?.reason
    }

    /// Nil if it may be bad luck.
    var severity: Problem.Severity? {
        if failedCount >= FlowCounts.minimumSampleSize || hasImplausiblyManyPlaces(.doubtful) { return .degraded }
        let isNotable = losses.count { $0.fate != .greylisted } >= Self.notableDoubtfulCount
        return isNotable || hasImplausiblyManyPlaces(.greylisted) ? .warning : nil
    }

    private func hasImplausiblyManyPlaces(_ fate: MessageOutcome.Fate) -> Bool {
        Set(losses.filter { $0.fate == fate }.compactMap(\.place)).count >= OutcomeReport.implausiblePlaceCount
    }
}

extension MessageOutcome {
    /// A recipient that is still overdue ranks above a rejected one, because a single such message degrades the cluster.
    fileprivate var gravity: Int {
        guard fate == .failed else { return 0 }
        return isOverdue == true ? 2 : 1
    }
}

/// The nodes' latest outcomes in one order.
struct ClusterOutcomes {
    private static let longestMemorySeconds = 7.0 * 86_400
    /// A delivery proves nothing until its bounce could have come, but this is the longest wait for that.
    private static let longestBounceDelaySeconds = 600.0
    private static let repairSeconds = 15.0

    let all: LosingStreak
    let bySender: [String: LosingStreak]
    /// Empty once deliveries have followed the last of its losses.
    let recent: RecentRecipients
    /// The latest reply after a 250.
    let lateReason: FlowCounts.Reason?

    /// - Parameters:
    ///   - answers: What each node that responded has said about itself.
    ///   - nodes: All nodes.
    init(_ answers: [StatusAnswer], nodes: [StatusAnswer.NodeAnswer]) {
        let reports = answers.compactMap(\.outcomes)
        // A node without a report may have delivered mail until it died.
        let observedSeconds = nodes.map { node in
            answers.first { $0.from == node.name }?.outcomes?.observedSeconds
                ?? max(MailFlow.windowSeconds, node.alive ? 0 : node.silentSeconds ?? 0)
        }
        let bounces = reports.flatMap(\.lateBounces).sorted { $0.secondsAgo < $1.secondsAgo }
        lateReason = bounces.first?.reason

        let horizon = min(observedSeconds.min() ?? 0, Self.longestMemorySeconds)
        let bouncesByMessage = Dictionary(grouping: bounces, by: \.message)
        let outcomes = reports.reduce(into: [:]) { $0.merge($1.bySender, uniquingKeysWith: +) }.mapValues { outcomes in
            // A delivery may have been forgotten since an older failure. But mail that still waits is a fault in itself.
            Self.applying(bouncesByMessage, to: outcomes.sorted { $0.secondsAgo < $1.secondsAgo }).filter {
                $0.secondsAgo <= horizon || $0.fate == .delivered || $0.fate == .failed && $0.isOverdue == true
            }
        }
        let counts = reports.reduce(into: RecentRecipients()) { $0.add($1.recent) }
        let sinceLoss = counts.secondsSinceLoss ?? 0
        let isRepaired =
            sinceLoss > Self.repairSeconds
            && outcomes.values.joined().contains { $0.fate == .delivered && $0.secondsAgo < sinceLoss - 1 }
        recent = isRepaired ? RecentRecipients() : counts
        bySender = outcomes.mapValues(LosingStreak.init)
        all = LosingStreak(
            outcomes.values.joined().sorted { ($0.secondsAgo, $0.message) < ($1.secondsAgo, $1.message) })
    }

    /// Replaces the deliveries whose recipients have all bounced, and leaves out the later ones that are too young to have done so.
    private static func applying(_ bounces: [UInt32: [MessageOutcome]], to outcomes: [MessageOutcome])
        -> [MessageOutcome]
    {
        func bounce(of outcome: MessageOutcome) -> MessageOutcome? {
            guard let found = bounces[outcome.message], let recipients = outcome.recipients else { return nil }
            return found.count >= recipients ? found[0] : nil
        }
        let delay = outcomes.lazy.compactMap { outcome in bounce(of: outcome).map { outcome.secondsAgo - $0.secondsAgo }
        }.first
        let unproven = min(2 * (delay ?? 0), longestBounceDelaySeconds)
        let isLosing = outcomes.count { bounce(of: $0) != nil } >= FlowCounts.minimumSampleSize
        return outcomes.compactMap { outcome in
            guard var late = bounce(of: outcome) else {
                return isLosing && outcome.fate == .delivered && outcome.secondsAgo < unproven ? nil : outcome
            }
            late.secondsAgo = outcome.secondsAgo
            return late
        }
    }
}
