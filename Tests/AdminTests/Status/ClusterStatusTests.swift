import Primitives
import TestSupport
import Testing

@testable import Admin
@testable import AdminTypes
@testable import ClusterStatus
@testable import Node
@testable import NodeServices

@Suite("The status of a cluster", .timeLimited)
struct ClusterStatusTests {
    private func status(_ cluster: FixedCluster, _ node: String = "a") async throws -> StatusAnswer {
        try await get("/api/v1/status", cluster.api(node)).decoded()
    }

    @Test("all well: sums, who sees whom, and the fault tolerance left, the same from any node")
    func healthy() async throws {
        let cluster = FixedCluster()
        for name in ["a", "b", "c"] {
            let status = try await status(cluster, name)
            #expect(status.summary == "healthy: accepting and delivering · every message on 3 disks · 1 node may fail")
            #expect(status.from == name)
            #expect(status.nodes.map(\.name) == ["a", "b", "c"])
            #expect(status.nodes.map(\.seenBy) == [["b", "c"], ["a", "c"], ["a", "b"]])
            #expect(status.nodes.map(\.journals) == [1, 1, 1])
            #expect(status.queue.messages == 3)
            #expect(status.queue.held == 18)
            #expect(status.upstreams.map(\.connections) == [60, 60])
            #expect(status.silent == [] && status.problems == [] && status.warnings == 0)
            #expect(status.copies.majority && status.copies.liveNodes == 3 && status.copies.needed == 2)
        }
    }

    @Test("mail that a claimant has yet to fetch is counted, and reported as delayed")
    func laggingClaimant() async throws {
        let (cluster, members) = (FixedCluster(), ["a", "b", "c"].map { FixedSource.replica($0) })
        for name in ["a", "b", "c"] {
            let journal = FixedSource.journal(
                9, name == "a" ? .claiming : .replica, owner: members[0], on: members, unfinished: name == "c" ? 5 : 0)
            cluster[name].state.withLock { $0.status.journals.append(journal) }
        }
        let status = try await status(cluster)
        #expect(status.queue.messages == 3 + 5)
        #expect(status.problems.map(\.name) == ["journal-ownerless"])
    }

    @Test("journals that a node reports in groups arrive unchanged")
    func groupedJournals() async throws {
        var report = try await status(FixedCluster())
        let samples = report.journals
        report.journals = (0..<300).map { number in
            var journal = samples[number % samples.count]
            (journal.id, journal.unfinished) = ("\(1000 + number)", number)
            (journal.epoch, journal.bytes, journal.committed) = (UInt64(number + 1), .max - UInt64(number), 7)
            journal.leaseSeconds = number % 2 == 0 ? nil : Double(number) / 7
            journal.copies[1].acknowledged = number % 5 == 0 ? nil : UInt64(number * 3)
            journal.joining = number == 8 ? journal.copies[0] : nil
            return journal
        }
        var grouped = report
        grouped.groupJournals()
        #expect(grouped.journals.isEmpty && grouped.journalGroups?.count ?? .max <= 4 * samples.count + 1)
        grouped.ungroupJournals()
        grouped.journals.sort { $0.id < $1.id }
        #expect(grouped == report)
    }

    @Test("a node that has just started says so, instead of reporting an outage", arguments: [1, 3])
    func starting(seconds: Int) async throws {
        let cluster = FixedCluster()
        for name in ["b", "c"] { cluster.kill(name) }
        cluster["a"].state.withLock { $0.facts.uptime = .seconds(seconds) }
        let status = try await status(cluster)
        #expect(status.problems.contains { $0.kind == .noMajority } == (seconds == 3))
        #expect((status.summary == "starting: a is looking for the other nodes") == (seconds == 1))
    }

