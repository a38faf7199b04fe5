internal import Primitives
internal import Routing

extension UpstreamStatus.Degradation {
    /// Congestion is reported for this long after mail last moved because of it.
    private static let congestionReportPeriod = Duration.seconds(30)

    /// The upstream's current trouble; nil if it has none that is worth reporting.
    init?(of lane: UpstreamID, _ router: Router, isConnected: Bool, at now: Now) {
        let results = router.monitor.results[lane]
        let ejections = router.monitor.outliers[lane].activeEjections(at: now.instant)
        let stall = isConnected ? router.monitor.congestion[lane].stalledFor : nil
        let move = router.monitor.reroutedMail[lane].recentTargets
        let isFailing = results.isFailing(at: now.instant) || !ejections.isEmpty
        let isCongested =
            now.instant - router.monitor.congestion[lane].congestedUntil < Self.congestionReportPeriod
            && move.map { now.instant - $0.at < Self.congestionReportPeriod } == true
        guard isFailing || isCongested || stall ?? .zero >= router.settings.targetDelay else { return nil }
        let times = router.monitor.congestion[lane].responseTimes
        let recentMove = move.flatMap {
            isCongested || !ejections.isEmpty || now.instant - $0.at < .minutes(5) ? $0 : nil
        }
        let isSlow = router.monitor.isSlow(lane, among: router.primaryTierSiblings(of: lane))
        let delay = stall ?? (isSlow ? times.recentAverage : nil)
        self.init(
            failureShare: isFailing ? results.failureRate.share : 0,
            reply: isFailing ? results.lastFailure?.reply : nil,
            delaySeconds: delay?.inSeconds,
            usualSeconds: times.baseline?.inSeconds,
            ejectedFor: ejections.map(\.label),
            ejectedSeconds: ejections.map { max(.zero, $0.until - now.instant).inSeconds }.max(),
            movedTo: router.upstreams.upstreamIDs.filter {
                recentMove?.upstreams.has(upstream: $0) == true && router.monitor.results[$0].unrepairedFailure == nil
            }
            .map { router.upstreams[$0].name })
    }
}
