import Node
import Primitives
import SMTP
import TestSupport
import Testing

@testable import Simulator

@Suite("large envelopes and long replies in a cluster", .timeLimited, .fullOnly)
struct SizeTests {
    private func cluster() -> Simulation {
        var configuration = Plan.configuration(upstreams: 1, seed: 5)
        configuration.replicas = 3
        configuration.lease = .seconds(2)
        configuration.retry = [.seconds(5)]
        return Simulation(scenario: configuration, nodes: 3)
    }

    private func letter(to count: Int, length: Int, _ simulation: Simulation) -> ClientMessage {
        let recipients = (0..<count).map { number in
            Array((String(100_000 + number) + String(repeating: "r", count: length - 18) + "@example.net").utf8)
        }
        simulation.nextMessageSerialNumber += 1
        let letter = ClientMessage(
            serialNumber: simulation.nextMessageSerialNumber, sender: Array("s@example.com".utf8),
            recipients: recipients, size: 250_000,
            isEightBit: false, tries: 0)
        letter.mayStream = false
        return letter
    }

    /// With its content it is more than one message to a peer holds.
    @Test("an envelope of nearly 4 MB reaches a node that was down, and survives its owner")
    func envelope() throws {
        let simulation = cluster()
        simulation.setFaults("up1", [.refuseConnect: 1])
        simulation.kill(2)
        let id = try #require(
            simulation.submit(letter(to: 15_750, length: 250, simulation), to: simulation.machines[0]))
        simulation.processInbox(simulation.machines[0])
        simulation.run(for: .seconds(2))
        simulation.start(2)
        simulation.run(for: .seconds(5))
        simulation.kill(0)
        simulation.run(for: .seconds(5))
        #expect(simulation.nodesStoring(id).contains(2) && simulation.owner(of: id) ?? 0 != 0)
        #expect(simulation.messageStatus(id)?.recipients.count == 15_750)
        #expect(simulation.violation == nil)
    }

    @Test("every recipient of a large message is delivered or bounced, through crashes and long replies")
    func replies() throws {
        let simulation = cluster()
        let words = String(repeating: "mailbox full ", count: 157)
        simulation.block("up1", at: "full.example", with: Reply(550, 5, 2, 2, words))
        let full = (0..<60).map { "r\($0)@full.example" }
        let id = try #require(simulation.send(to: (0..<2000).map { "r\($0)@example.net" } + full))
        simulation.setFaults("up1", [.recipientTransient: 0.02, .dotTransient: 0.1])
        for node in 0..<3 {
            simulation.run(for: .seconds(node == 0 ? 0.2 : 5))
            simulation.crash(.kill, at: node)
        }
        simulation.setFaults("up1", [:])
        simulation.healAndRunToCompletion()
        #expect(simulation.isFinished(id) && simulation.deliveryCount(of: id) >= 2000 && simulation.totals.bounces > 0)
        #expect(simulation.violation == nil)
    }
}
