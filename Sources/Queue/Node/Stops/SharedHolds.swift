internal import Journal

/// Lets recipients with equal holds share their memory. One command can hold a million messages.
struct SharedHolds: Sendable {
    /// At this size the set is cleared, since some holds, such as those of restored mail, are all different.
    private static let maximumCount = 256

    private var recent: Set<RecipientHolds> = []

    mutating func shared(_ holds: RecipientHolds) -> RecipientHolds {
        if recent.count >= SharedHolds.maximumCount { recent.removeAll(keepingCapacity: true) }
        return recent.insert(holds).memberAfterInsert
    }
}
