import ClusterStatus
import Node
import Primitives
import TestSupport
import Testing

@testable import Simulator

@Suite("a replaced disk that returns", .timeLimited)
struct FormerDiskTests {
    /// Node 2's second disk gets a copy of a journal, and is replaced before it has joined the replica set.
    private func clusterWithShelvedCopy() throws -> (Simulation, JournalID) {
        let simulation = Simulation.makeThreeNodeCluster()
        simulation.setFaults("up1", [.refuseConnect: 1])
        simulation.send(to: ["r@example.net"])
        simulation.run(for: .seconds(1))
        let journal = try #require(simulation.status()?.journals.first { $0.unfinished > 0 }).id
        simulation.wipe(2)
        let deadline = simulation.clock + .minutes(1)
        while !hasCopy(of: journal, simulation) {
            try #require(simulation.clock < deadline)
            simulation.run(for: .microseconds(20))
        }
        simulation.wipe(simulation.machines[2], keepsFormer: true)
        return (simulation, journal)
    }

    private func hasCopy(of journal: JournalID, _ simulation: Simulation) -> Bool {
        simulation.machines[2].disk.files[journal]?.syncedByteCount ?? 0 > 0
    }

    /// Restarts all nodes, so that none remembers a burial.
    private func restartWithFormerDisk(_ simulation: Simulation, holding journal: JournalID) throws {
        for node in 0..<3 { simulation.kill(node) }
        let machine = simulation.machines[2]
        (machine.disk, machine.formerDisk) = (try #require(machine.formerDisk), machine.disk)
        try #require(hasCopy(of: journal, simulation))
        for node in 0..<3 { simulation.start(node) }
        simulation.run(for: .seconds(15))
    }

    @Test("it deletes its copy of a journal that was retired meanwhile", .fullOnly)
    func retired() throws {
        let (simulation, journal) = try clusterWithShelvedCopy()
        simulation.setFaults("up1", [:])
        simulation.run(for: .minutes(15))
        try restartWithFormerDisk(simulation, holding: journal)
        #expect(!hasCopy(of: journal, simulation) && simulation.clusterStatus()?.verdict == .healthy)
        #expect(simulation.violation == nil && simulation.totals.deliveries == 1)
    }

    @Test("it keeps a copy whose replicas were all lost", .fullOnly)
    func lastCopy() throws {
        let (simulation, journal) = try clusterWithShelvedCopy()
        for node in 0...1 { simulation.wipe(node) }
        try restartWithFormerDisk(simulation, holding: journal)
        #expect(hasCopy(of: journal, simulation))
    }
}
