internal import Journal
internal import Primitives

/// The home nodes of idempotency keys, and the submissions that wait for their answers.
struct KeyLookups: Sendable {
    private struct Lookup: Sendable {
        var submissions: [(ticket: Ticket, submission: Submission)]
        var awaitedHomes: [ReplicaID]
        let deadline: Instant
    }

    private let me: ReplicaID
    /// Whether this node looks keys up at their home nodes instead of being sent every key. It stays enabled until the
    /// process ends, because the node lacks the keys that it was not sent.
    private(set) var isEnabled = false
    /// Maps keys to home nodes. Its members are the reachable nodes that have enabled lookups.
    private var directory = IdempotencyKeyDirectory()
    /// The reachable nodes that have not enabled lookups.
    private(set) var peersWithoutLookups: [ReplicaID] = []
    private var pending: [MessageFingerprint: Lookup] = [:]
    /// The lookups' deadlines, oldest first. The first entry always belongs to a pending lookup.
    private var deadlines = Deque<(key: MessageFingerprint, at: Instant)>()

    /// How long to wait for the home nodes. The message is then accepted as new: a duplicate is better than a refusal.
    private static let timeout = Duration.milliseconds(500)

    init(me: ReplicaID) { self.me = me }

    mutating func enable() { isEnabled = true }

    func otherHomes(of key: MessageFingerprint) -> [ReplicaID] {
        directory.homes(of: key).filter { $0 != me }
    }

    func otherHomes(ofKeyWithHash hash: UInt64) -> [ReplicaID]? {
        isEnabled ? directory.homes(ofHash: hash).filter { $0 != me } : nil
    }

    // MARK: Lookups

    var nextDeadline: Instant? { deadlines.first?.at }
    /// The keys that may have a lookup, oldest first.
    var pendingKeys: [MessageFingerprint] { (0..<deadlines.count).map { deadlines[$0].key } }

    func firstExpired(at now: Instant) -> MessageFingerprint? {
        deadlines.first.flatMap { $0.at <= now ? $0.key : nil }
    }

    /// Makes a submission wait, and returns the nodes that have yet to be asked. Nil if there is no node to wait for.
    mutating func begin(_ key: MessageFingerprint, _ ticket: Ticket, _ submission: Submission, at now: Instant)
        -> [ReplicaID]?
    {
        assert(isEnabled)
        if pending[key]?.submissions.append((ticket, submission)) != nil { return [] }
        let homes = otherHomes(of: key)
        guard !homes.isEmpty else { return nil }
        let deadline = now + Self.timeout
        pending[key] = Lookup(submissions: [(ticket, submission)], awaitedHomes: homes, deadline: deadline)
        deadlines.append((key, deadline))
        return homes
    }

    /// Returns true if no other home is awaited.
    mutating func stopWaiting(for home: ReplicaID, about key: MessageFingerprint) -> Bool {
        pending[key]?.awaitedHomes.removeAll { $0 == home }
        return pending[key]?.awaitedHomes.isEmpty == true
    }

    /// Returns the submissions that have waited.
    mutating func end(_ key: MessageFingerprint) -> [(ticket: Ticket, submission: Submission)] {
        guard let lookup = pending.removeValue(forKey: key) else { return [] }
        while let first = deadlines.first, pending[first.key]?.deadline != first.at {
            _ = deadlines.popFirst()
        }
        return lookup.submissions
    }

    // MARK: Membership

    /// Returns the former directory if the members have changed.
    mutating func update(members: [ReplicaID], subscribers: [ReplicaID]) -> IdempotencyKeyDirectory? {
        self.peersWithoutLookups = subscribers
        return members == directory.members
            ? nil : exchange(&directory, with: IdempotencyKeyDirectory(members: members))
    }

    /// The nodes to which this node must copy a key after a membership change.
    func newHomes(of key: MessageFingerprint, since old: IdempotencyKeyDirectory) -> [ReplicaID] {
        let before = old.homes(of: key)
        let after = directory.homes(of: key)
        guard before.contains(me) || after.contains(me) else { return [] }
        return after.filter { $0 != me && !before.contains($0) }
    }
}
