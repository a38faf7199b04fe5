/// Moves mail from an upstream whose canaries do not reach a mailbox provider's inbox (`ops/docs/reference/canaries.md`).
package struct PlacementRestriction: Hashable, Sendable {
    /// The seed's provider and domain. With `other`, only mail to that domain moves.
    private let provider: ProviderID
    private let domainHash: UInt64
    /// Set if the canaries fail DMARC, which says nothing about the mail of other domains.
    private let senderDomain: String?
    /// The part of its usual mail that the upstream keeps.
    let share: Double
    /// The upstreams whose canaries reach the inbox. Mail moves to no other.
    let alternatives: Router.UpstreamMask

    package init(
        provider: ProviderID, domainHash: UInt64, senderDomain: String?, share: Double,
        alternatives: Router.UpstreamMask
    ) {
        (self.provider, self.domainHash, self.senderDomain) = (provider, domainHash, senderDomain)
        (self.share, self.alternatives) = (share, alternatives)
    }

    fileprivate func applies(to request: RoutingRequest) -> Bool {
        guard request.mail.domainHash == domainHash || provider != .other && request.mail.provider == provider else {
            return false
        }
        guard let senderDomain else { return true }
        return request.senderDomain.map { $0 == senderDomain || $0.hasSuffix("." + senderDomain) } ?? false
    }
}

extension UpstreamMonitor {
    /// If several seeds apply, the mildest restriction.
    func placementRestriction(of upstream: UpstreamID, for request: RoutingRequest) -> PlacementRestriction? {
        guard !authoritativeUpstreams.has(upstream: upstream) else { return nil }
        return placementRestrictions[upstream]?.filter { $0.applies(to: request) }.max { $0.share < $1.share }
    }
}
