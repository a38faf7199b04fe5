internal import Primitives

/// The recipients per transaction for a relay host or an MX site that has refused a whole transaction for having too many.
struct LearnedRecipientLimit: Sendable {
    private static let lifetime = Duration.hours(1)

    let count: Int
    let until: Instant

    init(refused: Int, at now: Instant) {
        count = max(1, refused / 2)
        until = now + Self.lifetime
    }

    /// - Parameter site: Nil for a relay host.
    func addRestraint(at site: String? = nil, to list: inout RestraintList) {
        guard list.now < until else { return }
        let place = site.map { " to \($0)" } ?? ""
        list.add(.recipients, "at most \(count) recipients in a transaction\(place)", reply: nil, until: until)
    }
}
