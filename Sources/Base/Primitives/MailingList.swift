/// Mailing lists from which recipients can unsubscribe. A list is identified by its name, and has no other properties.
package enum MailingList {
    /// The name that stands for all lists of a sender.
    package static let wildcardName = "*"
}
