internal import Primitives
internal import Routing

/// One upstream's settings and connections, and what its transactions have shown. Its jobs wait in a `Lane`.
struct UpstreamState: ~Copyable, Sendable {
    /// A connection that is not ready after this time no longer keeps the next from being opened.
    private static let hangingConnectionAge = Duration.seconds(30)

    private(set) var upstream: Upstream
    let isDirect: Bool
    var pool = ConnectionPool()
    var lastOpenedAt = Instant(nanoseconds: 0)
    var lastReadyAt = Instant(nanoseconds: 0)
    /// With direct delivery, tells a dead network from dead domains.
    var outageDetector = NetworkOutageDetector()
    var failingAddresses = FailingAddresses()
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

    /// Whether to open a connection for waiting jobs. Connections that log in double as they become ready, so that a backlog does not
    /// send a wrong password many times at once.
    ///
    /// - Parameter reserved: The connections that are being opened for particular jobs, each in place of one that worked.
    func needsConnection(forJobs count: Int, besides reserved: Int, at now: Instant) -> Bool {
        guard count > 0 else { return false }
        let opening = pool.connectingCount - reserved
        // Connections that a later one has overtaken may never become ready.
        if now >= lastOpenedAt + Self.hangingConnectionAge { return opening < count || lastReadyAt >= lastOpenedAt }
        return opening < count && (opening < max(2, pool.openCount - pool.connectingCount) || upstream.login == nil)
    }

    /// When a probe connection may be opened; nil if there is no room for it or, with direct delivery, no domain to connect to.
    func probeTime(notBefore due: Instant) -> Instant? {
        guard pool.openCount < upstream.maximumConnections, !isDirect || outageDetector.hasProbeDomains else {
            return nil
        }
        return pool.connectingCount == 0 ? due : isDirect ? nil : max(due, lastOpenedAt + Self.hangingConnectionAge)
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
