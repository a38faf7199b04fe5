internal import Node

/// Puts the nodes' latest outcomes in one order, finds the losing streaks in them, and so builds each `OutcomeRecord`.
struct ClusterOutcomes {
    private static let longestMemorySeconds = 7.0 * 86_400
    /// A delivery proves nothing until its bounce could have come, but this is the longest wait for that.
    private static let longestBounceDelaySeconds = 600.0
    private static let repairSeconds = 15.0
    /// A delivery proves for this long that mail works. The counts of `MailFlow` last longer, so that no failure is missed.
    private static let flowingSeconds = MailFlow.windowSeconds - 10

    let all: OutcomeRecord
    /// Sorted by name.
    let bySender: [OutcomeRecord]
    /// Empty once deliveries have followed the last of its losses.
    let recent: RecentRecipients
    /// The latest reply after a 250.
    let lateReason: FlowCounts.Reason?

    /// - Parameters:
    ///   - answers: What each node that responded has said about itself.
    ///   - nodes: All nodes.
    ///   - flow: The sum of the answers' counts.
    init(_ answers: [StatusAnswer], nodes: [StatusAnswer.NodeAnswer], flow: MailFlow) {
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

        let isSending = answers.contains { $0.queue.sending > 0 }
        let merged = outcomes.values.joined().sorted { ($0.secondsAgo, $0.message) < ($1.secondsAgo, $1.message) }
        all = OutcomeRecord(of: nil, flow.all, losses: Self.losingStreak(in: merged), isSending: isSending)
        bySender = Set(outcomes.keys).union(flow.senders.keys).sorted().map { name in
            let losses = Self.losingStreak(in: outcomes[name] ?? [])
            return OutcomeRecord(of: name, flow.senders[name] ?? FlowCounts(), losses: losses, isSending: isSending)
        }
    }

    /// The messages that have failed since the last delivery, each once and with its gravest fate. Both lists are newest first.
    private static func losingStreak(in outcomes: [MessageOutcome]) -> [MessageOutcome] {
        let deliveries = outcomes.filter { $0.fate == .delivered }
        guard deliveries.first?.secondsAgo ?? .infinity >= flowingSeconds else { return [] }
        // A message that has reached some recipients shows that mail works.
        var messages = Set(deliveries.map(\.message))
        let streak = outcomes.prefix { $0.fate != .delivered }
        let gravest = Dictionary(streak.map { ($0.message, $0.gravity) }, uniquingKeysWith: max)
        return streak.filter { $0.gravity == gravest[$0.message] && messages.insert($0.message).inserted }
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

extension MessageOutcome {
    /// A recipient that is still overdue ranks above a rejected one, because a single such message degrades the cluster.
    fileprivate var gravity: Int {
        guard fate == .failed else { return 0 }
        return isOverdue == true ? 2 : 1
    }
}
