internal import SMTP

/// The mailboxes that an upstream has throttled with a mailbox's status code since its last delivery.
///
/// Google answers `450 4.2.1` both for a mailbox that gets too much mail and for an account that sends too much. Only a second mailbox
/// shows that it is the account.
enum ThrottledMailboxes: Equatable, Sendable {
    case none
    case one(UInt64)
    case several

    func isOnly(_ address: Address) -> Bool { self == .one(address.mailboxHash) }

    mutating func add(_ address: Address) {
        self = self == .none || isOnly(address) ? .one(address.mailboxHash) : .several
    }
    mutating func recordDelivery() { self = .none }
}
