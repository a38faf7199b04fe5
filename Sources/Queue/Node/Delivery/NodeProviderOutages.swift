internal import Cluster
package import Primitives
internal import Routing
internal import SMTP

/// What a node knows about providers that reject valid addresses.
struct ProviderOutages: Sendable {
    var known = KnownRecipients()
    var surges = RejectionSurges()
    var nextReview = Instant(nanoseconds: 0)
}

/// A mailbox provider can fail by replying "no such user" for valid addresses, as Gmail did for hours in December 2020.
///
/// The node that detects such a surge (`RejectionSurges`) writes the cluster record `outage/PROVIDER`, which expires after
/// `suppressions.outageDeferral`. While the record exists, every node defers the addresses that used to work instead of bouncing
/// them, and withdraws its recent suppressions of them. Each address counts towards a surge only once, so mailboxes that no longer
/// exist bounce after the record has expired.
extension Node {
    /// How long an address counts as working after a delivery.
    package static let deliveryMemory = KnownRecipients.memory
    /// The longest suppression during an outage. It is short because even an address with no known delivery may be valid.
    private static let suppressionDuringOutage = Duration.days(1)
    /// The most suppressions that one `reviewOutages` withdraws, and the most expired rejections that it drops per provider.
    private static let reviewedAtOnce = 1000

    /// Restores a delivery from the message history, after a restart.
    package mutating func recallDelivery(to address: [UInt8], at time: WallTime) {
        shared.outages.known.recall(address, at: time)
    }

    mutating func noteDelivery(to address: Address, _ provider: ProviderID, _ now: Now) {
        let wasRejected = shared.outages.known.accepted(address, at: now.wall)
        shared.outages.surges.delivered(at: .init(address, provider), wasRejected: wasRejected, now.instant)
    }

    /// Handles a permanent reply of the class `bad-recipient`. Returns false if a provider outage explains the reply; the address
    /// is then not suppressed, and should be deferred.
    ///
    /// - Parameter submitted: For a bounce that is reported after the upstream's 250, when the message was submitted.
    /// - Parameter isConfirmed: The upstream reported a hard bounce, so a single one suffices to suppress the address.
    @discardableResult
    mutating func confirmUnknownUser(
        _ address: Address, _ reply: Reply, _ provider: ProviderID, upstream: String, user: String,
        submitted: WallTime? = nil, isConfirmed: Bool = false, _ now: Now, _ effects: inout [NodeEffect]
    ) -> Bool {
        let place = RecentRefusals.Place(address, provider)
        let name = provider == .other ? address.domainKey : router.providers.name(provider)
        let isOutage = outage(at: name, now) != nil
        if let state = shared.outages.known.rejected(address, submitted: submitted, at: now.wall) {
            shared.outages.surges.rejected(at: place, named: name, reply, now.wall)
            if isOutage { return false }
            let isNew = state == .accepted || state == .reaccepted && submitted == nil
            if isNew, shared.outages.surges.count(address, at: place, isReported: submitted != nil, now) {
                beginOutage(at: name, reply, now, &effects)
                return false
            }
        }
        hardBounced(
            address, reply, upstream: upstream, user: user, isConfirmed: isConfirmed,
            expiry: isOutage ? min(Node.suppressionDuringOutage, configuration.suppressions.expiry) : nil, now, &effects
        )
        return true
    }

    private static func outageKey(_ provider: String) -> String { "outage/" + provider }

    func outage(at provider: String, _ now: Now) -> ClusterRecord? {
        recorded(Node.outageKey(provider), at: now)
    }

    private mutating func beginOutage(at provider: String, _ reply: Reply, _ now: Now, _ effects: inout [NodeEffect]) {
        let text = String(reply.description.prefix(Suppression.maximumReason))
        let until = now.wall + configuration.suppressions.outageDeferral
        // If the records are full, status reports `records-full`.
        guard
            (try? shared.records.set(Node.outageKey(provider), to: Array(text.utf8), expiry: until, at: now.wall))
                != nil
        else { return }
        effects.append(.note(.providerOutage(provider, reply: text)))
        recordsChanged(now, &effects)
        shared.outages.nextReview = now.instant
        reviewOutages(now, &effects)
    }

    /// Once a second, withdraws the suppressions that an outage explains, whichever node detected it.
    mutating func reviewOutages(_ now: Now, _ effects: inout [NodeEffect]) {
        guard !shared.outages.surges.providers.isEmpty, now.instant >= shared.outages.nextReview else { return }
        shared.outages.nextReview = now.instant + .seconds(1)
        var addresses: [Address] = []
        for (place, name) in shared.outages.surges.providers.map({ ($0.key, $0.value.name) }) {
            if outage(at: name, now) == nil {
                shared.outages.surges.expire(Node.reviewedAtOnce, at: place, now.wall)
            } else {
                addresses += shared.outages.surges.take(
                    Node.reviewedAtOnce - addresses.count, at: place, until: now.wall)
            }
        }
        withdrawSuppressions(of: addresses, now, &effects)
    }

    func outageProblems(at now: Now) -> [Problem] {
        shared.outages.surges.providers.values.sorted { $0.name < $1.name }.compactMap { provider in
            guard provider.isRejecting, let until = outage(at: provider.name, now)?.expiry else { return nil }
            return Problem(
                .providerOutage, severity: .warning, subject: provider.name,
                summary: "\(provider.name) rejects many addresses as unknown that recently accepted mail",
                says: provider.lastReply, effect: "mail to these addresses is deferred, and they are not suppressed",
                baton: "retries them, and bounces those that are still rejected after \(until.rfc3339.prefix(16))Z",
                you: "check the provider's status page · once it has recovered: baton queue retry --state retrying")
        }
    }
}

extension RecentRefusals.Place {
    /// The address's mailbox provider, or its domain if that has no known provider.
    init(_ address: Address, _ provider: ProviderID) {
        self = provider == .other ? .domain(address.destinationKey) : .provider(provider)
    }
}
