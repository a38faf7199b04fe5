internal import Primitives
internal import Routing
internal import SMTP

/// Tells from the recipients that a relay host throttles whether it means one mailbox, one destination or the whole account.
///
/// Google answers `450 4.2.1` both for a mailbox that gets too much mail and for an account that sends too much, and Amazon SES
/// throttles an account after the final dot. Only the replies for other recipients show which it is.
struct ThrottlingScope: Sendable {
    private enum Mailboxes: Equatable { case none, one(UInt64), several }

    private static let destinationsOfAccount = 3
    private static let retention = Duration.minutes(2)

    /// The mailboxes that were throttled with a mailbox's status code since the last delivery.
    private var mailboxes = Mailboxes.none
    /// The providers or domains that were throttled last, with no delivery at the full rate since.
    private var destinations: [(place: RecentRefusals.RefusalSource, at: Instant)] = []

    func isOnly(_ address: Address) -> Bool { mailboxes == .one(address.mailboxHash) }

    var isAccount: Bool { destinations.count == Self.destinationsOfAccount }

    mutating func add(mailbox address: Address) {
        mailboxes = mailboxes == .none || isOnly(address) ? .one(address.mailboxHash) : .several
    }

    mutating func add(destination place: RecentRefusals.RefusalSource, at now: Instant) {
        destinations = destinations.filter { $0.place != place }.suffix(Self.destinationsOfAccount - 1) + [(place, now)]
    }

    /// - Parameter isAccountThrottled: Whether the delivery may be due to a lower rate, and so leaves recent replies standing.
    mutating func recordDelivery(isAccountThrottled: Bool, at now: Instant) {
        mailboxes = .none
        if !destinations.isEmpty { destinations.removeAll { !isAccountThrottled || now - $0.at >= Self.retention } }
    }
}
