internal import Cluster
package import Primitives
internal import Routing
internal import SMTP

/// A mailbox provider can fail by replying "no such user" for valid addresses, as Gmail did for hours in December 2020.
///
/// The node that detects such a surge (`RejectionSurges`) writes the cluster record `outage/PROVIDER`, which expires after
/// `suppressions.outageDeferral`. While the record exists, every node defers the addresses that used to work instead of bouncing
/// them, and withdraws its recent suppressions of them. Each address counts towards a surge only once, so mailboxes that no longer
/// exist bounce after the record has expired.
extension Node {
    /// How long an address counts as working after a delivery.
    package static let knownRecipientRetention = KnownRecipients.retention
    /// The longest suppression during an outage. It is short because even an address with no known delivery may be valid.
    private static let maximumSuppressionDuringOutage = Duration.days(1)

    /// Restores a delivery from the message history, after a restart.
    package mutating func restorePastDelivery(to address: [UInt8], at time: WallTime) {
        outages.restorePastDelivery(to: address, at: time)
    }

    /// Handles a permanent reply of the class `bad-recipient`. Returns false if a provider outage explains the reply; the address
    /// is then not suppressed, and should be deferred.
    ///
    /// - Parameter submitted: For a bounce that is reported after the upstream's 250, when the message was submitted.
    /// - Parameter isConfirmed: The upstream reported a hard bounce, so a single one suffices to suppress the address.
    @discardableResult
    mutating func confirmUnknownUser(
        _ address: Address, _ reply: Reply, _ provider: ProviderID, upstream: String, user: String,
        sender: Address? = nil, submitted: WallTime? = nil, isConfirmed: Bool = false
    ) -> Bool {
        guard !reply.concernsSender(sender, ratherThan: address) else { return true }
        let (name, isOutage) = (providerName(of: address, provider), isInProviderOutage(address, provider))
        let finding = outages.recordRejection(
            of: address, reply, provider, named: name, submitted: submitted, isOutage: isOutage, now)
        if finding == .newOutage { beginOutage(at: name, reply) }
        guard finding == .unknownUser || finding == .doubtful else { return false }
        let limit =
            finding == .doubtful
            ? KnownRecipients.briefSuppression : isOutage ? Node.maximumSuppressionDuringOutage : nil
        recordHardBounce(
            address, reply, upstream: upstream, user: user, isConfirmed: isConfirmed,
            expiry: limit.map { min($0, configuration.suppressions.expiry) })
        return true
    }

    func isInProviderOutage(_ address: Address, _ provider: ProviderID) -> Bool {
        records.outage(at: providerName(of: address, provider), now) != nil
    }

    private func providerName(of address: Address, _ provider: ProviderID) -> String {
        provider == .other ? address.domainKey : router.providers.name(provider)
    }

    private mutating func beginOutage(at provider: String, _ reply: Reply) {
        let text = String(reply.description.prefix(Suppression.maximumReasonLength))
        let until = now.wall + configuration.suppressions.outageDeferral
        let write = RecordWrite(key: ProviderOutages.recordKey(provider), value: Array(text.utf8), expiry: until)
        guard writeInternalRecords([write], logging: .providerOutage(provider, reply: text)) else { return }
        outages.requestReview(at: now.instant)
        withdrawOutageSuppressions()
    }

    /// Once a second, withdraws the suppressions that an outage explains, whichever node detected it.
    mutating func withdrawOutageSuppressions() {
        let addresses = outages.takeAddressesToUnsuppress(records, now)
        withdrawSuppressions(of: addresses)
    }
}

extension RecentRefusals.RefusalSource {
    /// The address's mailbox provider, or its domain if that has no known provider.
    init(_ address: Address, _ provider: ProviderID) {
        self = provider == .other ? .domain(address.domainHash) : .provider(provider)
    }
}
