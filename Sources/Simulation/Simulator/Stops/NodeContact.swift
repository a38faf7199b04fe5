import Primitives

/// When each of three nodes was last out of touch: down, paused, or without a connection to a running peer.
struct NodeContact {
    private var lastOutOfTouch: [Int: Instant] = [:]
    private var processNumbers: [Int: Int] = [:]

    mutating func observe(_ simulation: Simulation) {
        for machine in simulation.machines {
            let hasRestarted =
                processNumbers.updateValue(machine.processNumber, forKey: machine.index)
                != machine.processNumber
            if hasRestarted || simulation.connectedPeers(of: machine).isEmpty {
                lastOutOfTouch[machine.index] = simulation.clock
            }
        }
    }

    /// A node that is back must catch up within two heartbeats.
    func mayBeBehind(_ machine: Machine, at now: Instant) -> Bool {
        lastOutOfTouch[machine.index].map { now - $0 < machine.configuration.lease / 4 } ?? true
    }
}

extension Simulation {
    func connectedPeers(of machine: Machine) -> [Machine] {
        guard machine.isRunningUnpaused else { return [] }
        return liveMachines.filter {
            machine.peers[$0.index] != nil && $0.peers[machine.index] != nil && isReachable(machine, $0)
        }
    }
}
