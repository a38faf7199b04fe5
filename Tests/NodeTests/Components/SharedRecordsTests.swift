import Cluster
import Journal
import Primitives
import Routing
import SMTP
import Testing

@testable import Node

@Suite(.timeLimited)
struct SharedRecordsTests: ComponentTests {
    @Test("a version is written only after the disk is marked, which is asked for once")
    func adoption() {
        var versions = ClusterVersionNegotiator(VersionGate(readableVersions: 4...5, diskVersion: 4))
        var turn = Turn(at: time(0))
        func advance() { versions.advance(makeCluster(), ClusterRecords(me: disk("a")), configuration, &turn) }
        advance()
        #expect(turn.effects.isEmpty)
        versions.recordActive(atPeer: 5)
        advance()
        advance()
        #expect(turn.effects.count == 1 && !versions.mayWrite(5))
        versions.recordDiskVersion(5)
        advance()
        #expect(versions.mayWrite(5))
    }

    @Test("a write is not confirmed before it is stored")
    func confirmation() throws {
        var records = ClusterRecords(me: disk("a"))
        var exchange = RecordsExchange(at: start)
        var turn = Turn(at: time(0))
        let version = try records.set([RecordWrite(key: "drain/a", value: [1])], at: time(0).wall)
        exchange.awaitMajority(for: version, Ticket(1), ignoringDeadNodes: false)
        exchange.confirmWrites(records, known: [], alive: [], members: [], &turn)
        #expect(exchange.hasWaitingWrites)
        let writing = records.takeNextFileWrite()
        records.markStored(through: try #require(writing).mark)
        exchange.confirmWrites(records, known: [], alive: [], members: [], &turn)
        #expect(!exchange.hasWaitingWrites && turn.effects.count == 1)
    }

    @Test("gossip is news once, until it is read again")
    func news() {
        var cluster = makeCluster()
        cluster.publishGossip("zone", [1])
        var sharing = RoutingExchange(at: start)
        func keys() -> [String] { sharing.takeUnreadGossip(of: disk("a"), cluster.gossip).map(\.key) }
        #expect(keys() == ["zone"])
        #expect(keys() == [])
        sharing.rereadGossip()
        #expect(keys() == ["zone"])
    }

    @Test(
        "members that only a peer has met count against the majority", arguments: [("a b c", true), ("a b c d", false)])
    func majority(members names: String, hasMajority: Bool) {
        var members = Members()
        members.updateMajority(alive: ["a", "b"], announced: [Array("a b".utf8), Array(names.utf8)])
        #expect(members.hasMajority == hasMajority)
    }
}
