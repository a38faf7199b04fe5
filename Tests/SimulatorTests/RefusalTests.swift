import Foundation
import Primitives
import TestSupport
import Testing

@testable import Simulator

/// While an upstream takes one sender's mail, no refusal of another's delays it by more than 5 s.
@Suite("refusals hold up nobody else", .timeLimited, .fullOnly)
struct RefusalTests {
    /// In every wording and at every stage of the labelled replies.
    static let refusals: [Refusal] = {
        let file = URL(filePath: #filePath).deletingLastPathComponent()
            .appending(path: "../RoutingTests/Replies/replies.tsv")
        return Refusal.parseTable((try? String(contentsOf: file, encoding: .utf8)) ?? "")
    }()

    @Test("whatever an upstream tells one sender, another's mail goes at once", arguments: Refusal.Stage.allCases)
    func wordings(_ stage: Refusal.Stage) {
        // As different as the table has them: every so many lines one.
        let all = RefusalTests.refusals.filter { $0.stage == stage }
        for refusal in stride(from: 0, to: all.count, by: max(1, all.count / 20)).map({ all[$0] }) {
            let simulation = Simulation(scenario: Plan.configuration(upstreams: 1, seed: 1))
            simulation.upstreams[0].senderRefusal = refusal
            simulation.upstreams[0].refusedSenders = [Array("alerts@example.com".utf8)]
            simulation.send(from: "alerts@example.com", to: ["x@example.org"])
            simulation.run(for: .minutes(2))
            let before = simulation.totals.deliveries
            simulation.send(from: "ann@example.com", to: ["b@example.org"])
            simulation.run(for: .seconds(5))
            #expect(simulation.totals.deliveries == before + 1, "\(refusal.reply) to \(stage)")
        }
    }

    /// 430: a node that wanted little had a share of a lowered pace that let one message go in an hour, and waited that long to
    /// ask again.
    @Test("clusters whose upstreams refuse single senders", arguments: [1, 2, 3, 4, 430])
    func clusters(_ seed: Int) {
        #expect(RefusalTests.refusals.count > 400)
        let simulation = Simulation.senderRefusalScenario(seed: UInt64(seed), RefusalTests.refusals)
        #expect(simulation.violation == nil, "seed \(seed): ops/simulate --refusals FILE --seed \(seed) --trace")
        #expect(simulation.totals.deliveries > 100)
    }
}
