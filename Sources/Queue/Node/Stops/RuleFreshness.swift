package import Primitives

/// Delays tries while the node may lack a confirmed rule, as just after a restart or a pause (`store.md`, 'Read leases').
///
/// The delay is bounded, because a node whose disk is full cannot renew its lease, and must still deliver to make room. It gets
/// the rules with its peers' heartbeats meanwhile.
struct RuleFreshness: Sendable {
    /// How often a delayed try is repeated.
    static let retryInterval = Duration.milliseconds(50)

    private var currentUntil = Instant.distantFuture
    /// When a try was first delayed since the lease has lapsed.
    private var delayedSince: Instant?

    mutating func renew(until end: Instant) {
        if end > currentUntil { delayedSince = nil }
        currentUntil = end
    }

    /// A node that gains a journal may have been away, so an earlier delay proves nothing.
    mutating func recordGainedJournal() { delayedSince = nil }

    mutating func delaysTry(at now: Instant, forAtMost limit: Duration) -> Bool {
        guard now >= currentUntil else { return false }
        let since = delayedSince ?? now
        delayedSince = since
        return now - since < limit
    }
}

extension Node {
    /// Says until when the node is known to have every confirmed rule.
    package mutating func trustRules(until end: Instant) { waits.ruleFreshness.renew(until: end) }

    mutating func mustAwaitRules() -> Bool {
        waits.ruleFreshness.delaysTry(at: now.instant, forAtMost: configuration.lease)
    }
}
