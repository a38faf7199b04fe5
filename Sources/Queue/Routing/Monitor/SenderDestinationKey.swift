/// Whose mail goes where. An upstream's condition can differ by each of these.
package struct SenderDestinationKey: Hashable, Sendable {
    /// A hash of the user and the envelope sender.
    package let senderHash: UInt64
    /// A hash of the recipient's domain.
    package let domainHash: UInt64
    package let provider: ProviderID

    package init(senderHash: UInt64, domainHash: UInt64, provider: ProviderID) {
        self.senderHash = senderHash
        self.domainHash = domainHash
        self.provider = provider
    }

    /// The mailbox provider, or the domain if that has no known provider.
    package var refusalSource: RecentRefusals.RefusalSource {
        provider == .other ? .domain(domainHash) : .provider(provider)
    }

    var outlierScope: OutlierDetector.Scope {
        OutlierDetector.Scope(sender: senderHash, destination: refusalSource.hashKey)
    }
}
