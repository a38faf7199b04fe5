internal import Node
package import Primitives

/// The problems that one node has seen lately, and for how long.
package struct ObservedProblems: Sendable {
    private static let firingDelay = Duration.seconds(8)
    private static let resolveDelay = Duration.seconds(10)
    private static let flappingResolveDelay = Duration.minutes(10)

    private var observationTimes: [Alert.Key: (first: Instant, last: Instant)] = [:]
    private var maintenanceEnd: Instant
    private var unresponsiveNodes: Set<String> = []
    private let observingSince: Instant
    /// The present problems that have lasted long enough to be sent.
    package private(set) var dueAlerts: [Alert] = []

    package init(at now: Instant) { (observingSince, maintenanceEnd) = (now, now) }

    /// - Parameter planned: The nodes that were drained or stopped on purpose, and how long each may be down.
    package mutating func observe(_ status: StatusAnswer, planned: [String: Duration], at now: Now) {
        let folded = status.problems.flatMap { $0.includes ?? [] }
        let announced = status.problems + folded.filter { $0.traits.flags.contains(.alertsWhenFolded) }
        observe(
            announced.map { Alert($0, at: now.wall) }, folded: folded.map { Alert($0, at: now.wall) }, planned: planned,
            silent: status.silent, at: now.instant)
    }

    /// - Parameters:
    ///   - folded: Problems that are shown as part of another. They cause no alert, but have not ended either.
    ///   - silent: The nodes whose own problems are unknown.
    mutating func observe(
        _ alerts: [Alert], folded: [Alert] = [], planned: [String: Duration], silent: [String], at now: Instant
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
            let flags = alert.key.kind?.traits.flags ?? []
            var delay = alert.key.kind == .nodeDown ? planned[alert.key.subject] : nil
            if now < maintenanceEnd, flags.contains(.expectedInMaintenance) { delay = .minutes(15) }
            if !flags.contains(.neverAlerts), now - first >= delay ?? ObservedProblems.firingDelay {
                dueAlerts.append(alert)
            }
        }
        for key in folded.map(\.key) + (alerts + folded).flatMap(\.milderKeys) where observationTimes[key]?.last != now
        {
            observationTimes[key] = (now, now)
        }
    }

    package func hasEnded(_ alert: Alert, at now: Instant) -> Bool {
        // A problem is not resolved just because the nodes that reported it no longer respond.
        let isReportedByNodes = !alert.nodes.isEmpty && alert.key.kind?.traits.flags.contains(.clusterWide) != true
        if isReportedByNodes, unresponsiveNodes.isSuperset(of: alert.nodes) { return false }
        return now - (observationTimes[alert.key]?.last ?? observingSince)
            >= (alert.isFlapping ? ObservedProblems.flappingResolveDelay : ObservedProblems.resolveDelay)
    }
}
