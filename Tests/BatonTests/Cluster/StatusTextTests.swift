import ClusterStatus
import FoundationEssentials
import TestSupport
import Testing

@testable import Commands

@Suite("What baton status says", .timeLimited)
struct StatusTextTests {
    @Test("a cluster of one: the verdict with the time at the right edge, tables, and no advice")
    func alone() throws {
        let text = StatusText(try Answers.decode(Answers.alone), usesColour: false).text
        #expect(
            text == """
                healthy: accepting and delivering                                                   12:04:31Z from a

                NODE  STATE    VERSION  UP      IN/s  OUT/s  DISK FREE  CLIENTS
                a     serving  0.5.0    9d 03h   212    209  71 %            51

                QUEUE  1,204 messages, 9.8 MiB: 61 due · 118 sending · 1,019 deferred · 6 held
                       oldest due 400 ms · oldest 3h 12m (01JD8Z1KAAAAAAAAAAAAAAAAAA, 9 tries, ann@example.net: 451
                       4.7.1 greylisted)
                5 MIN  accepted 190,502 · delivered 189,871 · deferred 603 · bounced 28 · uncertain 0

                UPSTREAM  STATE  SHARE  WANTED  OUT/s  LIMIT  CONNS    4xx    5xx     p50  TRUST  LOWEST AT
                ses       up      70 %    70 %    444  500/s  40/40  0.2 %  0.0 %   88 ms     98  orange.fr 91
                own       up      30 %    30 %    190      -  22/60  0.4 %  0.1 %  140 ms     95  t-online.de 84

                PROBLEMS  none

                """)
    }

    @Test("three nodes, all well")
    func healthy() throws {
        let text = StatusText(try Answers.decode(Answers.healthy), usesColour: false).text
        #expect(
            text.hasPrefix(
                """
                healthy: accepting and delivering · every message on 3 disks · 1 node may fail      12:04:31Z from b

                NODE  STATE    VERSION  UP      IN/s  OUT/s  OWNS        COPY LAG  SYNC p99  DISK FREE  SEEN BY
                a     serving  0.5.0    9d 03h   212    209  3 journals  0 B       2 ms      71 %       b c
                b     serving  0.5.0    9d 03h   212    209  3 journals  0 B       2 ms      71 %       a c
                c     serving  0.5.0    9d 03h   212    209  3 journals  4.0 KiB   2 ms      71 %       a b

                QUEUE  1,204 messages
                """))
        #expect(text.hasSuffix("\nPROBLEMS  none\n"))
        #expect(!text.contains("TAKEOVER"))
        #expect(!text.contains("without the counts"))
    }

    @Test("a node was killed: down since when, who took over what, and what to do; calm upstreams are one line")
    func killed() throws {
        let text = StatusText(try Answers.decode(Answers.killed), usesColour: false).text
        for part in [
            "degraded: accepting and delivering · every message on 2 disks · 0 nodes may fail    12:04:31Z from a\n",
            "c     DOWN 8s  0.5.0    -          -      -  0 journals  41 MiB    -         -          -\n",
            "\n       without the counts of c\n",
            """
            TAKEOVER  8V3K/13, 8V41/13, c to a and b: 2 journals, 1,388 messages, none lost, first delivery
                      after 210 ms
                      3 were in flight and may arrive twice: baton find --uncertain

            UPSTREAM  ses up 70 % · own up 30 %

            PROBLEMS  1
             node-down  c has been unreachable for 8.2 s (last seen 12:04:23Z; its port refuses connections)
               effect   2 copies instead of 3; if a or b fails too, mail is refused until a node returns
               baton    moved c's leases to a and b; c catches up automatically when it returns
               you      restart it: systemctl start baton (on c)  ·  if permanently lost: baton node forget c

            """,
        ] {
            #expect(text.contains(part), "lacks \(part)\nin \(text)")
        }
        #expect(text.split(separator: "\n").allSatisfy { $0.count <= 100 })
    }

    @Test("an upstream that is down for some says where")
    func partial() throws {
        var status: StatusAnswer = try Answers.decode(Answers.healthy)
        status.upstreams[0].state = .partial
        status.upstreams[0].downAt = ["b", "c"]
        #expect(StatusText(status, usesColour: false).text.contains("\nses       down at b c  "))
    }

    @Test("a problem has its three lines, and nothing is wider than 100 columns")
    func problem() throws {
        var status: StatusAnswer = try Answers.decode(Answers.alone)
        status.verdict = .degraded
        let long = String(repeating: "the upstream said many words ", count: 20)
        let problem =
            #"{"name":"upstream-down","severity":"degraded","summary":"\#(long)","effect":"e","baton":"b","you":"y","steps":[],"nodes":[]}"#
        status.problems = [try JSONDecoder().decode(ProblemAnswer.self, from: Data(problem.utf8))]
        status.queue.oldest?.lastReply = long
        status.queue.waitingForUpstream = 1_000_000
        status.queue.uncertain = 1_000_000
        let lines = StatusText(status, usesColour: false).text.split(separator: "\n")
        #expect(lines.allSatisfy { $0.count <= 100 })
        #expect(lines.contains("PROBLEMS  1"))
        #expect(lines.contains { $0.hasPrefix(" upstream-down  the upstream said") })
        #expect(lines.suffix(3) == ["   effect   e", "   baton    b", "   you      y"])
    }

    @Test("an empty queue is one word, and colour marks the verdict only when asked for")
    func emptyAndColour() throws {
        var status: StatusAnswer = try Answers.decode(Answers.alone)
        status.queue.messages = 0
        status.queue.oldest = nil
        #expect(StatusText(status, usesColour: false).text.contains("\nQUEUE  empty\n"))
        #expect(
            !Output.renderedForTerminal(StatusText(status, usesColour: false).text, colour: true).contains("\u{1b}"))
        #expect(
            Output.renderedForTerminal(StatusText(status, usesColour: true).text, colour: true).hasPrefix(
                "\u{1b}[32mhealthy"))
    }

    @Test("what a peer sent cannot move the cursor")
    func control() { #expect(printable("a\u{1b}[2Jb\u{9b}c\n") == "a\u{fffd}[2Jb\u{fffd}c\u{fffd}") }

    @Test(
        "numbers for people",
        arguments: [
            (groupedDigits(0), "0"), (groupedDigits(999), "999"), (groupedDigits(1_000_000), "1,000,000"),
            (groupedDigits(-1234), "-1,234"),
            (percentage(nil), "-"), (percentage(0), "0.0 %"), (percentage(0.0019), "0.2 %"), (percentage(0.7), "70 %"),
            (formatRate(0), "0"), (formatRate(0.24), "0.2"), (formatRate(444.4), "444"),
            (countWithNoun(1, "try", "tries"), "1 try"),
        ])
    func numbers(_ given: String, _ expected: String) { #expect(given == expected) }
}
