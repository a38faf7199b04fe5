package import Primitives

/// Everything that a node knows about the condition of its upstreams (`ops/docs/reference/failover.md`).
///
/// Observations enter through `record`, `blame` and `updateCongestion`. The router, `status` and `upstreams explain`
/// all read the result from `availability`. Other modules may read the trackers, to describe a problem, but cannot
/// change them.
///
/// The trackers stay separate, because their policies differ in scope and time scale. Each is an array by upstream number: reading
/// a field of one large element would copy the element.
package struct UpstreamMonitor: Sendable {
    package internal(set) var health: [UpstreamHealth] = []
    package internal(set) var results: [RecentResults] = []
    package internal(set) var outliers: [OutlierDetector] = []
    package internal(set) var congestion: [CongestionWatch] = []
    package internal(set) var confirmationWatches: [ConfirmationWatch] = []
    package internal(set) var reroutedMail: [ReroutedMailCounts] = []
    package internal(set) var rejectedSenders: [RejectedSenders] = []
    package internal(set) var sourceAddressMonitors: [SourceAddressMonitor] = []
    /// By upstream and provider number, up to the highest provider in use.
    var rejections: [[RejectionWatch]] = []
    var filterWatches: [FilterWatch] = []
    /// All upstreams share a provider's allowance, so that having more of them does not spread more spam.
    var faultChecks: [ProviderID: FaultCheckAllowance] = [:]
    package internal(set) var reputation: Reputation
    /// Has only the upstreams that are restricted.
    package internal(set) var placementRestrictions: [UpstreamID: [PlacementRestriction]] = [:]
    package internal(set) var refusedSenders = RecentRefusals()
    /// The recipients whose failure was recently reported, by upstream.
    var recipientsReportedFailed = RecentRefusals()
    /// The upstreams that deliver to MX hosts.
    package private(set) var directUpstreams: Router.UpstreamMask = 0
    package private(set) var authoritativeUpstreams: Router.UpstreamMask = 0
    /// See `Upstream.mayBeFilter`.
    package private(set) var possibleFilters: Router.UpstreamMask = 0
    /// The upstreams that refuse sessions, and are probed rarely until mail needs them.
    private(set) var upstreamsAwaitingDemand: Router.UpstreamMask = 0
    /// The upstreams that report on mail after accepting it.
    private(set) var upstreamsWithFeedback: Router.UpstreamMask = 0
    /// See `Upstream.mailsWholeHeader`.
    package private(set) var upstreamsMailingWholeHeader: Router.UpstreamMask = 0
    /// The upstreams that some new mail avoids because their reports are overdue.
    package internal(set) var upstreamsWithOverdueReports: Router.UpstreamMask = 0
    private(set) var targetDelay: Duration
    private let layout = InPlaceAccessMarker()

    init(upstreams: [Upstream], settings: RoutingSettings, me: String) {
        reputation = Reputation(upstreams: [], settings: settings.reputation, me: me)
        targetDelay = settings.targetDelay
        reconfigure(upstreams, removed: 0)
    }

    // MARK: Settings and commands

    /// - Parameter upstreams: All upstreams by number, including those in `removed`.
    mutating func reconfigure(_ upstreams: [Upstream], removed: Router.UpstreamMask) {
        for upstream in upstreams.dropFirst(health.count) {
            health.append(UpstreamHealth(maximumConnections: upstream.maximumConnections, me: reputation.me))
            results.append(RecentResults())
            outliers.append(OutlierDetector())
            congestion.append(CongestionWatch())
            confirmationWatches.append(ConfirmationWatch())
            reroutedMail.append(ReroutedMailCounts())
            rejectedSenders.append(RejectedSenders())
            sourceAddressMonitors.append(SourceAddressMonitor())
            rejections.append([])
            filterWatches.append(FilterWatch())
            reputation.add(upstreams: [upstream.name])
        }
        for index in upstreams.upstreamIDs {
            health[index].isRemoved = removed.has(upstream: index)
            health[index].change(maximumConnections: upstreams[index].maximumConnections)
        }
        directUpstreams = Router.UpstreamMask(upstreams.upstreamIDs) { upstreams[$0].kind == .mx }
        authoritativeUpstreams = Router.UpstreamMask(upstreams.upstreamIDs) { upstreams[$0].isAuthoritative == true }
        possibleFilters = Router.UpstreamMask(upstreams.upstreamIDs) { upstreams[$0].mayBeFilter }
        upstreamsMailingWholeHeader = Router.UpstreamMask(upstreams.upstreamIDs) { upstreams[$0].mailsWholeHeader }
        upstreamsWithFeedback = Router.UpstreamMask(upstreams.upstreamIDs) { upstreams[$0].reportsDeliveryStatus }
    }

    mutating func change(settings: RoutingSettings) {
        targetDelay = settings.targetDelay
        reputation.change(settings: settings.reputation)
    }

    /// Forgets what the upstream's old settings may have caused.
    package mutating func settingsChanged(of upstream: UpstreamID, at now: Instant) {
        congestion[upstream].backlog = BacklogWatch()
        forgetFailures(of: upstream)
        probeNow(upstream, at: now)
    }

    /// `baton upstreams reset`. A nil provider means all of them.
    package mutating func reset(_ upstream: UpstreamID, provider: ProviderID?, at now: Instant) {
        reputation.reset(upstream: upstream, provider: provider, at: now)
        // A reset for one provider clears the upstream's failures too, unless it had a bounce storm or refuses all mail.
        let isGeneral = results[upstream].lastBounceStormDeferralAt != nil || health[upstream].isRefusing
        if provider == nil || !isGeneral { forgetFailures(of: upstream) }
        guard provider == nil else { return }
        health[upstream].restoreConnections()
        congestion[upstream].endAvoidance()
    }

    package mutating func setEnabled(_ isEnabled: Bool, _ upstream: UpstreamID) {
        health[upstream].isDisabled = !isEnabled
    }

    /// Spares an upstream that is down the probes that no mail needs, because it has refused a login, or throttles or blocks this client.
    package mutating func awaitDemand(for upstream: UpstreamID, retryInterval: Duration?, at now: Instant) {
        health[upstream].awaitDemand(retryInterval: retryInterval, at: now)
        upstreamsAwaitingDemand |= .only(upstream)
    }

    /// Records that mail would have used these upstreams if they were up.
    package mutating func recordDemand(for upstreams: Router.UpstreamMask, at now: Instant) {
        for upstream in health.upstreamIDs where (upstreams & upstreamsAwaitingDemand).has(upstream: upstream) {
            health[upstream].recordDemand(at: now)
        }
        upstreamsAwaitingDemand &= ~upstreams
    }

    /// Allows a probe or a new connection at once.
    package mutating func probeNow(_ upstream: UpstreamID, at now: Instant) { health[upstream].probeNow(at: now) }

    private mutating func forgetFailures(of upstream: UpstreamID) {
        results[upstream].forgetFailures()
        outliers[upstream].reset()
        faultChecks = [:]
        rejectedSenders[upstream] = RejectedSenders()
        sourceAddressMonitors[upstream].reset()
        reroutedMail[upstream].recentTargets = nil
        health[upstream].isRefusing = false
    }
}
