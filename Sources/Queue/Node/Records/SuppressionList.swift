internal import Cluster
internal import Primitives
internal import SMTP

/// Decides which bounces suppress an address, and counts the entries in the cluster records.
struct SuppressionList: Sendable {
    /// The most addresses in `bouncedOnce`. At this limit the set is cleared.
    private static let bouncedOnceLimit = 10_000

    /// The keys of addresses that have had one hard bounce without a conclusive status code.
    private var bouncedOnce: Set<String> = []
    /// The number of suppressions in force, when they were counted, and `ClusterRecords.changeCount(ofKind:)` at that time.
    private(set) var count = 0
    private var countedAt: Instant
    private var recordChangeCount: UInt64 = 0
    var index = SuppressionIndex()

    init(countedAt: Instant) { self.countedAt = countedAt }

    /// Returns true if this hard bounce justifies a suppression.
    ///
    /// One bounce suffices if its code says that the mailbox does not exist (RFC 3463: X.1.1, X.1.3, X.1.6, X.1.10, X.2.1).
    /// Otherwise this node must see a second bounce, because a reply's text alone can mislead.
    mutating func recordBounce(of address: Address, _ reply: Reply) -> Bool {
        let key = Suppression.key(address.description)
        if reply.saysNoMailbox || bouncedOnce.remove(key) != nil { return true }
        if bouncedOnce.count >= Self.bouncedOnceLimit { bouncedOnce.removeAll() }
        bouncedOnce.insert(key)
        return false
    }

    mutating func forgetBounces(ofKeys keys: [String]) { bouncedOnce.subtract(keys) }

    /// Recounts the suppressions for `status`: within a second of a change, and otherwise once a minute for expiries.
    mutating func recount(_ records: ClusterRecords, _ now: Now) {
        let changes = records.changeCount(ofKind: Suppression.kind)
        let age = now.instant - countedAt
        let isDue = changes == self.recordChangeCount ? age >= .minutes(1) : age >= .seconds(1) || changes < 1000
        guard isDue else { return }
        count = records.count(ofKind: Suppression.kind, at: now.wall)
        countedAt = now.instant
        self.recordChangeCount = changes
    }
}

extension SuppressionLookupResult {
    func entry(named name: String, orIn cluster: ClusterRecords, at now: Now) -> Suppression? {
        let entries = Suppression.keys(name).compactMap { entry(key: $0, orIn: cluster, at: now) }
        return entries.first { !$0.isAutomatic } ?? entries.first
    }

    /// While the list is migrating from the cluster records to the store, an entry can be in both. The newer one wins.
    func entry(key: String, orIn cluster: ClusterRecords, at now: Now) -> Suppression? {
        var record = cluster.record(key)
        if let found = records[key], record.map({ $0.version.wall <= found.version.wall }) ?? true {
            record = found
        }
        return record.flatMap { $0.isVisible(at: now.wall) ? Suppression($0) : nil }
    }
}

extension Reply {
    fileprivate var saysNoMailbox: Bool {
        guard let enhanced, enhanced.class == 5 else { return false }
        switch (enhanced.subject, enhanced.detail) {
        case (1, 1), (1, 3), (1, 6), (1, 10), (2, 1): return true
        default: return false
        }
    }
}
