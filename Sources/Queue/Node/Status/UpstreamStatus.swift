internal import Primitives
package import Routing

/// An upstream's status, on one node or merged from several. The property names are JSON keys of `status`.
package struct UpstreamStatus: Codable, Hashable, Sendable {
    /// Not an enum, so that states from newer versions can be decoded.
    package struct State: RawRepresentable, Codable, Hashable, Sendable, CustomStringConvertible {
        package static let up = State(rawValue: "up")
        /// The upstream works only in part: some nodes cannot reach it or are refused, it fails or delays some mail, or a mailbox
        /// provider blocks it or recently did.
        package static let partial = State(rawValue: "partial")
        package static let down = State(rawValue: "down")
        package static let disabled = State(rawValue: "disabled")
        package static let ramping = State(rawValue: "ramping")
        package static let refusing = State(rawValue: "refusing")

        package var rawValue: String
        package var description: String { rawValue }

        package init(rawValue: String) { self.rawValue = rawValue }
    }

    /// The mailbox provider at which the upstream has the lowest reputation.
    package struct LowestProviderTrust: Codable, Hashable, Sendable {
        package var provider: String
        package var trust: Int
    }

    /// How an upstream that accepts connections fails or delays mail (`upstream-failing`).
    package struct Degradation: Codable, Hashable, Sendable {
        /// The share of recent transactions that failed, from 0 to 1, and the last such reply.
        package var failureShare: Double
        package var reply: String?
        /// How long the upstream takes to reply, if that is far longer than `usualSeconds`.
        package var delaySeconds: Double?
        package var usualSeconds: Double?
        /// The mail for which the upstream is ejected, such as `all mail`. `ejectedSeconds` is 0 while its share recovers.
        package var ejectedFor: [String]
        package var ejectedSeconds: Double?
        /// The upstreams that took the mail instead.
        package var movedTo: [String]
    }

    package var name: String
    package var state: State
    /// The upstream's share of the last 5 minutes' deliveries, from 0 to 1; nil if there were none.
    package var share: Double?
    package var wantedShare: Double
    package var sentPerSecond = 0.0
    package var connections: Int
    /// The connection limit for the whole cluster.
    package var maximumConnections: Int
    package var transientShare = 0.0
    package var permanentShare = 0.0
    /// The median duration of a transaction.
    package var medianSeconds: Double?
    package var ready = 0
    package var failure: String?
    package var downSeconds: Double?
    package var nextProbeSeconds: Double?
    package var sent: UInt64 = 0
    package var deferred: UInt64 = 0
    package var failed: UInt64 = 0
    package var downAt: [String] = []
    /// Moving averages of the time to connect, and of the time from then until the session is ready.
    package var connectSeconds: Double?
    package var greetingSeconds: Double?
    /// The share of recent connection attempts that failed, from 0 to 1.
    package var failedConnections = 0.0
    /// When the upstream's certificate expires, in RFC 3339 format.
    package var certificateExpiry: String?
    /// The last connection's TLS, such as `TLSv1.3, TLS_AES_256_GCM_SHA384, verified`; nil if it was unencrypted.
    package var tls: String?
    /// The reputation from 0 to 100, based on the results of all nodes.
    package var trust = 100
    /// True if no feedback confirms delivery after the upstream's 250.
    package var blind = true
    /// The time within which nine of ten deliveries are confirmed; nil unless the upstream normally confirms them.
    package var confirmationSeconds: Double?
    /// How long the upstream has reported nothing; nil unless its reports are overdue.
    package var silentSeconds: Double?
    package var lowestAt: LowestProviderTrust?
    /// The whole cluster's use of the upstream's limits.
    package var limits: [LimitUse] = []
    /// The whole cluster's spending, in the currency of the configured price; nil without a price.
    package var spentToday: Double?
    package var spentThisMonth: Double?
    package var trouble: Degradation?
    /// During a bounce storm, the upstream's last rejection.
    package var bounceStorm: String?
    /// For each other upstream, how often mail went there because this one failed or was slow. Nil if none did.
    package var failovers: [String: UInt64]?
    /// How long ago a check or real mail last showed that the upstream can be used; nil if nothing has.
    package var testedSeconds: Double?
    /// What has not been tried since the start or the last change.
    package var untested: [String] = []
    /// With direct delivery, the configured source addresses; nil if there are none.
    package var sources: [SourceStatus]?
    /// The latest result for each seed, and the quota that scheduled canaries use; nil if the upstream gets none.
    package var canaries: [CanaryStatus]?
    package var canariesPerDay: Int?
    /// What the nodes hold back, and how many more restraints there are than they list.
    package var restraints: [Restraint] = []
    package var omittedRestraints = 0

    /// If an upstream has worked, a refused connection that the next attempt may make up for is not yet an outage.
    static let longestBlip = Duration.seconds(5)

    package var isOutOfService: Bool {
        let isBlip = testedSeconds != nil && downSeconds ?? .infinity < Self.longestBlip.inSeconds
        return state == .disabled || state == .down && !isBlip
    }

    /// The state in words for people. Scripts rely on `up` for an upstream that nothing has tried.
    package var stateWord: String {
        state == .up && untested.contains("connection") ? "untested" : state.rawValue
    }
}

