import NodeServices
import TestSupport
import Testing

@testable import AdminTypes
@testable import ClusterStatus
@testable import Commands

@Suite("baton check, wait and doctor", .timeLimited)
struct CheckTests {
    private func results(_ status: StatusAnswer) -> [CheckResult] {
        MonitoringChecks.names.map(MonitoringChecks(status: status, limits: .init()).result)
    }

    @Test("all well: every check is ok, in all formats")
    func healthy() throws {
        let results = results(try Answers.decode(Answers.healthy))
        #expect(results.allSatisfy { $0.state == .ok })
        let nagios = CheckText.nagios(results)
        #expect(nagios.hasPrefix("BATON OK - all is well | process=3 ready=1 quorum=1 copies=3 queue_age=0.4 "))
        #expect(nagios.hasSuffix("\n") && nagios.split(separator: "\n").count == 1)
        #expect(CheckText.prometheus(results).contains("\nbaton_check_state{check=\"queue-age\"} 0\n"))
        for line in CheckText.text(results).split(separator: "\n") {
            #expect(line.hasPrefix("OK ") && line.count <= 100)
        }
    }

    @Test("a dead node is a warning of several checks, and nothing is critical: Baton handles it")
    func killed() throws {
        let results = results(try Answers.decode(Answers.killed))
        #expect(
            results.filter { $0.state == .warning }.map(\.name) == ["process", "ready", "quorum", "copies", "problems"])
        #expect(results.allSatisfy { $0.state < .critical })
        #expect(results[2].text == "2 of 3 nodes alive, 2 needed, 0 may fail")
        #expect(
            CheckText.nagios(results).hasPrefix(
                "BATON WARNING - process: a runs version 0.5.0, up for 9d 03h; c DOWN 8s"))
    }

    @Test("the delivery check names silent nodes, and warns only if they are most", arguments: [["c"], ["a", "c"]])
    func silent(names: [String]) throws {
        var status: StatusAnswer = try Answers.decode(Answers.healthy)
        (status.silent, status.flow) = (names, .init())
        status.outcome = try Answers.decode(
            #"{"acceptance":"normal","delivery":"normal","acceptedShare":1,"inTimeShare":1,"deferredSenders":[],"delayedSenders":[]}"#
        )
        let result = MonitoringChecks(status: status, limits: .init()).result("delivery")
        #expect(result.text == "no mail is overdue; no response from \(names.joined(separator: " and "))")
        #expect(result.state == (names.count == 1 ? .ok : .warning))
    }

    @Test("mail counts as accepted only while a majority responds", arguments: [["c"], ["a", "c"]])
    func silentReadiness(names: [String]) throws {
        var status: StatusAnswer = try Answers.decode(Answers.healthy)
        status.silent = names
        let checks = MonitoringChecks(status: status, limits: .init())
        #expect(checks.result("ready").text.hasPrefix("mail is accepted") == (names.count == 1))
        #expect(checks.result("ready").value == 1)
        #expect(checks.result("queue-age").text.contains("no response from"))
        #expect(WaitGoal.ready.unmetReason(status) == (names.count == 1 ? nil : "a and c did not respond"))
    }

    @Test("a lost majority is critical, unless the node has only just started", arguments: [0.1, 3])
    func justStarted(upSeconds: Double) throws {
        var status: StatusAnswer = try Answers.decode(Answers.healthy)
        (status.nodes[1].upSeconds, status.copies.majority) = (upSeconds, false)
        let result = MonitoringChecks(status: status, limits: .init()).result("quorum")
        #expect(result.state == (upSeconds < 3 ? .warning : .critical))
    }

    @Test("what is critical")
    func critical() throws {
        var status: StatusAnswer = try Answers.decode(Answers.healthy)
        status.ready = false
        status.copies.majority = false
        status.copies.fewest = 1
        status.queue.oldestDueSeconds = 7200
        for index in status.upstreams.indices { status.upstreams[index].state = .down }
        status.nodes[1].clockOffsetSeconds = -600
        status.nodes[1].certificateExpiry = "2026-11-25T12:04:31.123Z"
        status.nodes[1].certificateUrgency = "critical"
        status.nodes[2].diskFreeBytes = 1000
        let low =
            #"{"name":"disk-low","severity":"degraded","summary":"","effect":"","baton":"","you":"","steps":[],"nodes":["c"]}"#
        status.problems = [try Answers.decode(low)]
        let results = results(status)
        #expect(
            results.filter { $0.state == .critical }.map(\.name) == [
                "ready", "quorum", "copies", "queue-age", "upstreams", "disk", "clock", "certificates", "problems",
            ])
        #expect(results[6].text == "mail is refused on c; the fullest disk, on c, has 1.0 % free")
        #expect(results[7].text == "b is 10m 00s behind b")
    }

    @Test("what wait waits for")
    func goals() throws {
        let (healthy, killed): (StatusAnswer, StatusAnswer) =
            (try Answers.decode(Answers.healthy), try Answers.decode(Answers.killed))
        #expect(WaitGoal.ready.unmetReason(killed) == nil)
        #expect(WaitGoal.canLoseOne.unmetReason(healthy) == nil)
        #expect(WaitGoal.canLoseOne.unmetReason(killed) == "c is not responding")
        var copying = healthy
        copying.nodes[2].history = try Answers.decode(#"{"state": "copying", "daysLeft": 3, "copiedRows": 4000}"#)
        #expect(WaitGoal.canLoseOne.unmetReason(copying) == "c is copying history: 3 days to go, 4,000 entries so far")
        #expect(WaitGoal.empty.unmetReason(healthy) == "1,204 messages queued")
        #expect(WaitGoal.empty.unmetReason(killed) == "1,204 messages queued")
        var rest = killed
        rest.queue.messages = 0
        #expect(WaitGoal.empty.unmetReason(rest) == nil, "two of three have copies of all that the third had")
        let journal =
            #"{"id":"01JD8Z1KAAAAAAAAAAAAAA8V3K","epoch":13,"state":"replica","owner":"c","bytes":1,"committed":1,"#
            + #""unfinished":2,"whole":true,"copies":[]}"#
        rest.journals = [try Answers.decode(journal)]
        #expect(WaitGoal.empty.unmetReason(rest) == "2 messages in journals whose owner does not respond")
        rest.journals[0].owner = nil
        #expect(WaitGoal.empty.unmetReason(rest) == "2 messages in journals whose owner does not respond")
        rest.journals[0].owner = "a"
        #expect(WaitGoal.empty.unmetReason(rest) == nil, "its owner counts them itself")
        rest.silent = ["b", "c"]
        #expect(WaitGoal.empty.unmetReason(rest) == "b and c did not respond")
        var replaced = healthy
        replaced.journals = rest.journals
        replaced.journals[0].unfinished = 0
        replaced.journals[0].copies = try [true, false, false].map {
            try Answers.decode(#"{"node": "a", "disk": "", "alive": true, "lost": \#($0)}"#)
        }
        #expect(WaitGoal.canLoseOne.unmetReason(replaced) == "a lost copy of 1 journal is not replaced yet")
        var empty = healthy
        empty.queue.messages = 0
        #expect(WaitGoal.empty.unmetReason(empty) == nil)
        empty.copies.mayFail = 0
        #expect(
            WaitGoal.canLoseOne.unmetReason(empty) == "every message is on at least 3 of 3 disks, and 0 nodes may fail")
    }

    @Test("wait tells a stalled copy from one that keeps up under load")
    func laggingCopies() throws {
        func status(committed: Int, acknowledged: [Int]) throws -> StatusAnswer {
            var status: StatusAnswer = try Answers.decode(Answers.healthy)
            let copies = zip("abcde", acknowledged).map {
                #"{"node": "\#($0)", "disk": "", "alive": true, "lost": false, "acknowledged": \#($1)}"#
            }
            let journal = """
                {"id": "01JD8Z1KAAAAAAAAAAAAAA8V3K", "epoch": 1, "state": "open", "owner": "a", "bytes": \(committed),
                "committed": \(committed), "unfinished": 1, "whole": true, "copies": [\(copies.joined(separator: ","))]}
                """
            status.journals = [try Answers.decode(journal)]
            return status
        }
        let earlier = try status(committed: 200, acknowledged: [200, 200, 100])
        let stalled = try status(committed: 300, acknowledged: [300, 300, 100])
        #expect(WaitGoal.canLoseOne.lagReason(stalled, since: earlier) == "recent mail is not yet stored on c")
        #expect(WaitGoal.ready.lagReason(stalled, since: earlier) == nil)
        let following = try status(committed: 300, acknowledged: [300, 300, 200])
        #expect(WaitGoal.canLoseOne.lagReason(following, since: earlier) == nil)
        let five = try status(committed: 300, acknowledged: [300, 300, 300, 300, 100])
        #expect(WaitGoal.canLoseOne.lagReason(five, since: earlier) == nil)
        #expect(WaitGoal.canLoseZone.lagReason(five, since: earlier) == "recent mail is not yet stored on e")
    }

    @Test("the doctor's lines are in columns, and long ones are folded")
    func doctor() throws {
        let long = String(repeating: "word ", count: 40)
        let answer = ExaminationAnswer(
            lines: [.init("a", .pass, "sync", "fast"), .init("b", .fail, "upstream", long)], silent: [])
        let text = DoctorText.text(answer)
        #expect(text.hasPrefix("PASS  a  sync      fast\nFAIL  b  upstream  word"))
        #expect(text.hasSuffix("2 checks: 1 failed, 0 warnings\n"))
        #expect(text.split(separator: "\n").allSatisfy { $0.count <= 100 })
    }
}

