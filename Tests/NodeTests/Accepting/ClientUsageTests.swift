import Primitives
import TestSupport
import Testing

@testable import Node

/// A minute of the wall clock, and so many seconds.
private func at(_ minute: Int64, _ seconds: Double = 0) -> WallTime {
    WallTime(milliseconds: 1_790_000_040_000 + minute * 60_000 + Int64(seconds * 1000))
}

private func rate(_ text: String) throws -> Rate { try #require(Rate(text: text)) }

@Suite("What clients use, over the whole cluster", .timeLimited)
struct ClientUsageTests {
    private let ann = ClientUsage.Client.address("192.0.2.1")
    private let bob = ClientUsage.Client.reportRecipient("bob.example")

    @Test("a limit is what a client may have in a period, however it spreads it")
    func sliding() throws {
        let limit = try rate("60/m")
        var usage = ClientUsage()
        for _ in 0..<60 { #expect(usage.reserve(.messages, of: ann, within: [limit], at: at(0, 30)) == nil) }
        #expect(usage.reserve(.messages, of: ann, within: [limit], at: at(0, 59)) == limit)
        // Of the minute before counts what is left of it: after 15 s three quarters.
        var taken = 0
        while usage.reserve(.messages, of: ann, within: [limit], at: at(1, 15)) == nil { taken += 1 }
        #expect(taken == 15)
        #expect(usage.used(.messages, of: ann, per: limit.period, at: at(3)) == 0)
        #expect(usage.reserve(.messages, 60, of: ann, within: [limit], at: at(3)) == nil)
        #expect(
            usage.reserve(.messages, 61, of: bob, within: [limit], at: at(3)) == limit, "more at once than in a period")
        #expect(usage.used(.messages, of: bob, per: limit.period, at: at(3)) == 0, "what is refused is not counted")
    }

    @Test("a clock that goes back gives nobody anything")
    func clock() throws {
        let limit = try rate("10/m")
        var usage = ClientUsage()
        #expect(usage.reserve(.errors, 10, of: ann, within: [limit], at: at(5)) == nil)
        #expect(usage.reserve(.errors, of: ann, within: [limit], at: at(2)) == limit)
    }

    @Test("what is open is counted until it is closed")
    func open() {
        var usage = ClientUsage()
        #expect(usage.admitConnection(by: ann, limit: 2) == true)
        #expect(usage.admitConnection(by: ann, limit: 2) == true)
        #expect(usage.admitConnection(by: ann, limit: 2) == false)
        #expect(usage.admitConnection(by: bob, limit: 2) == true)
        usage.releaseConnection(by: ann)
        #expect(usage.admitConnection(by: ann, limit: 2) == true)
        #expect(usage.connectionCount(by: ann) == 2)
    }

    @Test("three nodes hold one limit together, but for what was not worth telling")
    func together() throws {
        let names = ["a", "b", "c"]
        let limit = try rate("120/m")
        var usages = names.map { _ in ClientUsage() }
        for node in usages.indices { usages[node].updateNodes(alive: names) }
        var taken = 0
        var opened = 0
        for round in 0..<200 {
            for node in usages.indices {
                let now = at(0, Double(round) / 10)
                if usages[node].reserve(.connections, of: ann, within: [limit], at: now) == nil { taken += 1 }
                if usages[node].admitConnection(by: bob, limit: 30) { opened += 1 }
            }
            for (node, name) in names.enumerated() {
                let value = usages[node].makeGossipValue(at: at(0, Double(round) / 10)) ?? []
                for other in usages.indices where other != node { usages[other].replacePeerCounts(from: name, value) }
            }
        }
        #expect((120...123).contains(taken))
        #expect((30...33).contains(opened))
        // A node that died has no connections.
        usages[0].updateNodes(alive: ["a"])
        #expect(usages[0].connectionCount(by: bob) < opened)
    }

    @Test("few of many clients are told: those nearest to their limits")
    func bounded() throws {
        let limit = try rate("1000/h")
        var usage = ClientUsage()
        usage.updateNodes(alive: ["a", "b"])
        for number in 1...900 {
            usage.add(.errors, number, of: .address("10.0.0.\(number)"), within: [limit], at: at(0))
        }
        var other = ClientUsage()
        other.updateNodes(alive: ["a", "b"])
        other.replacePeerCounts(from: "a", usage.makeGossipValue(at: at(0)) ?? [])
        #expect(other.used(.errors, of: .address("10.0.0.900"), per: limit.period, at: at(0)) == 900)
        #expect(other.used(.errors, of: .address("10.0.0.600"), per: limit.period, at: at(0)) == 0)
    }

    @Test("an attack from everywhere fills the table to its bound, and it empties when that is over", .fullOnly)
    func flood() throws {
        let limit = try rate("10/m")
        var usage = ClientUsage()
        for number in 0..<ClientUsage.maximumCounters + 10 {
            usage.add(.errors, of: .address("\(number)"), within: [limit], at: at(0))
        }
        let beyond = ClientUsage.Client.address("\(ClientUsage.maximumCounters + 5)")
        #expect(usage.used(.errors, of: beyond, per: limit.period, at: at(0)) == 0)
        usage.add(.errors, of: beyond, within: [limit], at: at(3))
        #expect(usage.used(.errors, of: beyond, per: limit.period, at: at(3)) == 1)
    }

    @Test("rubbish from a peer is passed over", arguments: [[], [9], [1, 0, 200], [1, 7, 1, 65, 1, 1, 1, 1, 1]])
    func rubbish(_ value: [UInt8]) {
        var usage = ClientUsage()
        usage.updateNodes(alive: ["a", "b"])
        usage.replacePeerCounts(from: "b", value)
        #expect(usage.connectionCount(by: ann) == 0)
    }
}
