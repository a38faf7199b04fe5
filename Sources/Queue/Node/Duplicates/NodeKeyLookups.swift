internal import Cluster
internal import Journal
package import Primitives

extension Node {
    /// The other home nodes of an idempotency key of the sending API. Nil in a small cluster, where all nodes know every key.
    package func homes(ofKeyWithHash hash: UInt64) -> [ReplicaID]? {
        duplicates.idempotencyKeyLookups.otherHomes(ofKeyWithHash: hash)
    }

    // MARK: Lookups

    /// Stops waiting for a home node that does not know the key, or can no longer answer.
    mutating func keyNotFound(_ key: MessageFingerprint, at home: ReplicaID) {
        if duplicates.idempotencyKeyLookups.stopWaiting(for: home, about: key) { endKeyLookup(key) }
    }

    mutating func endKeyLookup(_ key: MessageFingerprint) {
        for (ticket, submission) in duplicates.idempotencyKeyLookups.end(key)
        where !interceptResubmission(ticket, submission) {
            acceptAfterWaiting(ticket, submission)
        }
    }

    mutating func expireKeyLookups() {
        while let key = duplicates.idempotencyKeyLookups.firstExpired(at: now.instant) { endKeyLookup(key) }
    }

    // MARK: Membership

    mutating func reviewKeyDirectory() {
        let lost = duplicates.updateKeyDirectory(journals, &cluster, peers, configuration, &turn)
        guard !lost.isEmpty else { return }
        for key in duplicates.idempotencyKeyLookups.pendingKeys {
            for home in lost { keyNotFound(key, at: home) }
        }
    }
}