@Suite("Tables of the cluster", .timeLimited)
struct ClusterTextTests {
    @Test("nodes: which others see each, and its address and version")
    func nodes() throws {
        let status: StatusAnswer = try Answers.decode(Answers.killed)
        let text = NodesText.table(
            NodesAnswer(time: status.time, from: "a", nodes: status.nodes, silent: status.silent))
        #expect(
            text == """
                NODE  STATE    SEEN BY  VERSION  PROTOCOLS  CLOCK  CLIENTS  ZONE   ADDRESS        DISK
                a     serving  b        0.5.0    4-4         0 ms       51  eu-1a  10.0.0.1:7400  AAAA
                b     serving  a        0.5.0    4-4        +2 ms       51  eu-1a  10.0.0.1:7400  AAAA
                c     DOWN 8s  -        0.5.0    4-4            -        -  -      10.0.0.3:7400  01JD

                """)
    }

    @Test("journals and leases: owner, epoch, copies and their lag")
    func journals() throws {
        let journal: StatusAnswer.JournalAnswer = try Answers.decode(
            """
            {"id":"01JD8Z1KAAAAAAAAAAAAAA8V3K","epoch":13,"state":"sealed","owner":"a","leaseSeconds":1.8,"bytes":52428800,
            "committed":52428800,"unfinished":1388,"whole":true,"copies":[
            {"node":"a","disk":"1","acknowledged":52428800,"lagBytes":0,"alive":true,"lost":false},
            {"node":"b","disk":"2","acknowledged":52424704,"lagBytes":4096,"alive":true,"lost":false},
            {"node":"c","disk":"3","alive":false,"lost":true}]}
            """)
        #expect(
            JournalsText.table([journal], wanted: 3) == """
                JOURNAL  EPOCH  OWNER  STATE     SIZE  MESSAGES  COPIES  WHERE
                8V3K        13  a      sealed  50 MiB     1,388  2 of 3  a · b 4.0 KiB behind · c lost its disk

                """)
        var takenOver = journal
        takenOver.copies[1].alive = false
        takenOver.copies[2] = try Answers.decode(
            #"{"node":"c","disk":"3","acknowledged":0,"lagBytes":52428800,"alive":false,"lost":false}"#)
        #expect(JournalsText.table([takenOver], wanted: 3).hasSuffix("a · b down 4.0 KiB behind · c down\n"))
        let lease: LeasesAnswer = try Answers.decode(
            """
            {"time":"","from":"a","silent":[],"leases":[{"journal":"01JD8Z1KAAAAAAAAAAAAAA8V3K","epoch":13,"owner":"a",
            "state":"sealed","leaseSeconds":1.8,"members":["a","b","c"],"unfinished":1388},
            {"journal":"01JD8Z1KAAAAAAAAAAAAAA8V41","epoch":2,"state":"replica","members":["a"],"unfinished":0}]}
            """)
        #expect(
            JournalsText.leases(lease) == """
                JOURNAL  EPOCH  OWNER   STATE    LEASE  MESSAGES  MEMBERS
                8V3K        13  a       sealed   1.8 s     1,388  a b c
                8V41         2  nobody  replica  -             0  a

                """)
    }

    @Test("a drain says whether it is safe, why not, and what is under way")
    func drain() throws {
        var check: DrainCheckAnswer = try Answers.decode(
            """
            {"node":"b","state":"serving","safe":true,"reasons":[],"needsConfirmation":false,"drained":false,"liveNodesAfter":2,
            "needed":2,"journals":3,"messages":61,"clients":12}
            """)
        #expect(
            DrainText.safetyReport(check) == """
                safe: b can be drained, 2 nodes would remain, 2 needed
                current work: b is serving · owns 3 journals, 61 messages · 12 clients

                """)
        check.safe = false
        check.reasons = ["1 of 3 nodes would be left, 2 are needed"]
        #expect(
            DrainText.safetyReport(check).hasPrefix("not safe to drain b\n  1 of 3 nodes would be left, 2 are needed\n")
        )
    }

    @Test("events are lines with the time, the node and what happened")
    func events() {
        let event = ClusterEventsAnswer.Event(
            sequence: 1, time: "2026-11-24T12:06:56.118Z", node: "b", name: "takeover", text: "took over journal 8V3K")
        #expect(
            EventText.text([event])
                == "2026-11-24 12:06:56.118Z  b     takeover       took over journal 8V3K\n")
    }

    @Test("short spans", arguments: [(0.4, "0s"), (8.2, "8s"), (60, "1m"), (7200, "2h"), (200_000, "2d")])
    func spans(_ seconds: Double, _ text: String) { #expect(briefDuration(seconds) == text) }
}
