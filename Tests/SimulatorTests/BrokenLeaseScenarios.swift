import Primitives

@testable import Simulator

/// Deliberately breaks the assumptions behind leases, so that a journal has two owners. The only permitted consequence
/// is a duplicate delivery (`protocol.md`, 'Process death' and 'Names').
extension Simulation {
    /// A network device resets the owner's peer connections and refuses new ones, during an SMTP dialogue. Another node
    /// takes over the journal while the owner is alive and still holds its lease.
    static func forgedDeathScenario(after time: Duration) -> Simulation {
        let simulation = makeThreeNodeCluster {
            $0.faults = [.forgedDeath]
            $0.meanClusterFaultInterval = .hours(1)
            $0.upstreamLatency = .milliseconds(200)...(.milliseconds(300))
        }
        // The other nodes do not wait for this late reply, because they believe that the owner is dead.
        simulation.finalDotReplyDelay = .seconds(3)
        simulation.send(to: ["r@example.net"])
        simulation.run(for: time)
        simulation.forgeDeath(of: simulation.machines[0], share: 1)
        simulation.run(for: .seconds(30))
        simulation.healAndRunToCompletion()
        return simulation
    }

    /// The owner's clock runs at less than half the speed of the others', and it is partitioned during an SMTP
    /// dialogue. Its lease has expired by their clocks, but not by its own.
    static func slowClockScenario(cutOffAfter time: Duration) -> Simulation {
        let simulation = makeThreeNodeCluster {
            $0.exceedsClockDriftBound = true
            $0.clockRates = [0.5, 1.4, 1.5]
            $0.upstreamLatency = .milliseconds(200)...(.milliseconds(300))
        }
        simulation.send(to: ["r@example.net"])
        simulation.run(for: time)
        simulation.cutOff([0])
        simulation.run(for: .seconds(10))
        simulation.cutOff([])
        simulation.run(for: .seconds(30))
        simulation.healAndRunToCompletion()
        return simulation
    }
}
