import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("checks of idle relay hosts", .timeLimited)
struct UpstreamCheckTests: TwoTiers {
    private typealias Outcome = Result<CheckedSession, ConnectionSetupFailure>

    private let refused = Outcome.failure(.init(stage: .login, reply: Reply(535, 5, 7, 8, "no"), text: "rejected"))
    private let closed = Outcome.failure(.init(stage: .connect, text: "connection refused"))

    private func passed(_ replies: Reply...) -> Outcome {
        .success(CheckedSession(remote: "", tls: "", facts: ConnectionFacts(), mailFromReplies: replies))
    }

    /// Answers the checks like a host, and returns how many `spare` got.
    @discardableResult
    private func run(_ probe: NodeProbe, for time: Duration, spare: Outcome) -> Int {
        var count = 0
        for _ in 0..<Int(time / .seconds(5)) {
            for upstream in probe.node.upstreamsDueForCheck(every: .minutes(5), at: probe.now) {
                let senders = probe.node.sendersToCheck(at: upstream.name, probe.now)
                probe.node.record(
                    upstream.name == "spare" ? spare : passed(), of: upstream, senders: senders, at: probe.now)
                if upstream.name == "spare" { count += 1 }
            }
            probe.advance(.seconds(5))
        }
        return count
    }

    @Test("an upstream is untested until its first check, and is then checked at the interval unless it is disabled")
    func schedule() {
        let probe = tiers()
        #expect(probe.status.upstreams[1].stateWord == "untested" && probe.status.upstreams[1].state == .up)
        #expect(run(probe, for: .minutes(11), spare: passed()) == 3)
        #expect(probe.status.upstreams[1].untested == ["delivery"] && probe.problems == [])
        probe.enable("spare", false)
        #expect(run(probe, for: .minutes(11), spare: passed()) == 0)
    }

    @Test("a refused login is tried three times in the first hour, and at once after a reset")
    func login() {
        let probe = tiers()
        #expect(run(probe, for: .hours(1), spare: refused) == 3)
        #expect(probe.problems == ["upstream-login-failed"] && probe.status.upstreams[1].state == .down)
        probe.feed(.resetTrust(upstream: "spare", provider: nil))
        #expect(run(probe, for: .seconds(10), spare: passed()) == 1 && probe.problems == [])
    }

    @Test("it takes two failed connections, and they keep no mail away")
    func connection() throws {
        let probe = tiers()
        #expect(run(probe, for: .seconds(10), spare: closed) == 1 && probe.problems == [])
        #expect(run(probe, for: .seconds(10), spare: closed) == 1 && probe.problems == ["upstream-down"])
        let deferral = upstreamResult(451, "4.3.0", "Temporary service failure", at: .finalDot)
        #expect(try send(probe, to: "ann@b.example", main: deferral) == ["main", "spare"])
        #expect(probe.problems == [])
    }

    @Test("only usual senders are named, and only to the upstreams of their routes")
    func senders() throws {
        let probe = tiers {
            $0.routes.insert(Route(upstreams: ["main"]), at: 0)
            $0.routes[0].senderDomains = ["private.example"]
        }
        for sender in [
            "shop@a.example", "hr@private.example", "once@a.example", "shop@a.example", "hr@private.example",
        ] {
            try send(probe, from: sender, to: "ann@b.example", main: .delivered)
            probe.advance(.seconds(1))
        }
        #expect(probe.node.sendersToCheck(at: "spare", probe.now).map(\.address.description) == ["shop@a.example"])
        run(probe, for: .minutes(5), spare: passed(Reply(451, 4, 3, 0, "Not now")))
        #expect(probe.problems == [])
        run(probe, for: .minutes(5), spare: passed(Reply(553, 5, 7, 1, "Sender not owned")))
        #expect(probe.problems == ["sender-rejected"])
        run(probe, for: .minutes(5), spare: passed(Reply(250, 2, 1, 0, "Ok")))
        #expect(probe.problems == [])
    }
}
