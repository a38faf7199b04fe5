import Configuration
import Node
import Primitives
import Relay
import TestSupport
import Testing

@testable import Canaries

/// Hourly rounds through the upstreams a, b and c, stored in slots as the cluster's records are.
private struct Rounds {
    /// `d` fails DMARC, and `b` bounces.
    private static let outcomes: [Character: CanaryOutcome] = [
        "i": .inbox, "d": .inbox, "s": .spam, "m": .missing, "u": .unknown, "b": .refused,
    ]
    private static let upstreams = ["a", "b", "c"]

    var settings: Configuration.Canary
    var now = WallTime(milliseconds: 1_800_000_000_000)
    private var sent: [String: SentCanary] = [:]
    private var findings: [String: CanaryFinding] = [:]

    /// - Parameter rounds: A word for each round, with a letter for each upstream. `p` is pending.
    init(_ rounds: String = "") throws {
        let seeds = ["one", "two"].map {
            "{ address: '\($0)@gmail.com', imap: { address: 'imap:993', passwordFile: 'p' } }"
        }
        let text = """
            { node: { name: 'a', dataDirectory: '/d' }, cluster: { replicas: 1 }, upstreams: [{ name: 'a', address: 'a.example:25' }],
              smtp: { hostname: 'a.example', listeners: [{ address: '127.0.0.1:25' }] },
              canary: { from: 'c@example.com', seeds: [\(seeds[0]), \(seeds[1])] } }
            """
        let read = Configuration.read(Array(text.utf8))
        settings = try #require(read.configuration, "\(read.errors)").canary
        for round in rounds.split(separator: " ") { add(String(round)) }
    }

    var ledger: CanaryLedger { CanaryLedger(Array(sent.values), Array(findings.values), at: now) }
    var verdicts: [PlacementVerdict] {
        PlacementPolicy(ledger: ledger, settings: settings, upstreams: Self.upstreams).verdicts
    }

    mutating func add(_ round: String, seed index: Int = 0, as occasion: SentCanary.Occasion? = nil) {
        now = now + .hours(1)
        let (seed, occasion, ledger) = (settings.seeds[index], occasion ?? .round(now.rfc3339), ledger)
        for (upstream, letter) in zip(Self.upstreams, round) {
            var canary = SentCanary(
                recordName: ledger.freeSlot(of: upstream, at: seed, for: occasion), id: upstream + now.rfc3339,
                upstream: upstream, seed: seed.digest, provider: "google", occasion: occasion, evidence: .mailbox,
                createdAt: now.milliseconds, deadline: (now + settings.timeout).milliseconds,
                attempt: CanaryAttempt(unsent: ""))
            canary.attempt?.state = .accepted
            sent[canary.recordName] = canary
            guard let outcome = Self.outcomes[letter] else { continue }
            var finding = CanaryFinding(outcome, of: canary, by: letter == "b" ? .report : .mailbox)
            finding.dmarc = letter == "d" ? "fail" : nil
            findings[finding.recordName] = finding
        }
    }
}

@Suite("Routing by canaries", .timeLimited)
struct PlacementTests {
    @Test func verdicts() throws {
        let cases = [
            "si si": "", "si si si": "a 0.25 b", "mi mi mi": "a 0.0 b", "di di di": "a 0.0 b domain",
            "mi si mi": "a 0.25 b",
            "si si si ii": "", "mi mi ii mi": "", "ss ss ss": "", "mm mm mm": "", "sd sd sd": "", "s s s": "",
            "ss ss ss si": "", "si si si ss": "", "ui ui ui": "", "mu mu mu": "", "bi bi bi": "",
            "si si si sp": "a 0.25 b", "si si si pi": "a 0.25 b", "mi mi mi uu": "a 0.0 b",
            "mi mi mi uu uu uu uu uu uu": "", "msi msi msi": "a 0.0 c, b 0.25 c", "sii sii sii sip": "a 0.25 b",
        ]
        for (rounds, expected) in cases {
            let found = try Rounds(rounds).verdicts.map {
                "\($0.upstream) \($0.share) \($0.alternatives.joined())" + ($0.isLimitedToSenderDomain ? " domain" : "")
            }
            #expect(found.joined(separator: ", ") == expected, "\(rounds)")
        }
    }

    @Test("a passed test, a second seed, the policy and time each end a verdict, and a custom test does not")
    func endings() throws {
        func remains(after change: (inout Rounds) -> Void) throws -> Bool {
            var rounds = try Rounds("mi mi mi")
            change(&rounds)
            return !rounds.verdicts.isEmpty
        }
        #expect(try remains { $0.add("i", as: .customTest) } && remains { $0.add("m", as: .test) })
        #expect(try !remains { $0.add("i", as: .test) })
        #expect(try !remains { $0.add("ii", seed: 1) })
        #expect(try !remains { $0.settings.policy = .warn })
        #expect(try !remains { $0.now = $0.now + .hours(7) })
    }

    @Test("whatever happens at the receiver, mail never leaves an upstream that fares as well as the others")
    func seededIncidents() throws {
        for seed in 0..<scaled(10, full: 300) {
            var (rounds, random) = (try Rounds(), SeededRandom(seed: UInt64(seed)))
            for _ in 0..<8 {
                let (shared, broken) = ("iidsm".shuffled(using: &random)[0], "dsm".shuffled(using: &random)[0])
                for _ in 0..<Int.random(in: 1...4, using: &random) {
                    // A node dies before it records a result, or the mailbox fails.
                    rounds.add(
                        String([shared, shared, broken].map { [$0, $0, $0, "p", "u"].shuffled(using: &random)[0] }))
                    #expect(rounds.verdicts.allSatisfy { $0.upstream == "c" }, "seed \(seed)")
                }
            }
            for _ in 0..<3 { rounds.add("iim") }
            #expect(rounds.verdicts.map(\.alternatives) == [["a", "b"]], "seed \(seed)")
            #expect(rounds.ledger.results.count == 3 * CanaryLedger.slotCount)
        }
    }

    @Test func schedule() throws {
        let cases: [(String, Duration, hasChanged: Bool, Bool)] = [
            ("ii", .minutes(4), false, false), ("ii", .minutes(5), false, true), ("ip", .minutes(5), false, false),
            ("ip", .minutes(18), false, true), ("ip", .seconds(10), true, true), ("ii", .seconds(9), true, false),
            ("ii", .days(-365), false, true), ("ii", .seconds(-5), false, false),
        ]
        for (round, elapsed, hasChanged, expected) in cases {
            var rounds = try Rounds(round)
            rounds.now = rounds.now + elapsed
            #expect(
                rounds.ledger.isRoundDue(every: .minutes(5), hasChanged: hasChanged) == expected, "\(round) \(elapsed)")
        }
    }

    @Test("a seed that keeps bouncing gets one canary a day")
    func pause() throws {
        var rounds = try Rounds("bmi bmb bmb")
        #expect(["a", "b", "c"].filter { rounds.ledger.isPaused($0, at: rounds.settings.seeds[0]) } == ["a"])
        rounds.now = rounds.now + .days(1)
        #expect(!rounds.ledger.isPaused("a", at: rounds.settings.seeds[0]))
    }
}
