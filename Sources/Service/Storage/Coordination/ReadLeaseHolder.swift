internal import Primitives

/// A peer as the holder of this node's grants.
struct ReadLeaseHolder: Sendable {
    /// Until then, the peer may accept requests because of a grant from this node.
    private(set) var promisedUntil: Instant
    /// This node's latest revision that the peer has, and its latest change that the peer has settled.
    private(set) var fetched: UInt64 = 0
    private(set) var settled: UInt64 = 0
    /// What the peer must fetch in time to get another grant.
    private var target: (revision: UInt64, deadline: Instant)?

    init(promisedUntil: Instant) { self.promisedUntil = promisedUntil }

    mutating func receive(_ reply: ReadLeaseMessage.Reply) {
        (fetched, settled) = (max(fetched, reply.fetched), max(settled, reply.settled))
    }

    /// Forgets what an earlier session of the peer has said, because its disk may be gone.
    mutating func beginSession() { (fetched, settled, target) = (0, 0, nil) }

    /// Whether the peer has this revision, or cannot use a grant without it.
    func isClear(of revision: UInt64, at now: Instant) -> Bool { fetched >= revision || now >= promisedUntil }

    /// A peer that cannot keep up gets no grant, or every change would wait for it.
    mutating func grant(at revision: UInt64, _ now: Instant) -> Bool {
        guard fetched >= target?.revision ?? 0 else { return false }
        let isInTime = fetched >= revision || target.map { now < $0.deadline } ?? true
        target = (revision, now + ReadLease.duration)
        if isInTime { promisedUntil = now + ReadLease.duration }
        return isInTime
    }
}
