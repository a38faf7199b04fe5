internal import Cluster
internal import Primitives
internal import SMTP

/// Decides which bounces suppress an address.
struct SuppressionList: Sendable {
    /// The most addresses in `bouncedOnce`. At this limit the set is cleared.
    private static let bouncedOnceLimit = 10_000

    /// The keys of addresses that have had one hard bounce without a conclusive status code.
    private var bouncedOnce: Set<String> = []
    var index = SuppressionIndex()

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
}

extension SuppressionLookupResult {
    /// The entry in force for an address or a domain. An operator's entry takes precedence over an automatic one.
    func entry(named name: String, at now: Now) -> Suppression? {
        let entries = Suppression.keys(name).compactMap { records[$0] }.filter { $0.isVisible(at: now.wall) }
            .compactMap { Suppression($0) }
        return entries.first { !$0.isAutomatic } ?? entries.first
    }

    /// The entry of this address or of its whole domain.
    func suppression(of address: Address, at now: Now) -> Suppression? {
        guard !isEmpty else { return nil }
        let own = entry(named: address.description, at: now)
        if own?.isAutomatic == false { return own }
        return entry(named: "@" + address.domainKey, at: now) ?? own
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
