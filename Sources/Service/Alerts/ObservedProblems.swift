internal import Node
internal import Primitives

/// The problems that one node has seen lately, and for how long.
struct ObservedProblems: Sendable {
    /// The problems that are expected during a planned drain, restart or upgrade.
    private static let maintenanceProblems: Set<Problem.Kind?> = [
        .noneMayFail, .noAnswer, .partition, .storeBehind, .versionSkew, .configurationSkew,
    ]
    private static let firingDelay = Duration.seconds(8)
    private static let resolveDelay = Duration.seconds(10)
    private static let flappingResolveDelay = Duration.minutes(10)

    private var observationTimes: [Alert.Key: (first: Instant, last: Instant)] = [:]
    private var maintenanceEnd: Instant
    private var unresponsiveNodes: Set<String> = []
    private let observingSince: Instant
    /// The present problems that have lasted long enough to be sent.
    private(set) var dueAlerts: [Alert] = []

    init(at now: Instant) { (observingSince, maintenanceEnd) = (now, now) }

    /// - Parameters:
    ///   - folded: Problems that are shown as part of another. They cause no alert, but have not ended either.
    ///   - planned: The nodes that were drained or stopped on purpose, and how long each may be down.
    ///   - silent: The nodes whose own problems are unknown.
    mutating func observe(
        _ alerts: [Alert], folded: [Alert.Key] = [], planned: [String: Duration], silent: [String], at now: Instant
    ) {
        observationTimes = observationTimes.filter { now - $0.value.last < ObservedProblems.flappingResolveDelay }
        if !planned.isEmpty { maintenanceEnd = now + .minutes(5) }
        (dueAlerts, self.unresponsiveNodes) = ([], Set(silent))
        for alert in alerts where observationTimes[alert.key]?.last != now {
            let first =
                observationTimes[alert.key].flatMap {
                    now - $0.last < ObservedProblems.resolveDelay * 3 ? $0.first : nil
                } ?? now
            observationTimes[alert.key] = (first, now)
            let kind = Problem.Kind(rawValue: alert.key.name)
            var delay = kind == .nodeDown ? planned[alert.key.subject] : nil
            if now < maintenanceEnd, ObservedProblems.maintenanceProblems.contains(kind) { delay = .minutes(15) }
            if kind != .nodeDrained, now - first >= delay ?? ObservedProblems.firingDelay { dueAlerts.append(alert) }
        }
        for key in folded where observationTimes[key]?.last != now { observationTimes[key] = (now, now) }
    }

    func hasEnded(_ alert: Alert, at now: Instant) -> Bool {
        // A problem is not resolved just because the nodes that reported it no longer respond.
        if !alert.nodes.isEmpty, unresponsiveNodes.isSuperset(of: alert.nodes) { return false }
        return now - (observationTimes[alert.key]?.last ?? observingSince)
            >= (alert.isFlapping ? ObservedProblems.flappingResolveDelay : ObservedProblems.resolveDelay)
    }
}
