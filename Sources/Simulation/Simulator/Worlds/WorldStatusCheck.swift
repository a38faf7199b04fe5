import ClusterStatus
import Primitives

/// Compares `status` and the alerts with the `WorldTruth`, at intervals (`ops/docs/reference/health.md`).
struct WorldStatusCheck {
    private static let pollsPerWorld = 100
    /// As often as a node that sends alerts looks.
    private static let shortestInterval = Duration.seconds(2)
    private static let longestAlertDelay = Duration.seconds(20)

    private let interval: Duration
    private(set) var nextPoll: Instant
    private var pollCount = 0
    private var problems: ObservedProblems
    /// When the present outage was first seen, and whether it has caused an alert.
    private var outage: (since: Instant, isAlerted: Bool)?

    init(_ world: World, start: Instant) {
        interval = max(world.end / Self.pollsPerWorld, Self.shortestInterval)
        nextPoll = start + interval
        problems = ObservedProblems(at: start)
    }

    mutating func poll(_ simulation: Simulation, _ truth: WorldTruth) {
        let now = simulation.clock
        pollCount += 1
        // The pause grows after the world's end, while only retries happen.
        nextPoll = now + interval * (1 + pollCount / Self.pollsPerWorld * pollCount / 20)
        guard let status = simulation.clusterStatus(at: pollCount % simulation.nodeCount) else { return }
        problems.observe(status, planned: [:], at: Now(instant: now, wall: .epoch))
        func fail(_ truth: String) {
            let found = status.allProblems.map { "\($0.severity) \($0.name): \($0.summary) (\($0.says ?? ""))" }
            simulation.fail("\(truth), but \(status.from) says '\(status.summary)': \(found)")
        }
        guard let found = truth.outage else {
            outage = nil
            guard truth.isOrdinary else { return simulation.totals.worlds.count("status read in doubtful times") }
            simulation.totals.worlds.count("status read in ordinary times")
            let pages = status.verdict != .healthy || status.outcome?.delivery == .stopped
            if pages || problems.dueAlerts.contains(where: \.isDegraded) { fail("all is well") }
            return
        }
        simulation.totals.worlds.count("status read in an outage")
        let (since, wasAlerted) = outage ?? (now, false)
        let isAlerted = wasAlerted || problems.dueAlerts.contains { $0.isDegraded || !found.isUnmistakable }
        outage = (since, isAlerted)
        if !isAlerted { nextPoll = now + Self.shortestInterval }
        // Held mail is not late. The rule that holds it is the problem to report.
        let isExplained = found.isHeldByRule && status.allProblems.contains { $0.name == "suspended" }
        if !isExplained, status.outcome?.delivery == .normal || found.isUnmistakable && status.verdict == .healthy {
            fail(found.description)
        } else if !isAlerted, now - since > Self.longestAlertDelay {
            fail("\(found.description), and no alert is sent")
        }
    }
}
