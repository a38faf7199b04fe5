package import Primitives

/// The configuration's `senderReputation` section.
package struct SenderReputationSettings: Hashable, Sendable {
    package enum Policy: String, Sendable, CaseIterable { case warn, hold, off }

    package var policy: Policy
    /// The names of the API keys and users whose mail is not checked.
    package var exemptUsers: Set<String> = []
    package var exemptClients: [AddressRange] = []
    /// Patterns, in lower case, of the addresses that may get any number of copies of a message.
    package var exemptRecipients: [Glob] = []

    package init(_ policy: Policy) { self.policy = policy }
}
