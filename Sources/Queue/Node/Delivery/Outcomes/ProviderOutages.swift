internal import Cluster
internal import Primitives
internal import Routing
internal import SMTP

/// What a node knows about providers that reject valid addresses.
struct ProviderOutages: Sendable {
    /// What a reply of "no such user" means.
    enum RejectionCause {
        case unknownUser, knownOutage, newOutage
        /// The address has just worked, so its server may have a passing fault.
        case doubtful
    }

    /// The most suppressions that one `takeAddressesToUnsuppress` withdraws, and the most expired rejections that it
    /// drops per provider.
    private static let reviewBatchSize = 1000

    private var known = KnownRecipients()
    private var surges = RejectionSurges()
    private var nextReview = Instant(nanoseconds: 0)

    static func recordKey(_ provider: String) -> String { "outage/" + provider }

    mutating func restorePastDelivery(to address: [UInt8], at time: WallTime) {
        known.restoreDelivery(address, at: time)
    }

    mutating func recordDelivery(to address: Address, _ provider: ProviderID, _ now: Now) {
        let wasRejected = known.recordDelivery(address, at: now.wall)
        surges.recordDelivery(at: .init(address, provider), wasRejected: wasRejected, now.instant)
    }

    mutating func recordRejection(
        of address: Address, _ reply: Reply, _ provider: ProviderID, named name: String, submitted: WallTime?,
        isOutage: Bool, _ now: Now
    ) -> RejectionCause {
        guard let history = known.recordRejection(address, submitted: submitted, at: now.wall) else {
            return .unknownUser
        }
        let place = RecentRefusals.RefusalSource(address, provider)
        surges.recordRejection(at: place, named: name, reply, now.wall)
        if isOutage { return .knownOutage }
        let isNew = history.state == .accepted || history.state == .reaccepted && submitted == nil
        if isNew, surges.countTowardsSurge(address, at: place, isReported: submitted != nil, now) { return .newOutage }
        return history.mayBePassing ? .doubtful : .unknownUser
    }

    mutating func requestReview(at now: Instant) { nextReview = now }

    /// Once a second, returns addresses whose suppressions an outage explains.
    mutating func takeAddressesToUnsuppress(_ records: ClusterRecords, _ now: Now) -> [Address] {
        guard !surges.providers.isEmpty, now.instant >= nextReview else { return [] }
        nextReview = now.instant + .seconds(1)
        var addresses: [Address] = []
        for (place, name) in surges.providers.map({ ($0.key, $0.value.name) }) {
            if records.visibleRecord(Self.recordKey(name), at: now.wall) == nil {
                surges.expire(Self.reviewBatchSize, at: place, now.wall)
            } else {
                addresses += surges.takeRejectedAddresses(
                    Self.reviewBatchSize - addresses.count, at: place, until: now.wall)
            }
        }
        return addresses
    }

    func problems(_ records: ClusterRecords, at now: Now) -> [Problem] {
        surges.providers.values.sorted { $0.name < $1.name }.compactMap { provider in
            guard provider.isRejecting,
                let until = records.visibleRecord(Self.recordKey(provider.name), at: now.wall)?.expiry
            else { return nil }
            return Problem(
                .providerOutage, severity: .warning, subject: provider.name,
                summary: "\(provider.name) rejects many addresses as unknown that recently accepted mail",
                remoteReply: provider.lastReply,
                effect: "mail to these addresses is deferred, and they are not suppressed",
                automaticAction:
                    "retries them, and bounces those that are still rejected after \(until.rfc3339.prefix(16))Z",
                remedy: [
                    "check the provider's status page",
                    .step("once it has recovered", run: "baton queue retry --state deferred"),
                ])
        }
    }
}
