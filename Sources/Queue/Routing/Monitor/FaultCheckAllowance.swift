internal import Primitives

/// The second opinions that one node may ask for to find out whether an upstream calls all mail spam.
///
/// A spam verdict counts towards an ejection only once another upstream has accepted the message, and each node ejects by its own
/// results. Peers or earlier spam may have used up the sender's second opinions, which would leave its mail at a broken upstream.
struct FaultCheckAllowance: Sendable {
    private static let maximumChecks = 10
    private static let period = Duration.hours(1)

    private var checkedAt: [Instant] = []

    /// Counts a check, or returns false if none is left.
    mutating func reserve(at now: Instant) -> Bool {
        checkedAt.removeAll { now - $0 >= Self.period }
        guard checkedAt.count < Self.maximumChecks else { return false }
        checkedAt.append(now)
        return true
    }
}