    @Test("a node was killed: named with what it costs, and its journals are its heir's")
    func killed() async throws {
        let cluster = FixedCluster()
        cluster.kill("c")
        cluster["a"].state.withLock {
            $0.status.takeovers = [
                .init(
                    journal: JournalID(ULID(high: 0, low: 2)), epoch: 13, from: "c", at: FixedSource.time,
                    messages: 1388,
                    uncertain: 3, timeToFirstDelivery: .milliseconds(210))
            ]
        }
        let status = try await status(cluster, "b")
        #expect(status.summary == "degraded: accepting and delivering · every message on 2 disks · 0 nodes may fail")
        #expect(status.silent == ["c"])
        let down = try #require(status.nodes.last)
        #expect(down.state == "down" && down.provedDead && down.seenBy == [] && down.copyLagBytes == 3 * (41 << 20))
        #expect(status.takeovers.map(\.to) == ["a"])
        let problem = try #require(status.problems.first)
        #expect(problem.name == "node-down")
        #expect(
            problem.summary == "c has been unreachable for 8.0 s (last seen 12:04:23Z; its port refuses connections)")
        #expect(
            problem.effect
                == "2 copies instead of 3; if a or b fails too, mail is refused until a node returns")
        #expect(problem.automaticAction == "moved c's leases to a; c catches up automatically when it returns")
        #expect(
            problem.remedy == "restart it on c: systemctl start baton · if permanently lost: baton node forget c"
        )
        #expect(status.problems.count == 1)
    }

    @Test("without a majority it answers all the same, and says so")
    func noMajority() async throws {
        let cluster = FixedCluster()
        cluster.kill("c")
        cluster.kill("b")
        cluster["a"].state.withLock {
            $0.status.isReady = false
            $0.status.peers = ["b", "c"].map { FixedSource.peer(FixedSource.replica($0), silentFor: .seconds(60)) }
        }
        let status = try await status(cluster)
        #expect(
            status.summary == "degraded: neither accepting nor delivering · 1 of 3 nodes alive, 2 needed")
        #expect(status.problems.count == 1)
        #expect(status.allProblems.map(\.name) == ["no-majority", "node-down", "node-down", "delivery-stalled"])
        #expect(status.problems[0].remedy.hasPrefix("a may be cut off: run baton status on b or c"))
        #expect(!status.copies.majority)
    }

    @Test("a node that has not met enough others says how many it knows")
    func tooFew() async throws {
        let source = FixedSource()
        source.state.withLock {
            $0.facts.replicaCount = 3
            $0.status.isReady = false
        }
        let status: StatusAnswer = try await get(
            "/api/v1/status", AdminAPI(source.features, requestOrigin: .unixSocket)
        ).decoded()
        #expect(status.summary.hasSuffix("1 of 3 nodes known"))
        #expect(status.problems.map(\.name) == ["too-few-nodes"])
        #expect(
            status.problems[0].effect.hasPrefix("no mail is accepted until this node has connected to more"))
    }

    @Test("after a node is forgotten, mail is accepted with fewer copies")
    func forgotten() async throws {
        let cluster = FixedCluster()
        cluster.kill("c")
        for name in ["a", "b"] {
            cluster[name].state.withLock { state in
                for index in state.status.peers.indices where state.status.peers[index].replica.node == "c" {
                    state.status.peers[index].isForgotten = true
                }
            }
        }
        let status = try await status(cluster)
        #expect(status.nodes.map(\.name) == ["a", "b"])
        #expect(status.summary == "degraded: accepting and delivering · every message on 2 disks · 0 nodes may fail")
        #expect(status.problems.map(\.name) == ["too-few-nodes", "copy-lacking"])
        #expect(status.problems[0].effect == "new mail gets 2 copies instead of 3")
    }

    @Test("one that is alive but does not answer is named, and not waited for", arguments: [5, 0])
    func silent(deliveredByOthers: Int) async throws {
        let cluster = FixedCluster()
        cluster["a"].state.withLock { $0.peers["b"] = nil }
        cluster["c"].state.withLock { $0.status.flow.all.inTime = deliveredByOthers }
        let status = try await status(cluster)
        #expect(status.silent == ["b"])
        #expect(status.nodes[1].state == "no answer" && status.nodes[1].seenBy == ["a", "c"])
        #expect(status.problems.map(\.name) == ["no-answer"])
        #expect(status.verdict == (deliveredByOthers > 0 ? .healthy : .degraded) && status.warnings == 1)
        let words =
            deliveredByOthers > 0
            ? "healthy, 1 warning: accepting and delivering" : "degraded: accepting, delivery unknown"
        #expect(status.summary == "\(words) · no response from b")
    }

    @Test("while a node is silent no other may stop, but that node itself may")
    func silentCountsAsStopped() async throws {
        let cluster = FixedCluster()
        cluster["a"].state.withLock { $0.peers["b"] = nil }
        let status = try await status(cluster)
        #expect(status.copies.mayFail == 0 && status.copies.limitedBy == "b did not respond")
        #expect(DrainCheckAnswer(status.nodes[1], status).safe)
        let other = DrainCheckAnswer(status.nodes[2], status)
        #expect(!other.safe && other.needsConfirmation == false)
        #expect(other.reasons.last == "b did not respond, and counts as stopped: try again, or run baton doctor")
    }

    @Test("no zone may fail while a node of another zone is silent", arguments: [[], ["b"]])
    func silentZone(silent: [String]) async throws {
        var status = try await status(FixedCluster())
        for index in status.nodes.indices { status.nodes[index].zone = "zone\(index)" }
        status.silent = silent
        #expect(ZonesAnswer(status)?.mayFail == silent.isEmpty)
    }

    @Test("two nodes without a connection are a partition, and no node may fail, although gossip still reaches both")
    func partialPartition() async throws {
        let cluster = FixedCluster()
        for (name, other) in [("a", "b"), ("b", "a")] {
            cluster[name].state.withLock { state in
                for index in state.status.peers.indices where state.status.peers[index].replica.node == other {
                    state.status.peers[index].isConnected = false
                }
            }
        }
        let status = try await status(cluster)
        #expect(status.verdict == .degraded && status.copies.mayFail == 0)
        #expect(status.problems.map(\.name) == ["none-may-fail", "partition"])
    }

    @Test("a copy that lags is a problem if that lasts, whatever the bytes", arguments: [true, false])
    func laggingCopy(lasts: Bool) async throws {
        let (cluster, members) = (FixedCluster(), ["a", "b", "c"].map { FixedSource.replica($0) })
        cluster["a"].state.withLock {
            var journal = FixedSource.journal(
                9, .owner, owner: members[0], on: members, behind: ["c": lasts ? 1 : 8 << 20])
            journal.copies[2].isBehind = lasts
            $0.status.journals.append(journal)
        }
        let status = try await status(cluster)
        #expect(status.copies.mayFail == 0)
        #expect(status.problems.map(\.name) == (lasts ? ["none-may-fail"] : []))
        #expect(DrainCheckAnswer(status.nodes[1], status).safe == !lasts)
    }

    @Test("a node with a stalled disk counts as failed")
    func stalledDisk() async throws {
        let cluster = FixedCluster()
        cluster["c"].state.withLock {
            $0.status.state = .stalled
            $0.status.problems = [
                Problem(
                    .diskStalled, severity: .degraded, summary: "s", effect: "e", automaticAction: "b", remedy: ["y"])
            ]
        }
        let status = try await status(cluster)
        #expect(status.summary == "degraded: accepting and delivering · every message on 2 disks · 0 nodes may fail")
        #expect(DrainCheckAnswer(status.nodes[0], status).liveNodesAfter == 1)
    }

    @Test("rubbish from a node is as good as no answer")
    func rubbish() async throws {
        let peers = PeerMessage.decode(response: Array("{\"status\":200}".utf8))
        #expect(peers == nil)
        #expect(PeerMessage.decode(request: []) == nil)
        let answer = await FixedSource().features.answer(peer: Array("rubbish".utf8))
        #expect(PeerMessage.decode(response: answer)?.status == 400)
    }

    @Test("clocks apart, versions apart, configurations apart, one-way networks: each has a name")
    func differences() async throws {
        let cluster = FixedCluster()
        cluster["b"].state.withLock {
            $0.status.time = FixedSource.time + .minutes(10)
            $0.status.peers.removeAll { $0.replica.node == "c" }
            $0.status.peers.append(FixedSource.peer(FixedSource.replica("c"), silentFor: .seconds(5)))
        }
        for source in cluster.nodes.values {
            source.state.withLock { state in
                for index in state.status.peers.indices {
                    let digest = state.status.peers[index].replica.node == "c" ? "2" : "1"
                    state.status.peers[index].gossipValues["configuration"] = Array(digest.utf8)
                }
            }
        }
        let status = try await status(cluster)
        #expect(Set(status.problems.map(\.name)) == ["clock", "partition", "none-may-fail", "configuration-skew"])
        #expect(status.problems.contains { $0.summary.hasPrefix("b is 10m 00s ahead of a") })
        #expect(status.problems.contains { $0.summary == "b cannot reach c" })
        #expect(status.nodes[2].seenBy == ["a"])

        for source in cluster.nodes.values {
            source.state.withLock { state in
                for index in state.status.peers.indices where state.status.peers[index].replica.node == "c" {
                    state.status.peers[index].gossipValues["version"] = Array("0.5.0".utf8)
                }
            }
        }
        cluster["a"].state.withLock { $0.peers["c"] = nil }
        let names = try await self.status(cluster).problems.map(\.name)
        #expect(names.contains("version-skew") && !names.contains("configuration-skew"))
    }

    @Test("a live peer of an unsupported release degrades the cluster", arguments: ["0.4.0", "0.5.0", "0.10.0"])
    func unsupportedRelease(release: String) async throws {
        let cluster = FixedCluster()
        for source in cluster.nodes.values {
            source.state.withLock { state in
                state.peers["c"] = nil
                for index in state.status.peers.indices where state.status.peers[index].replica.node == "c" {
                    state.status.peers[index].gossipValues["version"] = Array(release.utf8)
                }
            }
        }
        let problem = try #require(try await status(cluster).problems.first { $0.name == "version-skew" })
        #expect(problem.isDegraded == (release == "0.4.0"))
    }

    @Test("a wiped disk: its old journals lack a copy until they are retired")
    func wiped() async throws {
        let cluster = FixedCluster()
        let fresh = FixedSource.replica("c", disk: 2)
        for name in ["a", "b"] {
            cluster[name].state.withLock { $0.status.peers.append(FixedSource.peer(fresh)) }
            cluster[name].state.withLock { state in
                for index in state.status.peers.indices
                where state.status.peers[index].replica == FixedSource.replica("c") {
                    state.status.peers[index] = FixedSource.peer(FixedSource.replica("c"), silentFor: .seconds(30))
                }
                state.status.journals.removeLast()
            }
        }
        cluster["c"].state.withLock {
            $0.facts.disk = fresh.disk
            $0.status.journals = []
        }
        let status = try await status(cluster)
        #expect(status.nodes.map(\.name) == ["a", "b", "c"] && status.nodes.allSatisfy(\.alive))
        #expect(status.summary == "degraded: accepting and delivering · every message on 2 disks · 0 nodes may fail")
        #expect(status.problems.map(\.name) == ["none-may-fail", "copy-lacking"])
        let problem = try #require(status.problems.last)
        #expect(
            problem.summary == "healing: 2 of 2 journals, 100 MiB to go; they lost a copy with the former disk of c")
        #expect(status.copies.lackingJournals == 2)
        let journals: JournalsAnswer = try await get("/api/v1/journals", cluster.api("c")).decoded()
        #expect(journals.journals.allSatisfy { $0.copies.last?.lost == true && $0.owner != nil })
    }

    @Test("journals of one copy from before there were others are warned of")
    func singleCopy() async throws {
        let cluster = FixedCluster()
        cluster["a"].state.withLock {
            let me = FixedSource.replica("a")
            $0.status.journals.append(FixedSource.journal(9, .owner, owner: me, on: [me], unfinished: 12))
        }
        let status = try await status(cluster, "b")
        #expect(status.problems.map(\.name) == ["none-may-fail", "single-copy"])
        #expect(status.problems[1].effect == "12 messages would be lost with that disk")
        #expect(status.copies.fewest == 1 && status.copies.mayFail == 0)
    }

    @Test("what people switched off is said with how to undo it, and a problem of one node says which")
    func people() async throws {
        let cluster = FixedCluster()
        cluster["b"].state.withLock {
            $0.status.drainedNodes = ["b"]
            $0.status.state = .drained
            $0.status.isReady = false
            $0.status.problems = [
                Problem(
                    .diskLow, severity: .degraded, summary: "1 GiB left", effect: "e", automaticAction: "b",
                    remedy: [.run("df -h")])
            ]
        }
        cluster["c"].state.withLock { $0.status.disabledUpstreams = ["ses"] }
        let status = try await status(cluster)
        #expect(status.problems.map(\.name) == ["disk-low", "node-drained", "upstream-off"])
        #expect(status.problems[0].summary == "on b: 1 GiB left")
        #expect(
            status.problems.map(\.remedy) == [
                "df -h", "when maintenance is finished: baton resume b", "baton upstreams enable ses",
            ])
        #expect(status.nodes[1].state == "drained" && status.ready)
    }

    @Test("an upstream that is down for some nodes is told once, with where")
    func upstreams() async throws {
        let cluster = FixedCluster()
        for name in ["b", "c"] {
            cluster[name].state.withLock { state in
                state.status.upstreams[0].state = .down
                state.status.upstreams[0].downAt = [name]
                state.status.upstreams[0].downSeconds = name == "b" ? 5 : 9
                state.status.upstreams[0].failure = "421 \(name)"
                state.status.problems = [
                    Problem(
                        .upstreamDown, severity: .warning, subject: "ses", summary: "ses \(name)",
                        affectedMessageCount: name == "b" ? 20 : 5, effect: "messages wait for it",
                        automaticAction: "b",
                        remedy: [.step("see its last replies", run: "baton upstreams show ses")])
                ]
            }
        }
        let status = try await status(cluster)
        #expect(status.upstreams[0].state == .partial && status.upstreams[0].downAt == ["b", "c"])
        #expect(status.upstreams[0].failure == "421 c" && status.upstreams[0].downSeconds == 9)
        #expect(status.problems.map(\.nodes) == [["b", "c"]])
        #expect(status.problems[0].effect == "25 messages wait for it")
        #expect(status.problems[0].summary == "on b, c: ses b")
    }

    @Test("a stranger who knocks at all doors is told once, with the reason")
    func strangers() async throws {
        let cluster = FixedCluster()
        for (number, name) in ["a", "b", "c"].enumerated() {
            cluster[name].state.withLock { state in
                state.facts.refusedPeers = (0...number).map {
                    .init(address: "10.0.0.9:\($0)", reason: "it does not know the secret", isNameTaken: false)
                }
            }
        }
        let status = try await status(cluster)
        #expect(status.problems.map(\.name) == ["peer-refused"] && status.problems[0].nodes == ["a", "b", "c"])
        #expect(status.problems[0].summary == "10.0.0.9:0: it does not know the secret")
        #expect(status.verdict == .healthy)
        let own: StatusAnswer = try await get("/api/v1/status", cluster.api("c"), query: [("scope", "local")]).decoded()
        #expect(own.problems[0].summary == "10.0.0.9:0 and 2 more: it does not know the secret")
    }

    @Test("a lossy link is one problem, reported by both ends")
    func packetLoss() async throws {
        let cluster = FixedCluster()
        cluster["a"].state.withLock { $0.facts.packetLoss = ["b": 0.2, "c": 0.01] }
        cluster["b"].state.withLock { $0.facts.packetLoss = ["a": 0.2] }
        let status = try await status(cluster)
        #expect(status.problems.map(\.summary) == ["on a, b: a retransmits 20 % of its packets to b"])
        #expect(status.problems.first?.nodes == ["a", "b"] && status.verdict == .healthy)
    }

    @Test("who is proved dead is down at once, though another has not missed a pulse of it yet")
    func proof() async throws {
        let cluster = FixedCluster()
        cluster["a"].state.withLock { $0.peers["c"] = nil }
        cluster["b"].state.withLock { state in
            state.status.peers[1] = FixedSource.peer(
                FixedSource.replica("c"), silentFor: .seconds(9), isProvedDead: true)
        }
        let status = try await status(cluster)
        #expect(status.problems.map(\.name) == ["node-down", "journal-ownerless"])
        #expect(status.nodes[2].state == "down" && status.copies.liveNodes == 2)
    }

    @Test("messages of a journal that nobody owns are counted once, however many hold a copy")
    func ownerless() async throws {
        let cluster = FixedCluster()
        let (a, b, c) = (FixedSource.replica("a"), FixedSource.replica("b"), FixedSource.replica("c"))
        for name in ["a", "b"] {
            cluster[name].state.withLock {
                $0.status.peers = [FixedSource.peer(name == "a" ? b : a), FixedSource.peer(c, silentFor: .seconds(3))]
                $0.peers["c"] = nil
                $0.status.journals = [
                    FixedSource.journal(2, .replica, owner: c, on: [a, b, c], unfinished: 40, live: ["a", "b"])
                ]
                $0.status.queue.messages = 40
                $0.status.queue.due = 40
            }
        }
        let status = try await status(cluster)
        #expect(status.queue.messages == 40 && status.queue.due == 40)
        #expect(status.problems.map(\.name).contains("journal-ownerless"))
    }

    @Test("a journal that its owner has let go is nobody's until another claims it")
    func released() async throws {
        let cluster = FixedCluster()
        cluster["b"].state.withLock { $0.status.journals[1].role = .replica }
        let status = try await status(cluster)
        #expect(status.journals.map(\.owner) == ["a", nil, "c"] && status.nodes.map(\.journals) == [1, 0, 1])
    }

    @Test("a journal without an owner is a problem, unless it has just been handed over", arguments: [true, false])
    func handover(isRecent: Bool) async throws {
        let cluster = FixedCluster()
        cluster["b"].state.withLock {
            $0.status.journals[1].role = .replica
            $0.status.journals[1].unfinished = 1
            $0.status.journals[1].isHandingOver = isRecent
        }
        for name in ["a", "c"] { cluster[name].state.withLock { $0.status.journals[1].unfinished = 1 } }
        #expect(try await status(cluster).problems.map(\.name).contains("journal-ownerless") == !isRecent)
    }

    @Test("/readyz tells of the cluster's problems without asking anybody")
    func readiness() async throws {
        let cluster = FixedCluster()
        cluster.kill("c")
        let answer = await get("/readyz", cluster.api("a"))
        #expect(answer.status == 200 && answer.text.contains("\nnode-down  c has been unreachable"))
        #expect(cluster["a"].state.withLock { $0.asked } == 0)
        cluster["a"].state.withLock { $0.status.state = .drained }
        #expect(await get("/readyz", cluster.api("a")).status == 404)
    }
}
