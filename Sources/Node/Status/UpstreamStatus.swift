internal import Primitives
package import Routing

/// An upstream, by the keys that `status` has in JSON: as one node sees it, or as several do together.
package struct UpstreamStatus: Codable, Hashable, Sendable {
    /// Open: a newer version may know more of them.
    package struct State: RawRepresentable, Codable, Hashable, Sendable, CustomStringConvertible {
        package static let up = State(rawValue: "up")
        /// Up, and down at the nodes of `downAt`, or refusing some nodes; or blocked by some provider, or returning there.
        package static let partial = State(rawValue: "partial")
        package static let down = State(rawValue: "down")
        package static let disabled = State(rawValue: "disabled")
        package static let ramping = State(rawValue: "ramping")
        package static let refusing = State(rawValue: "refusing")

        package var rawValue: String
        package var description: String { rawValue }

        package init(rawValue: String) { self.rawValue = rawValue }
    }

    /// The mailbox provider that trusts it least.
    package struct Lowest: Codable, Hashable, Sendable {
        package var provider: String
        package var trust: Int
    }

    package var name: String
    package var state: State
    /// Of the results of the last 5 minutes, 0 to 1; nil without any.
    package var share: Double?
    package var wantedShare: Double
    package var sentPerSecond = 0.0
    package var connections: Int
    /// Of the whole cluster.
    package var maximumConnections: Int
    package var transientShare = 0.0
    package var permanentShare = 0.0
    /// Of a transaction.
    package var medianSeconds: Double?
    package var ready = 0
    package var failure: String?
    package var downSeconds: Double?
    package var nextProbeSeconds: Double?
    package var sent: UInt64 = 0
    package var deferred: UInt64 = 0
    package var failed: UInt64 = 0
    package var downAt: [String] = []
    /// Moving averages.
    package var connectSeconds: Double?
    package var greetingSeconds: Double?
    /// Of the latest connections, 0 to 1.
    package var failedConnections = 0.0
    /// In RFC 3339.
    package var certificateExpiry: String?
    /// How the last connection was encrypted: `TLSv1.3, TLS_AES_256_GCM_SHA384, verified`; nil for one in the clear.
    package var tls: String?
    /// 0 to 100, by what the whole cluster has seen.
    package var trust = 100
    /// Nothing confirms what becomes of its mail after its 250.
    package var blind = true
    package var lowestAt: Lowest?
    /// Of the whole cluster.
    package var limits: [LimitUse] = []
    /// In the currency of the prices, of the whole cluster; nil without a price.
    package var spentToday: Double?
    package var spentThisMonth: Double?
}

extension Node {
    func upstreamStatus(_ lane: Int, at now: Now) -> UpstreamStatus {
        let health = router.health[lane]
        let counts = outbound.lanes[lane].recent
        let sent = counts.total(.sent, at: now.instant)
        let deferred = counts.total(.deferred, at: now.instant)
        let failed = counts.total(.bounced, at: now.instant)
        let all = sent + deferred + failed
        let everyLane = outbound.lanes.indices.reduce(0) {
            $0 + outbound.lanes[$1].recent.total(.sent, at: now.instant)
        }
        var status = UpstreamStatus(
            name: outbound.lanes[lane].upstream.name, state: state(ofUpstream: lane, at: now),
            wantedShare: router.wantedShare(lane), connections: outbound.lanes[lane].open,
            maximumConnections: outbound.lanes[lane].upstream.maximumConnections)
        status.share = everyLane > 0 ? Double(sent) / Double(everyLane) : nil
        status.sentPerSecond = counts.perSecond(.sent, at: now.instant)
        status.transientShare = all > 0 ? Double(deferred) / Double(all) : 0
        status.permanentShare = all > 0 ? Double(failed) / Double(all) : 0
        status.medianSeconds = outbound.lanes[lane].times.median?.inSeconds
        status.ready = outbound.lanes[lane].readyCount
        status.sent = outbound.lanes[lane].totals.sent
        status.deferred = outbound.lanes[lane].totals.deferred
        status.failed = outbound.lanes[lane].totals.bounced
        status.failure = health.lastFailure
        if status.state == .down { status.downAt = [configuration.replica.node] }
        if case .down(let since, let probe) = health.condition {
            status.downSeconds = (now.instant - since).inSeconds
            status.nextProbeSeconds = max(.zero, probe - now.instant).inSeconds
        }
        status.connectSeconds = health.averages.connect?.inSeconds
        status.greetingSeconds = health.averages.greeting?.inSeconds
        status.failedConnections = health.averages.failureRate(at: now.instant)
        status.certificateExpiry = health.certificateExpiry?.rfc3339
        status.tls = health.tls.isEmpty ? nil : health.tls
        status.trust = router.reputation.trust(upstream: lane, at: now.instant)
        status.blind =
            !outbound.lanes[lane].upstream.isConfirmed
            && !router.reputation.hasFeedback(upstream: lane, at: now.instant)
        if let lowest = router.reputation.lowest(upstream: lane, at: now.instant), lowest.trust < 100 {
            status.lowestAt = .init(provider: router.providers.name(lowest.provider), trust: lowest.trust)
        }
        status.limits = router.limits.used(upstream: lane, at: now.instant)
        if outbound.lanes[lane].upstream.price != nil {
            let spent = router.cost.spent(upstream: lane)
            status.spentToday = spent.day
            status.spentThisMonth = spent.month
        }
        return status
    }

