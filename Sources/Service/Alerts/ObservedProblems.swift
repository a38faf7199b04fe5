internal import Node
internal import Primitives

/// The problems that one node has seen lately, and for how long.
struct ObservedProblems: Sendable {
    /// The problems that are expected during a planned drain, restart or upgrade.
    private static let maintenanceProblems: Set<Problem.Kind?> = [
        .noneMayFail, .noAnswer, .partition, .storeBehind, .versionSkew, .configurationSkew,
    ]
    private static let beginDelay = Duration.seconds(8)
    private static let endDelay = Duration.seconds(10)
    private static let flappingEndDelay = Duration.minutes(10)

    private var seen: [Alert.Key: (first: Instant, last: Instant)] = [:]
    private var maintenanceEnd: Instant
    private var silent: Set<String> = []
    private let start: Instant
    /// The present problems that have lasted long enough to be sent.
    private(set) var due: [Alert] = []

    init(at now: Instant) { (start, maintenanceEnd) = (now, now) }

    /// - Parameters:
    ///   - folded: Problems that are shown as part of another. They cause no alert, but have not ended either.
    ///   - planned: The nodes that were drained or stopped on purpose, and how long each may be down.
    ///   - silent: The nodes whose own problems are unknown.
    mutating func observe(
        _ alerts: [Alert], folded: [Alert.Key] = [], planned: [String: Duration], silent: [String], at now: Instant
    ) {
        seen = seen.filter { now - $0.value.last < ObservedProblems.flappingEndDelay }
        if !planned.isEmpty { maintenanceEnd = now + .minutes(5) }
        (due, self.silent) = ([], Set(silent))
        for alert in alerts where seen[alert.key]?.last != now {
            let first =
                seen[alert.key].flatMap { now - $0.last < ObservedProblems.endDelay * 3 ? $0.first : nil } ?? now
            seen[alert.key] = (first, now)
            let kind = Problem.Kind(rawValue: alert.key.name)
            var delay = kind == .nodeDown ? planned[alert.key.subject] : nil
            if now < maintenanceEnd, ObservedProblems.maintenanceProblems.contains(kind) { delay = .minutes(15) }
            if kind != .nodeDrained, now - first >= delay ?? ObservedProblems.beginDelay { due.append(alert) }
        }
        for key in folded where seen[key]?.last != now { seen[key] = (now, now) }
    }

    func hasEnded(_ alert: Alert, at now: Instant) -> Bool {
        // A problem is not resolved just because the nodes that reported it no longer respond.
        if !alert.nodes.isEmpty, silent.isSuperset(of: alert.nodes) { return false }
        return now - (seen[alert.key]?.last ?? start)
            >= (alert.isFlapping ? ObservedProblems.flappingEndDelay : ObservedProblems.endDelay)
    }
}
