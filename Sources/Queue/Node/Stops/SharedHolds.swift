internal import Journal

/// Lets recipients with equal holds share their memory. One command can hold a million messages.
struct SharedHolds: Sendable {
    /// At this size the table is cleared, since some holds, such as those of restored mail, are all different.
    private static let maximumCount = 256

    private var recent: [RecipientHolds: Recipient.ShareableHolds] = [:]

    mutating func shared(_ holds: RecipientHolds) -> Recipient.ShareableHolds {
        if let known = recent[holds] { return known }
        if recent.count >= SharedHolds.maximumCount { recent.removeAll(keepingCapacity: true) }
        let new = Recipient.ShareableHolds(holds)
        recent[holds] = new
        return new
    }
}
