import Node
import Primitives
import SMTP
import Simulator
import TestSupport
import Testing

@Suite("mail is delivered if any live node can deliver it", .timeLimited, .fullOnly)
struct EgressTests {
    /// Mail for `upN.example` has only the upstream `upN`. Retries are far later than any deadline in these tests.
    static func cluster(
        nodes: Int = 3, replicas: Int = 3, upstreams: Int = 1, seed: UInt64 = 3,
        _ change: (inout NodeConfiguration) -> Void = { _ in }
    ) -> Simulation {
        var configuration = Plan.configuration(separateUpstreams: upstreams, seed: seed)
        configuration.replicas = replicas
        configuration.lease = .seconds(2)
        configuration.retry = [.hours(1)]
        change(&configuration)
        return Simulation(scenario: configuration, nodes: nodes)
    }

    /// Submits a message to node a for each recipient twice a second. Returns the longest time until a delivery.
    static func longestDelay(_ simulation: Simulation, to recipients: [String], seconds: Int) throws -> Duration {
        var waiting: [MessageID: Instant] = [:]
        var longest = Duration.zero
        simulation.onDelivery = { [unowned simulation] id, _, _ in
            if let sent = waiting.removeValue(forKey: id) { longest = max(longest, simulation.clock - sent) }
        }
        for _ in 0..<2 * seconds {
            for recipient in recipients { waiting[try #require(simulation.send(to: [recipient]))] = simulation.clock }
            simulation.run(for: .milliseconds(500))
        }
        for _ in 0..<40 where !waiting.isEmpty { simulation.run(for: .seconds(1)) }
        #expect(waiting.isEmpty)
        #expect(simulation.violation == nil)
        return longest
    }

    static func expectCleanEnd(_ simulation: Simulation) {
        simulation.healAndRunToCompletion()
        #expect(simulation.violation == nil)
        #expect(simulation.totals.duplicates == 0 && simulation.totals.bounces == 0)
        for node in 0..<simulation.nodeCount { #expect(simulation.status(of: node)?.counters.uncertain == 0) }
    }

    @Test("idle peers deliver the mail that a faulty node keeps accepting", arguments: ReachabilityFault.allCases)
    func handsOver(_ barrier: ReachabilityFault) throws {
        let simulation = EgressTests.cluster()
        simulation.setBarrier(barrier, from: 0, to: "up1")
        // The first attempt into a black hole fails only with the connect timeout.
        let limit = Duration.seconds(barrier == .blackHole ? 25 : 15)
        #expect(try EgressTests.longestDelay(simulation, to: ["r@up1.example"], seconds: 30) < limit)
        #expect(simulation.totals.takeovers == simulation.totals.strandedJournalTransfers)
        EgressTests.expectCleanEnd(simulation)
    }

    private static let unmatchedConnector = [
        Reply(550, 5, 7, 64, "TenantAttribution; Relay Access Denied"),
        Reply(451, 4, 4, 62, "Mail sent to the wrong Office 365 region. ATTR35."),
    ]

    private static func namesNode(_ simulation: Simulation, _ node: Int) -> Bool {
        simulation.status(of: node)?.problems.contains { $0.kind == .upstreamUnreachableHere } == true
    }

    @Test(
        "a node that may send only internal mail hands its external mail over, and is named",
        arguments: unmatchedConnector)
    func missingFromConnector(_ denial: Reply) throws {
        let simulation = EgressTests.cluster()
        simulation.relayDenial = { node, recipient in node == 0 && recipient.hasSuffix("outside.example") ? denial : nil
        }
        let recipients = ["r@outside.example", "r@up1.example"]
        #expect(try EgressTests.longestDelay(simulation, to: recipients, seconds: 30) < .seconds(15))
        #expect((0..<3).map { EgressTests.namesNode(simulation, $0) } == [true, false, false])
        simulation.relayDenial = nil
        _ = try EgressTests.longestDelay(simulation, to: recipients, seconds: 1)
        #expect(!EgressTests.namesNode(simulation, 0))
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("mail that no node may relay names no node, and soon stops moving")
    func relayingDeniedToAll() throws {
        let simulation = EgressTests.cluster()
        simulation.relayDenial = { _, recipient in
            recipient.hasSuffix("outside.example") ? Self.unmatchedConnector[0] : nil
        }
        for _ in 0..<5 { simulation.send(to: ["r@outside.example"]) }
        #expect(try EgressTests.longestDelay(simulation, to: ["r@up1.example"], seconds: 120) < .seconds(5))
        #expect((0..<3).allSatisfy { !EgressTests.namesNode(simulation, $0) })
        #expect(simulation.totals.strandedJournalTransfers <= 2)
    }

    @Test("a trickle of deliveries lets a journal return to a former owner only after ten minutes")
    func trickle() {
        let simulation = EgressTests.cluster { $0.retry = [.minutes(4)] }
        var lastNode = 0
        // Each new owner gets one recipient through.
        simulation.relayDenial = { node, _ in exchange(&lastNode, with: node) == node ? Self.unmatchedConnector[0] : nil
        }
        for number in 0..<20 { simulation.send(to: ["r@outside\(number).example"]) }
        simulation.run(for: .minutes(9))
        #expect(simulation.totals.strandedJournalTransfers == 2)
        simulation.run(for: .minutes(6))
        #expect(simulation.totals.strandedJournalTransfers == 4, "a second round")
        #expect(simulation.violation == nil)
    }

    @Test("mail that is denied on every node keeps no other mail on a node that is missing from the connector")
    func deniedMailOnPeers() throws {
        let simulation = EgressTests.cluster()
        simulation.relayDenial = { node, recipient in
            node == 0 || recipient.hasPrefix("printer") ? Self.unmatchedConnector[0] : nil
        }
        for node in 0..<3 { for _ in 0..<11 { simulation.send(to: ["printer@outside.example"], at: node) } }
        simulation.run(for: .seconds(30))
        #expect((0..<3).allSatisfy { !EgressTests.namesNode(simulation, $0) })
        #expect(try EgressTests.longestDelay(simulation, to: ["r@outside.example"], seconds: 1) < .seconds(30))
    }

    @Test("direct delivery fails over too", arguments: [1, 8])
    func direct(domains: Int) throws {
        let simulation = EgressTests.cluster {
            $0.upstreams[0].kind = .mx
            $0.upstreams[0].addresses = []
        }
        simulation.setBarrier(.refused, from: 0, to: "up1")
        let recipients = (0..<domains).map { "r@domain\($0).example" }
        #expect(try EgressTests.longestDelay(simulation, to: recipients, seconds: 20) < .seconds(15))
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("the one capable node of five gets the mail, replica or not", arguments: [3, 5], 1...4)
    func fiveNodes(replicas: Int, capable: Int) throws {
        let simulation = EgressTests.cluster(nodes: 5, replicas: replicas)
        for node in 0..<5 where node != capable { simulation.setBarrier(.refused, from: node, to: "up1") }
        #expect(try EgressTests.longestDelay(simulation, to: ["r@up1.example"], seconds: 8) < .seconds(15))
        #expect(simulation.totals.takeovers == simulation.totals.strandedJournalTransfers)
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("a journal visits each node that alone reaches one of its upstreams")
    func splitReachability() throws {
        let simulation = EgressTests.cluster(upstreams: 3)
        for node in 0..<3 {
            for upstream in 0..<3 where upstream != node {
                simulation.setBarrier(.refused, from: node, to: "up\(upstream + 1)")
            }
        }
        let recipients = (1...3).map { "r@up\($0).example" }
        #expect(try EgressTests.longestDelay(simulation, to: recipients, seconds: 15) < .seconds(15))
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("nothing moves while no node reaches the upstream, or when it returns for all")
    func totalOutage() throws {
        let simulation = EgressTests.cluster()
        for node in 0..<3 { simulation.send(to: ["r@up1.example"], at: node) }
        simulation.run(for: .seconds(1))
        for node in 0..<3 { simulation.setBarrier(.blackHole, from: node, to: "up1") }
        simulation.run(for: .minutes(1))
        for node in 0..<3 { simulation.setBarrier(.refused, from: node, to: "up1") }
        for round in 0..<60 {
            #expect(simulation.send(to: ["r@up1.example"], at: round < 30 ? 0 : round % 3) != nil)
            simulation.run(for: .seconds(1))
        }
        for node in 0..<3 { simulation.setBarrier(nil, from: node, to: "up1") }
        simulation.run(for: .seconds(20))
        #expect(simulation.unfinishedMessageCount == 0 && simulation.totals.takeovers == 0)
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("mail that the upstream refuses to relay for any node visits each node once")
    func deniedEverywhere() {
        let simulation = EgressTests.cluster { $0.retry = [.seconds(20)] }
        simulation.setFaults("up1", [.mailRights: 1])
        simulation.send(to: ["r@up1.example"])
        simulation.run(for: .minutes(5))
        #expect(simulation.totals.takeovers == 2)
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("if every node is on a blocklist, each tries the mail, which then waits for the listing to end")
    func blocklistedEverywhere() throws {
        let simulation = EgressTests.cluster { $0.retry = [.seconds(20)] }
        for node in 0..<3 { simulation.setBarrier(.blocklisted, from: node, to: "up1") }
        let id = try #require(simulation.send(to: ["r@up1.example"]))
        simulation.run(for: .minutes(5))
        #expect(!simulation.isFinished(id) && simulation.totals.takeovers >= 2)
        for node in 0..<3 { simulation.setBarrier(nil, from: node, to: "up1") }
        simulation.run(for: .minutes(3))
        #expect(simulation.deliveryCount(of: id) == 1 && simulation.violation == nil)
    }

    @Test("peers with denied mail of their own still take mail from a node that cannot connect")
    func deniedPeers() throws {
        let simulation = EgressTests.cluster()
        simulation.setBarrier(.refused, from: 0, to: "up1")
        simulation.block("up1", at: "denied.example", with: Reply(530, 5, 7, 0, "Authentication required"))
        for node in [1, 2] { simulation.send(to: ["r@denied.example"], at: node) }
        simulation.run(for: .seconds(5))
        #expect(try EgressTests.longestDelay(simulation, to: ["r@up1.example"], seconds: 1) < .seconds(15))
    }

    @Test("a node whose login was fixed tries again although its peers keep failing to connect")
    func fixedLogin() throws {
        let simulation = EgressTests.cluster()
        for node in 0..<3 { simulation.setBarrier(node == 1 ? .badCredentials : .refused, from: node, to: "up1") }
        let id = try #require(simulation.send(to: ["r@up1.example"]))
        simulation.run(for: .seconds(10))
        simulation.setBarrier(nil, from: 1, to: "up1")
        simulation.run(for: .seconds(270))
        #expect(simulation.deliveryCount(of: id) == 1)
    }

    @Test("mail that has another working upstream stays where it is")
    func otherUpstream() throws {
        let simulation = EgressTests.cluster(upstreams: 2)
        simulation.setBarrier(.refused, from: 0, to: "up1")
        #expect(try EgressTests.longestDelay(simulation, to: ["r@example.net"], seconds: 10) < .seconds(1))
        #expect(simulation.totals.takeovers == 0)
    }

    @Test("a handover waits for a slow reply from an upstream that works")
    func slowReply() throws {
        let simulation = EgressTests.cluster(upstreams: 2)
        simulation.setBarrier(.refused, from: 0, to: "up2")
        simulation.delayFinalDotReplies(by: .seconds(20))
        simulation.send(to: ["r@up1.example"])
        let stranded = try #require(simulation.send(to: ["r@up2.example"]))
        simulation.run(for: .seconds(18))
        #expect(simulation.owner(of: stranded) == 0)
        simulation.run(for: .seconds(5))
        #expect(simulation.deliveryCount(of: stranded) == 1)
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("connections that hang in a black hole do not hold up the handover", arguments: [1, 20])
    func hangingConnections(limit: Int) throws {
        let simulation = EgressTests.cluster { $0.upstreams[0].maximumConnections = limit }
        _ = try EgressTests.longestDelay(simulation, to: ["r@up1.example"], seconds: 5)
        simulation.setBarrier(.blackHole, from: 0, to: "up1")
        #expect(try EgressTests.longestDelay(simulation, to: ["r@up1.example"], seconds: 5) < .seconds(25))
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("a transaction pipelined behind an unanswered final dot is handed over, and is not uncertain")
    func behindLostReply() throws {
        let simulation = EgressTests.cluster { $0.upstreams[0].maximumConnections = 1 }
        simulation.delayFinalDotReplies(by: .seconds(2))
        let ids = try (0..<3).map { _ in try #require(simulation.send(to: ["r@up1.example"])) }
        for _ in 0..<100 where simulation.deliveryCount(of: ids[0]) == 0 { simulation.run(for: .milliseconds(100)) }
        simulation.setBarrier(.blackHole, from: 0, to: "up1")
        simulation.run(for: .seconds(35))
        #expect(ids.map { simulation.deliveryCount(of: $0) } == [1, 1, 1])
        #expect(simulation.violation == nil)
    }

    @Test("a journal resumes delivery if its successor dies during the handover")
    func successorDies() throws {
        let simulation = EgressTests.cluster(upstreams: 2)
        for node in [0, 2] { simulation.setBarrier(.refused, from: node, to: "up2") }
        simulation.delayFinalDotReplies(by: .seconds(10))
        let slow = try #require(simulation.send(to: ["r@up1.example"]))
        let stranded = try #require(simulation.send(to: ["r@up2.example"]))
        simulation.run(for: .seconds(7))
        simulation.kill(1)
        simulation.run(for: .seconds(10))
        #expect(simulation.isFinished(slow) && simulation.owner(of: stranded) == 0)
        simulation.start(1)
        simulation.run(for: .seconds(15))
        #expect(simulation.deliveryCount(of: stranded) == 1)
        EgressTests.expectCleanEnd(simulation)
    }

    @Test("the liveness invariant catches a node without the handover")
    func mutant() {
        #expect(Simulation.scenario(without: "no-egress-handover")?.violation?.hasPrefix("I11") == true)
    }
}
