import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Simulator

@Suite("a burst for a server that limits its rate", .timeLimited)
struct BurstTests {
    struct Burst: CustomTestStringConvertible, Sendable {
        let testDescription: String
        var setup = World.Setup.relayHost
        let count: Int
        let recipient: @Sendable (Int) -> String
        var pattern = Trouble.Pattern.rateLimit(5)
        var reply = ["451", "4.7.1", "Rate limit exceeded, try again later"]
        var stage = Stage.rcpt
        /// The seconds that the limit itself takes.
        var ideal = 39.0
    }

    private static let account = Burst(
        testDescription: "the account", count: 600, recipient: { "r\($0)@firm\($0 % 6).example" },
        pattern: .rateLimit(14), reply: ["454", "", "Throttling failure: Maximum sending rate exceeded."],
        stage: .finalDot, ideal: 42)
    private static let perMinute = Burst(
        testDescription: "30 a minute", count: 300, recipient: { "r\($0)@firm\($0 % 100).example" },
        pattern: .minuteLimit(30), ideal: 540)
    private static let others = [
        Burst(testDescription: "a provider", count: 200, recipient: { "r\($0)@gmail.com" }),
        Burst(testDescription: "a small domain", count: 200, recipient: { "r\($0)@firm.example" }),
        Burst(testDescription: "direct delivery", setup: .direct, count: 200, recipient: { "r\($0)@firm1.example" }),
        Burst(
            testDescription: "unknown words", count: 200, recipient: { "r\($0)@firm\($0 % 100).example" },
            reply: ["451", "4.0.0", "Not today"]),
        Burst(
            testDescription: "one mailbox", count: 40, recipient: { _ in "ops@gmail.com" }, pattern: .rateLimit(1),
            reply: ["450", "4.2.1", "The user you are trying to contact is receiving mail too quickly"]),
    ]

    /// Returns the seconds until each delivery, in order, and the number of refusals.
    private func run(_ burst: Burst, nodes: Int, connections: Int = 20, seed: UInt64) throws -> ([Double], Int) {
        var configuration = Plan.configuration(upstreams: 1, seed: seed)
        configuration.upstreams[0].maximumConnections = connections
        if burst.setup == .direct {
            (configuration.upstreams[0].kind, configuration.upstreams[0].addresses) = (.mx, [])
        }
        if nodes > 1 { (configuration.replicas, configuration.lease) = (nodes, .seconds(5)) }
        let wording = try #require(Wording(row: (burst.reply + ["", "", "rate-limited"]).map { $0[...] }))
        let limit = Trouble(
            scope: .everything, pattern: burst.pattern, symptom: .reply(wording), stage: burst.stage,
            period: .zero..<Duration.seconds(burst.ideal * 4))
        let mail = (0..<burst.count).map {
            World.Mail(at: .milliseconds(2) * $0, sender: "app@example.com", recipients: [burst.recipient($0)])
        }
        let simulation = WorldRun.run(
            World(setup: burst.setup, nodeCount: nodes, configuration: configuration, mail: mail, troubles: [limit]),
            seed: seed)
        let world = try #require(simulation.world)
        let deliveries = simulation.oracle.messages.values.flatMap { $0.recipients.flatMap(\.deliveries) }
        try #require(simulation.violation == nil && deliveries.count == burst.count)
        return (deliveries.map { ($0.at - world.start).inSeconds }.sorted(), world.servers.hits.count)
    }

    @Test("an account's batch leaves at about its rate, with few refusals", arguments: [1, 3], [3, 20])
    func batch(nodes: Int, connections: Int) throws {
        for seed: UInt64 in scaled([1], full: [1, 2, 3]) {
            let (times, refusals) = try run(Self.account, nodes: nodes, connections: connections, seed: seed)
            #expect(refusals <= 100 && times[594] < 75)
        }
    }

    @Test(
        "any other takes at most twice the limit's own time, or three times on three nodes", arguments: others, [1, 3])
    func other(burst: Burst, nodes: Int) throws {
        for seed: UInt64 in scaled([1], full: [1, 2, 3]) {
            let (times, refusals) = try run(burst, nodes: nodes, seed: seed)
            #expect(times[burst.count - 1] <= burst.ideal * (nodes == 1 ? 2 : 3))
            #expect(refusals <= burst.count * (nodes + 1))
        }
    }

    @Test("a limit of 30 a minute takes at most half as long again", arguments: [1, 3])
    func minuteLimit(nodes: Int) throws {
        for seed: UInt64 in scaled([1], full: [1, 2, 3]) {
            let (times, refusals) = try run(Self.perMinute, nodes: nodes, seed: seed)
            #expect(times[299] <= Self.perMinute.ideal * 1.5 && refusals <= 300)
        }
    }
}
