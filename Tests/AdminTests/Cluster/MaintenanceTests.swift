import Cluster
import FoundationEssentials
import Primitives
import TestSupport
import Testing

@testable import Admin
@testable import AdminTypes
@testable import ClusterStatus
@testable import Node
@testable import NodeServices

@Suite("Commands upon nodes and the cluster", .timeLimited)
struct MaintenanceTests {
    private let cluster = FixedCluster()

    @Test("a drain is a record with who and why; resume removes it; unknown nodes are refused")
    func drain() async throws {
        let body = #"{"by":"ann","reason":"new disk"}"#
        let done: DoneAnswer = try await post("/api/v1/nodes/b/drain", body, cluster.api("a")).decoded()
        #expect(done.text == "b is handing over its journals")
        let value = cluster["a"].state.withLock { $0.records["drain/b"] }
        let words = try JSONDecoder().decode([String: String].self, from: Data(try #require(value)))
        #expect(words == ["by": "ann", "reason": "new disk", "at": "2026-11-24T12:04:31.123Z"])
        for name in ["a", "b", "c"] { cluster[name].state.withLock { $0.status.drainedNodes = ["b"] } }
        #expect(
            await post("/api/v1/nodes/b/drain", "", cluster.api("a")).text.contains("a drain was already requested"))
        #expect(await post("/api/v1/nodes/b/resume", "", cluster.api("a")).status == 200)
        #expect(cluster["a"].state.withLock { $0.records.isEmpty })
        #expect(await post("/api/v1/nodes/moon/drain", "", cluster.api("a")).status == 404)
        #expect(await post("/api/v1/nodes/moon/resume", "", cluster.api("a")).status == 404)
    }

    @Test("what no majority knows yet is not done, and says so")
    func tooFew() async {
        cluster["a"].state.withLock { $0.recorded = .unanswered }
        let answer = await post("/api/v1/nodes/b/drain", "", cluster.api("a"))
        #expect(answer.status == 503 && answer.text.contains("a majority of the nodes"))
        cluster["a"].state.withLock { $0.recorded = .refused("too many records") }
        #expect(await post("/api/v1/upstreams/ses/disable", "", cluster.api("a")).status == 409)
    }

    @Test("drain --check: safe with three, not with two, and never the only one")
    func check() async throws {
        var check: DrainCheckAnswer = try await get("/api/v1/nodes/b/drain", cluster.api("a")).decoded()
        #expect(check.safe && check.reasons == [] && check.journals == 1 && check.liveNodesAfter == 2)
        cluster.kill("c")
        check = try await get("/api/v1/nodes/b/drain", cluster.api("a")).decoded()
        #expect(!check.safe)
        #expect(check.reasons.first == "1 of 3 nodes would be left, but 2 are needed")
        #expect(check.reasons.last == "3 messages would wait: 3 journals have no majority of copies without b")
        let alone = AdminAPI(FixedSource().features, requestOrigin: .unixSocket)
        check = try await get("/api/v1/nodes/a/drain", alone).decoded()
        #expect(check.reasons == ["no other node is serving, so no node would accept mail"])
        #expect(await get("/api/v1/nodes/moon/drain", alone).status == 404)
    }

    @Test("only a node that is gone can be forgotten")
    func forget() async {
        let refused = await post("/api/v1/nodes/c/forget", "", cluster.api("a"))
        #expect(refused.status == 409 && refused.text.contains("c is still running"))
        cluster.kill("c")
        #expect(await post("/api/v1/nodes/c/forget", "", cluster.api("a")).status == 200)
        #expect(cluster["a"].state.withLock { $0.forgotten } == ["c"])
        #expect(await post("/api/v1/nodes/moon/forget", "", cluster.api("a")).status == 404)
    }

    @Test("a second machine renewed too early would lose mail: drain --check says how much")
    func checkWhileHealing() async throws {
        for name in ["a", "b", "c"] {
            cluster[name].state.withLock { state in
                for index in state.status.journals.indices {
                    state.status.journals[index].copies[0].replica = FixedSource.replica("a", disk: 7)
                    state.status.journals[index].copies[0].isAlive = false
                }
            }
        }
        let check: DrainCheckAnswer = try await get("/api/v1/nodes/b/drain", cluster.api("a")).decoded()
        #expect(!check.safe)
        #expect(
            check.reasons.last
                == "3 messages would be lost with the disk of b, because copies lost on other nodes are still being "
                + "rebuilt; wait for them with: baton wait --for can-lose-one")
    }

