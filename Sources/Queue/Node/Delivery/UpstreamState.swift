internal import Primitives
internal import Routing

/// One upstream's settings and connections, and what its transactions have shown. Its jobs wait in a `Lane`.
struct UpstreamState: ~Copyable, Sendable {
    private(set) var upstream: Upstream
    let isDirect: Bool
    var pool = ConnectionPool()
    /// With direct delivery, tells a dead network from dead domains.
    var outageDetector = NetworkOutageDetector()
    var throttledMailboxes = ThrottledMailboxes.none
    /// Whether the upstream was last marked down because it allowed no further connection.
    private(set) var isDownForConcurrency = false
    /// Whether reports must be sent with a non-null MAIL FROM, because the upstream is configured or known to refuse the null
    /// reverse-path.
    private(set) var replacesNullSender: Bool
    /// When mail was last postponed because a daily limit at this upstream was reached, and that mail's mailbox provider.
    private(set) var lastQuotaExhaustion: (provider: ProviderID, at: Instant)?
    /// Delivery statistics: recent counts and totals.
    private(set) var recent = RecentCounts()
    private(set) var totals = ResultTotals()
    private let layout = InPlaceAccessMarker()

    init(_ upstream: Upstream) {
        self.upstream = upstream
        isDirect = upstream.kind == .mx
        replacesNullSender = !upstream.nullSender
    }

    /// Applies new settings, and forgets what was learned under the old ones. The upstream's name and type do not change.
    mutating func reconfigure(_ new: Upstream) {
        upstream = new
        replacesNullSender = !new.nullSender
    }

    /// Whether an idle connection could take any message at once.
    var hasIdleRelayConnection: Bool { !isDirect && !pool.idle.isEmpty }

    /// Connections that log in double as they become ready, so that a backlog does not send a wrong password many times at once.
    var mayBeginLogin: Bool {
        pool.connectingCount < max(2, pool.openCount - pool.connectingCount) || upstream.login == nil
    }

    /// Whether a probe connection may be opened and, with direct delivery, has a domain to connect to.
    var mayProbe: Bool {
        pool.connectingCount == 0 && pool.openCount < upstream.maximumConnections
            && (!isDirect || outageDetector.hasProbeDomains)
    }

    /// Nil if the upstream has no such source address.
    func sourceIndex(of address: String?) -> Int? { address.flatMap { upstream.sourceAddresses.firstIndex(of: $0) } }

    /// The source address at this index; nil without an index, or if a reload has shortened `sourceAddresses`.
    func sourceAddress(at index: Int?) -> String? { index.flatMap { upstream.sourceAddresses.dropFirst($0).first } }

    mutating func markDown(forConcurrency: Bool) { isDownForConcurrency = forConcurrency }
    mutating func recordLackOfQuota(for provider: ProviderID, at now: Instant) { lastQuotaExhaustion = (provider, now) }
    mutating func countLateFailure(at now: Instant) { recent.add(.failedAfterAcceptance, at: now) }

    mutating func countResult(_ status: LogEvent.Result.Status, as kind: RecentCounts.Kind, at now: Instant) {
        recent.add(kind, at: now)
        totals.add(status)
    }

    /// Switches the sender of reports after a rejection, and returns whether to repeat the transaction. If the substitute is
    /// rejected too, the null reverse-path was not the cause.
    mutating func switchReportSender() -> Bool {
        replacesNullSender.toggle()
        return replacesNullSender
    }
}
