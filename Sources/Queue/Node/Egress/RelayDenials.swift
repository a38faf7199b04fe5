internal import Primitives
internal import SMTP

/// An upstream's refusals to relay for this node, while it accepts the node's other mail (`protocol.md`, 'Egress failover').
///
/// A tenant's host does that for a node that its connector omits: it still takes mail for its own domains.
struct RelayDenials: Sendable {
    /// Long enough for a handover. A later try that is denied begins it again.
    private static let faultLifetime = Duration.minutes(1)
    private static let findingLifetime = Duration.hours(1)
    private static let maximumRemembered = 64

    private var last: (reply: Reply, at: Instant)?
    private var recent: [(expected: EgressReport.Rescue, domain: UInt64)] = []
    /// The domains that the upstream has accepted meanwhile, and that are presumably its own.
    private var acceptedDomains: Set<UInt64> = []
    /// The peer that has delivered mail which this node was denied.
    private var rescuer: String?

    mutating func record(
        _ reply: Reply, to recipient: Address, in journal: JournalID, by upstream: String, at now: Instant
    ) {
        if last.map({ now - $0.at >= Self.findingLifetime }) == true { self = RelayDenials() }
        last = (reply, now)
        let denial = (
            EgressReport.Rescue(journal: journal, upstream: upstream, refusal: reply.description), recipient.domainHash
        )
        if !recent.contains(where: { $0 == denial }) { recent = recent.suffix(Self.maximumRemembered - 1) + [denial] }
    }

    /// Mail for a domain that was denied shows that the upstream relays for this node again.
    mutating func recordDelivery(to recipient: Address) {
        if recent.contains(where: { $0.domain == recipient.domainHash }) {
            self = RelayDenials()
        } else if last != nil, acceptedDomains.count < Self.maximumRemembered {
            acceptedDomains.insert(recipient.domainHash)
        }
    }

    /// So does a test, unless its recipient is internal.
    mutating func recordAcceptedCanary(to seed: Address) {
        if !acceptedDomains.contains(seed.domainHash) { self = RelayDenials() }
    }

    func hasDenial(since time: Instant) -> Bool { last.map { $0.at >= time } ?? false }

    mutating func record(_ rescue: EgressReport.Rescue, by peer: String) {
        if recent.contains(where: { $0.expected == rescue }) { rescuer = peer }
    }

    func isFaulty(at now: Instant) -> Bool { last.map { now - $0.at < Self.faultLifetime } ?? false }

    /// Nil unless a peer has shown that the denials concern this node, and not the mail.
    func finding(at now: Instant) -> (reply: Reply, rescuer: String)? {
        guard let last, let rescuer, now - last.at < Self.findingLifetime else { return nil }
        return (last.reply, rescuer)
    }
}

/// Watches the mail that this node retries after a handover, to tell the former owner that the upstream accepts it from here.
struct RescueWatch: Sendable {
    private struct Sample {
        let message: MessageID
        let recipient: Int
        let rescue: EgressReport.Rescue
    }

    private static let maximumCount = 32
    /// Gossip keeps only the latest report, which a busy peer may miss.
    private static let lifetime = Duration.minutes(1)

    private var samples: [(sample: Sample, at: Instant)] = []
    private var rescues: [(rescue: EgressReport.Rescue, at: Instant)] = []

    var isWatching: Bool { !samples.isEmpty }
    var recent: [EgressReport.Rescue] { rescues.map(\.rescue) }

    /// Keeps one recipient for each journal and kind of refusal.
    mutating func watch(_ recipient: Int, of message: MessageID, as rescue: EgressReport.Rescue, at now: Instant) {
        guard samples.count < Self.maximumCount, !samples.contains(where: { $0.sample.rescue == rescue }) else {
            return
        }
        samples.append((Sample(message: message, recipient: recipient, rescue: rescue), now))
    }

    mutating func recordDelivery(of message: MessageID, to recipient: Int, by upstream: String, at now: Instant) {
        guard
            let index = samples.firstIndex(where: { $0.sample.message == message && $0.sample.recipient == recipient })
        else { return }
        let rescue = samples.remove(at: index).sample.rescue
        if rescue.upstream == upstream { rescues = rescues.suffix(Self.maximumCount - 1) + [(rescue, now)] }
    }

    mutating func expire(at now: Instant) {
        samples.removeAll { now - $0.at >= Self.lifetime }
        rescues.removeAll { now - $0.at >= Self.lifetime }
    }
}
