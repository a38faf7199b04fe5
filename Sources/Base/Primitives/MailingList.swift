/// A list from which recipients can unsubscribe. It is known only by its name.
package enum MailingList {
    /// The name that stands for all lists of a sender.
    package static let all = "*"
}
