package import Primitives

/// Decides in which order, and when, the replicas try to claim a journal without an owner (`protocol.md`, 'Who
/// claims').
///
/// The order is only an optimisation: competing claimants delay a takeover, but are safe. Each node therefore computes
/// it on its own, from the nodes that its gossip shows as alive.
package enum ClaimOrder {
    /// Ranks the candidates by rendezvous hash. A dead owner's journals thus spread evenly, and all nodes agree on the
    /// order without communicating.
    package static func order(_ candidates: some Sequence<ReplicaID>, for journal: JournalID) -> [ReplicaID] {
        let weighted = candidates.map { (weight: rendezvousHash(of: $0, for: journal), replica: $0) }
        return weighted.sorted { $0.weight == $1.weight ? $0.replica < $1.replica : $0.weight > $1.weight }
            .map(\.replica)
    }

    static func rendezvousHash(of candidate: ReplicaID, for journal: JournalID) -> UInt64 {
        var checksum = CRC32C()
        checksum.update(candidate.node.utf8)
        // SplitMix64's finalizer: a checksum's bits alone are too regular to rank by.
        var z = journal.ulid.low ^ journal.ulid.high &* 0x9e37_79b9_7f4a_7c15 ^ UInt64(checksum.value) << 17
        z = (z ^ (z >> 30)) &* 0xbf58_476d_1ce4_e5b9
        z = (z ^ (z >> 27)) &* 0x94d0_49bb_1331_11eb
        return z ^ (z >> 31)
    }

    /// How long this candidate waits after the promise has ended: 150 ms for each candidate that ranks before it.
    package static func delay(
        of me: ReplicaID, among candidates: some Sequence<ReplicaID>, for journal: JournalID
    ) -> Duration {
        let rank = order(candidates, for: journal).firstIndex(of: me) ?? 0
        return ClusterSettings.claimDelayPerRank * rank
    }
}

/// How long to wait before the next claim of one journal.
package struct ClaimBackoff: Hashable, Sendable {
    private var failures = 0

    var hasFailed: Bool { failures > 0 }

    package mutating func reset() { failures = 0 }

    /// The delay after a probe was refused only because of a promise that expires in `expiresIn`: 25, 50, 100 ms …, but
    /// not much beyond that expiry.
    package mutating func nextDelayForPromiseEnding(in expiresIn: Duration) -> Duration {
        defer { failures += 1 }
        let step = ClusterSettings.initialClaimRetryDelay * (1 << min(failures, 6))
        return min(step, max(expiresIn, ClusterSettings.initialClaimRetryDelay))
    }

    /// The delay after any other failure: exponential backoff with jitter. `chance` is a random fraction from 0 to 1.
    package mutating func nextDelayAfterFailure(chance: Double) -> Duration {
        defer { failures += 1 }
        let step = min(
            ClusterSettings.initialClaimRetryDelay * (1 << min(failures + 1, 8)), ClusterSettings.maximumBackOff)
        return step / 2 + .nanoseconds(Int64(Double(step.nanoseconds) * chance))
    }
}