    @Test("an empty journal that lacks a copy is unsafe only if a broadcast needs it", arguments: [true, false])
    func pausedBroadcast(hasBroadcast: Bool) async throws {
        let members = [FixedSource.replica("a", disk: 7), FixedSource.replica("b"), FixedSource.replica("c")]
        cluster["b"].state.withLock {
            var journal = FixedSource.journal(9, .owner, owner: members[1], on: members, unfinished: 0)
            (journal.isSealed, journal.hasProducer) = (true, hasBroadcast)
            $0.status.journals.append(journal)
        }
        let status: StatusAnswer = try await get("/api/v1/status", cluster.api("a")).decoded()
        #expect(status.copies.mayFail == (hasBroadcast ? 0 : 1))
        let check: DrainCheckAnswer = try await get("/api/v1/nodes/b/drain", cluster.api("a")).decoded()
        #expect(check.safe == !hasBroadcast)
    }

    @Test("journals without a majority go on without what is lost for good, once exactly that is confirmed")
    func salvage() async throws {
        var plan: SalvageAnswer = try await get("/api/v1/salvage", cluster.api("a")).decoded()
        #expect(plan.journals == 0 && plan.lost.isEmpty)
        let none = String(decoding: try JSONEncoder().encode(SalvageRequest(lost: [])), as: UTF8.self)
        #expect(await post("/api/v1/salvage", none, cluster.api("a")).status == 409)
        cluster.kill("b")
        cluster.kill("c")
        let uncertain = MessageID(ULID(high: 1, low: 1))
        cluster["a"].state.withLock { $0.undecided = [uncertain] }
        plan = try await get("/api/v1/salvage", cluster.api("a")).decoded()
        #expect(plan.lostNodes == ["b", "c"] && plan.journals > 0 && plan.messages > 0)
        #expect(plan.uncertain == [uncertain.description] && plan.lost.allSatisfy { $0.heard != nil })
        #expect(await post("/api/v1/salvage", none, cluster.api("a")).status == 409)
        let all = String(decoding: try JSONEncoder().encode(SalvageRequest(lost: plan.lost)), as: UTF8.self)
        let done: DoneAnswer = try await post("/api/v1/salvage", all, cluster.api("a")).decoded()
        #expect(done.text == "recovered \(plan.messages) messages without b and c")
        #expect(cluster["a"].state.withLock { $0.givenUp } == [FixedSource.replica("b"), FixedSource.replica("c")])
    }

    @Test("an exported message is queued with its envelope, whole; what is no message is refused")
    func importing() async throws {
        var request = ImportRequest(
            id: "01J", sender: "", recipients: ["a@example.net"], content: Data("Subject: x\r\n\r\n.\r\n".utf8))
        request.hold = "it may have been delivered"
        let body = String(decoding: try JSONEncoder().encode(request), as: UTF8.self)
        let answer: ImportAnswer = try await post("/api/v1/queue/import", body, cluster.api("a")).decoded()
        #expect(answer.id == MessageID(ULID(high: 9, low: 1)).description)
        let taken = try #require(cluster["a"].state.withLock { $0.imported.first })
        #expect(taken.recipients == ["a@example.net"] && taken.holds.joined().map(\.reason) == [request.hold])
        #expect(taken.content == Array("Subject: x\r\n\r\n.\r\n".utf8))
        #expect(await post("/api/v1/queue/import", "{}", cluster.api("a")).status == 400)
    }

    @Test("a version is final when the node says so; else its reason is told")
    func finalize() async {
        cluster["a"].state.withLock { $0.recorded = .refused("c speaks 4-4: upgrade it first") }
        let refused = await post("/api/v1/cluster/finalize", #"{"version":5}"#, cluster.api("a"))
        #expect(refused.status == 409 && refused.text.contains("c speaks 4-4: upgrade it first"))
        cluster["a"].state.withLock { $0.recorded = .done }
        #expect(await post("/api/v1/cluster/finalize", #"{"version":5}"#, cluster.api("a")).status == 200)
        #expect(cluster["a"].state.withLock { $0.finalized } == [5, 5])
        for body in ["{}", #"{"version":0}"#, #"{"version":-1}"#] {
            #expect(await post("/api/v1/cluster/finalize", body, cluster.api("a")).status == 400)
        }
    }

    @Test("status tells which version is written, and who keeps the nodes from a newer one")
    func version() async throws {
        func version() async throws -> VersionAnswer {
            let status: StatusAnswer = try await get("/api/v1/status", cluster.api("a")).decoded()
            #expect(
                status.problems.contains { $0.name == "version-skew" }
                    == (status.version.newest != status.version.active))
            return status.version
        }
        #expect(try await version() == VersionAnswer(active: 4, newest: 4, keptBackBy: []))
        for name in ["a", "b"] {
            cluster[name].state.withLock { $0.status.versions = VersionGate(readableVersions: 4...5) }
        }
        #expect(try await version() == VersionAnswer(active: 4, newest: 5, keptBackBy: ["c (4-4)"]))
        cluster["c"].state.withLock { $0.status.versions = VersionGate(readableVersions: 4...5) }
        #expect(try await version() == VersionAnswer(active: 4, newest: 5, keptBackBy: []))
        // Finalized: b has yet to change to it.
        for name in ["a", "c"] {
            cluster[name].state.withLock { $0.status.versions = VersionGate(readableVersions: 4...5, diskVersion: 5) }
        }
        #expect(try await version() == VersionAnswer(active: 4, newest: 5, keptBackBy: ["b (4-5)"]))
        cluster["b"].state.withLock { $0.status.versions = VersionGate(readableVersions: 4...5, diskVersion: 5) }
        #expect(try await version() == VersionAnswer(active: 5, newest: 5, keptBackBy: []))
    }

