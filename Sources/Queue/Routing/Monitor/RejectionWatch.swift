internal import Primitives

/// Tells an upstream that rejects some mail to a mailbox provider, as a filter does, from one that rejects all of it.
///
/// A run of rejections does not show that, because spam comes in bursts. What counts is whether the senders whose mail the upstream
/// used to accept are now rejected too.
struct RejectionWatch: Sendable {
    /// Accepted senders are remembered for one to two of these periods.
    private static let senderRotationInterval = Duration.minutes(30)
    private static let maximumSenders = 256
    /// Rejections that are further apart are unrelated.
    private static let maximumRejectionGap = Duration.minutes(10)
    private static let rejectionStreakThreshold = 5

    private var acceptedSenders: Set<UInt64> = []
    private var previouslyAcceptedSenders: Set<UInt64> = []
    private var periodBegan = Instant(nanoseconds: 0)
    private var lastSender: UInt64?
    /// When the last accepted transaction began.
    private var lastAccepted: Instant?
    private var rejectionPeriod: ClosedRange<Instant>?
    /// Since the last delivery: the rejections, and up to two of their senders that were accepted before.
    private var consecutiveRejectionCount = 0
    private var newlyRejectedSenders: [UInt64] = []

    mutating func recordAccepted(from sender: UInt64, began: Instant) {
        expire(at: began)
        lastAccepted = began
        if consecutiveRejectionCount > 0 { newlyRejectedSenders = [] }
        consecutiveRejectionCount = 0
        if sender != lastSender, acceptedSenders.count < RejectionWatch.maximumSenders {
            acceptedSenders.insert(sender)
        }
        lastSender = sender
    }

    mutating func recordRejected(from sender: UInt64, at now: Instant) {
        expire(at: now)
        let first = rejectionPeriod.flatMap {
            now - $0.upperBound < RejectionWatch.maximumRejectionGap ? $0.lowerBound : nil
        }
        rejectionPeriod = min(first ?? now, now)...now
        consecutiveRejectionCount += 1
        if newlyRejectedSenders.count < 2, !newlyRejectedSenders.contains(sender),
            acceptedSenders.contains(sender) || previouslyAcceptedSenders.contains(sender)
        {
            newlyRejectedSenders.append(sender)
        }
    }

    var hasAcceptedSenders: Bool { !acceptedSenders.isEmpty || !previouslyAcceptedSenders.isEmpty }

    /// Whether the upstream is rejecting mail right now, while it delivers other mail.
    func isRejectingSelectively(at now: Instant) -> Bool {
        rejectionPeriod.map { now - $0.upperBound < RejectionWatch.maximumRejectionGap } == true
            && deliversOtherMail(at: now)
    }

    func deliversOtherMail(at now: Instant) -> Bool {
        guard let lastAccepted else { return false }
        // A delivery between rejections shows that the upstream tells messages apart, even those of one sender.
        let isFiltering =
            rejectionPeriod.map { $0.lowerBound < lastAccepted } == true
            && now - lastAccepted < RejectionWatch.maximumRejectionGap
        if newlyRejectedSenders.count == 2 {
            return isFiltering && consecutiveRejectionCount < RejectionWatch.rejectionStreakThreshold
        }
        return isFiltering
            || [acceptedSenders, previouslyAcceptedSenders].joined().contains { !newlyRejectedSenders.contains($0) }
    }

    private mutating func expire(at now: Instant) {
        guard now - periodBegan >= RejectionWatch.senderRotationInterval else { return }
        previouslyAcceptedSenders = now - periodBegan < RejectionWatch.senderRotationInterval * 2 ? acceptedSenders : []
        acceptedSenders = []
        lastSender = nil
        periodBegan = now
    }
}