extension UpstreamStatus {
    /// Merges several nodes' views of an upstream. Rates and connections are summed, the longest failure is kept, and
    /// shares are weighted by each node's deliveries.
    ///
    /// - Parameters:
    ///   - views: Each node's status of the upstream, and its deliveries through all upstreams in five minutes.
    ///   - everything: The deliveries of all nodes in that time, including nodes that lack the upstream.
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
        all.trouble = upstreams.compactMap(\.trouble).max {
            ($0.ejectedFor.count, $0.failureShare) < ($1.ejectedFor.count, $1.failureShare)
        }
        all.bounceStorm = upstreams.compactMap(\.bounceStorm).first
        all.failovers = upstreams.compactMap(\.failovers).reduce(nil) { ($0 ?? [:]).merging($1, uniquingKeysWith: +) }
        all.connectSeconds = weighed { $0.connectSeconds }
        all.greetingSeconds = weighed { $0.greetingSeconds }
        all.failedConnections = weighed { $0.failedConnections } ?? 0
        all.certificateExpiry = upstreams.compactMap(\.certificateExpiry).min()
        all.tls = upstreams.compactMap(\.tls).first
        all.trust = upstreams.map(\.trust).min() ?? all.trust
        all.blind = upstreams.allSatisfy(\.blind)
        all.confirmationSeconds = upstreams.compactMap(\.confirmationSeconds).max()
        all.silentSeconds = upstreams.compactMap(\.silentSeconds).max()
        all.lowestAt = upstreams.compactMap(\.lowestAt).min { ($0.trust, $0.provider) < ($1.trust, $1.provider) }
        // Each node reports the whole cluster's usage of a limit, so the highest figure is the most recent.
        for index in all.limits.indices {
            let same = upstreams.compactMap { $0.limits.first { $0.name == all.limits[index].name } }
            all.limits[index].used = same.map(\.used).max() ?? 0
        }
        all.spentToday = upstreams.compactMap(\.spentToday).max()
        all.spentThisMonth = upstreams.compactMap(\.spentThisMonth).max()
        all.nextProbeSeconds = upstreams.compactMap(\.nextProbeSeconds).min()
        all.testedSeconds = upstreams.compactMap(\.testedSeconds).min()
        all.untested = all.untested.filter { part in upstreams.allSatisfy { $0.untested.contains(part) } }
        all.sources = upstreams.compactMap(\.sources).reduce(nil) { ($0 ?? []) + $1 }
        all.restraints = upstreams.flatMap(\.restraints)
        all.omittedRestraints = upstreams.reduce(0) { $0 + $1.omittedRestraints }
        all.canaries = upstreams.compactMap(\.canaries).first
        all.canariesPerDay = upstreams.compactMap(\.canariesPerDay).first
        all.state = state(of: upstreams, downAt: all.downAt)
        return all
    }

    private static func state(of upstreams: [UpstreamStatus], downAt: [String]) -> State {
        if upstreams.contains(where: { $0.state == .disabled }) { return .disabled }
        // Once two nodes have failed to log in, the others do not try.
        if downAt.count >= 2, upstreams.allSatisfy({ $0.state == .down || $0.stateWord == "untested" }) { return .down }
        if upstreams.allSatisfy({ $0.state == .refusing }) { return .refusing }
        if !downAt.isEmpty || upstreams.contains(where: { [.partial, .refusing].contains($0.state) }) {
            return .partial
        }
        return upstreams.contains { $0.state == .ramping } ? .ramping : .up
    }
}
