/// A sender whose mail an upstream has accepted.
package struct DeliveredSender: Hashable, Sendable {
    package let address: String
    package let user: String
    package let upstream: String

    package init(_ row: MailRow) { (address, user, upstream) = (row.sender, row.user, row.upstream) }
}