    private func state(ofUpstream lane: Int, at now: Now) -> UpstreamStatus.State {
        let health = router.health[lane]
        if health.isDisabled { return .disabled }
        if case .down = health.condition { return .down }
        if health.isRefusing { return .refusing }
        if health.isRamping { return .ramping }
        let isBlocked = router.reputation.notable(at: now.instant).contains {
            $0.upstream == lane && $0.trust.state != .open
        }
        return isBlocked ? .partial : .up
    }
}

extension UpstreamStatus {
    /// One upstream as several nodes see it: sums of rates and connections, the longest failure, and shares by what each sent.
    ///
    /// - Parameters:
    ///   - views: Each node's, and how much it delivered in five minutes by whichever upstream.
    ///   - everything: What all nodes delivered in that time, also those that do not have the upstream.
    package static func merged(
        _ views: [(upstream: UpstreamStatus, delivered: Int)], of everything: Int
    ) -> UpstreamStatus {
        var all = views[0].upstream
        guard views.count > 1 else { return all }
        let upstreams = views.map(\.upstream)
        let weights = views.map { ($0.upstream.share ?? 0) * Double($0.delivered) }
        let sent = weights.reduce(0, +)
        func weighed(_ value: (UpstreamStatus) -> Double?) -> Double? {
            let known = zip(upstreams, weights).compactMap { upstream, weight in
                value(upstream).map { (value: $0, weight: weight) }
            }
            let weight = known.reduce(0) { $0 + $1.weight }
            guard weight > 0 else { return known.map(\.value).max() }
            return known.reduce(0) { $0 + $1.value * $1.weight } / weight
        }
        if upstreams.contains(where: { $0.share != nil }) { all.share = everything > 0 ? sent / Double(everything) : 0 }
        all.wantedShare = upstreams.reduce(0) { $0 + $1.wantedShare } / Double(upstreams.count)
        all.sentPerSecond = upstreams.reduce(0) { $0 + $1.sentPerSecond }
        all.connections = upstreams.reduce(0) { $0 + $1.connections }
        all.transientShare = weighed { $0.transientShare } ?? 0
        all.permanentShare = weighed { $0.permanentShare } ?? 0
        all.medianSeconds = weighed { $0.medianSeconds }
        all.ready = upstreams.reduce(0) { $0 + $1.ready }
        all.sent = upstreams.reduce(0) { $0 + $1.sent }
        all.deferred = upstreams.reduce(0) { $0 + $1.deferred }
        all.failed = upstreams.reduce(0) { $0 + $1.failed }
        all.downAt = upstreams.flatMap(\.downAt).sorted()
        let worst = upstreams.max { $0.downSeconds ?? -1 < $1.downSeconds ?? -1 }
        all.failure = worst?.failure ?? upstreams.compactMap(\.failure).first
        all.downSeconds = worst?.downSeconds
        all.connectSeconds = weighed { $0.connectSeconds }
        all.greetingSeconds = weighed { $0.greetingSeconds }
        all.failedConnections = weighed { $0.failedConnections } ?? 0
        all.certificateExpiry = upstreams.compactMap(\.certificateExpiry).min()
        all.tls = upstreams.compactMap(\.tls).first
        all.trust = upstreams.map(\.trust).min() ?? all.trust
        all.blind = upstreams.allSatisfy(\.blind)
        all.lowestAt = upstreams.compactMap(\.lowestAt).min { ($0.trust, $0.provider) < ($1.trust, $1.provider) }
        // Each node knows of the whole cluster's use; the one that knows of most has heard last.
        for index in all.limits.indices {
            let same = upstreams.compactMap { $0.limits.first { $0.name == all.limits[index].name } }
            all.limits[index].used = same.map(\.used).max() ?? 0
        }
        all.spentToday = upstreams.compactMap(\.spentToday).max()
        all.spentThisMonth = upstreams.compactMap(\.spentThisMonth).max()
        all.nextProbeSeconds = upstreams.compactMap(\.nextProbeSeconds).min()
        all.state = state(of: upstreams, downAt: all.downAt)
        return all
    }

    private static func state(of upstreams: [UpstreamStatus], downAt: [String]) -> State {
        if upstreams.contains(where: { $0.state == .disabled }) { return .disabled }
        if downAt.count == upstreams.count { return .down }
        if upstreams.allSatisfy({ $0.state == .refusing }) { return .refusing }
        if !downAt.isEmpty || upstreams.contains(where: { [.partial, .refusing].contains($0.state) }) {
            return .partial
        }
        return upstreams.contains { $0.state == .ramping } ? .ramping : .up
    }
}