    @Test("status asks to finalize a new cluster that has not finalized itself after a minute", arguments: [5, 61])
    func newCluster(seconds: Int) async throws {
        let cluster = FixedCluster()
        for name in ["a", "b", "c"] {
            cluster[name].state.withLock {
                $0.status.versions = VersionGate(readableVersions: 4...5, isNewCluster: true)
                $0.facts.uptime = .seconds(seconds)
            }
        }
        let status: StatusAnswer = try await get("/api/v1/status", cluster.api("a")).decoded()
        #expect(status.version.automatic == true)
        #expect(status.problems.contains { $0.name == "version-skew" } == (seconds > 60))
    }

    @Test("events of all nodes by time, from where the last answer ended")
    func events() async throws {
        for (name, second) in [("a", 2), ("b", 1)] {
            cluster[name].state.withLock {
                $0.events = [1, 2].map { number in
                    .init(
                        sequence: number, time: "2026-11-24T12:00:0\(second + Int(number)).000Z", node: name,
                        name: "peer-up", text: "\(name)\(number)")
                }
            }
        }
        let all: ClusterEventsAnswer = try await get("/api/v1/events", cluster.api("c")).decoded()
        #expect(all.events.map(\.text) == ["b1", "a1", "b2", "a2"])
        #expect(all.cursor == "a=2,b=2")
        let rest: ClusterEventsAnswer = try await get("/api/v1/events", cluster.api("c"), query: [("after", "a=1,b=2")])
            .decoded()
        #expect(rest.events.map(\.text) == ["a2"] && rest.cursor == "a=2,b=2")
        #expect(await get("/api/v1/events", cluster.api("c"), query: [("after", "rubbish")]).status == 400)
    }

    @Test("leases name the owner, and its time only where it is known")
    func leases() async throws {
        let answer: LeasesAnswer = try await get("/api/v1/leases", cluster.api("c")).decoded()
        #expect(answer.leases.map(\.owner) == ["a", "b", "c"] && answer.leases.allSatisfy { $0.leaseSeconds == 2 })
        let own: LeasesAnswer = try await get("/api/v1/leases", cluster.api("c"), query: [("scope", "local")]).decoded()
        #expect(own.leases.map(\.leaseSeconds) == [nil, nil, 2])
        let nodes: NodesAnswer = try await get("/api/v1/nodes", cluster.api("c")).decoded()
        #expect(nodes.nodes.count == 3)
    }

    @Test("every node examines itself; one that does not answer is a failure, and so is a clock apart")
    func examination() async throws {
        cluster["b"].state.withLock { $0.status.time = FixedSource.time + .seconds(60) }
        cluster.kill("c")
        let answer: ExaminationAnswer = try await get("/api/v1/examination", cluster.api("a")).decoded()
        #expect(
            answer.lines.map { "\($0.node) \($0.result.rawValue) \($0.check)" } == [
                "a pass sync", "b pass sync", "b fail clock", "c fail answer",
            ])
    }
}

@Suite("Small readers", .timeLimited)
struct ReaderTests {
    @Test("a time is read as it was written", arguments: [0, 951_782_400_123, 1_795_521_871_123, 4_102_444_799_999])
    func times(_ milliseconds: Int64) {
        let time = WallTime(milliseconds: milliseconds)
        #expect(WallTime(rfc3339: time.rfc3339) == time)
        #expect(WallTime(rfc3339: "yesterday") == nil)
        #expect(WallTime(rfc3339: "2026-13-24T12:04:31.123Z") == nil)
    }
}
