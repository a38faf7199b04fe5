/// Whose mail goes where. An upstream's condition can differ by each of these.
package struct MailKey: Hashable, Sendable {
    /// A hash of the user and the envelope sender.
    package let sender: UInt64
    /// A hash of the recipient's domain.
    package let domain: UInt64
    package let provider: ProviderID

    package init(sender: UInt64, domain: UInt64, provider: ProviderID) {
        self.sender = sender
        self.domain = domain
        self.provider = provider
    }

    /// The mailbox provider, or the domain if that has no known provider.
    package var refusalSource: RecentRefusals.RefusalSource {
        provider == .other ? .domain(domain) : .provider(provider)
    }

    var scope: OutlierDetector.Scope { OutlierDetector.Scope(sender: sender, destination: refusalSource.number) }
}
