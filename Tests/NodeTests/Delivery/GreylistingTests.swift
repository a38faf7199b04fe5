import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("Retries after greylisting", .timeLimited)
struct GreylistingTests {
    private let first = "192.0.2.1"
    private let second = "192.0.2.2"
    private let reply = Reply(450, 4, 2, 0, "Greylisted, please come back later")

    private func node(_ kind: Upstream.Kind, connections: Int = 1) -> NodeProbe {
        NodeProbe("up", "spare") {
            $0.upstreams[0].kind = kind
            $0.upstreams[0].sourceAddresses = [first, second]
            $0.upstreams[0].maximumConnections = connections
            $0.upstreams[0].idleTimeout = .hours(1)
            $0.upstreams[1].weight = 0
            $0.retry = [.seconds(30)]
        }.started()
    }

    @discardableResult
    private func connect(_ probe: NodeProbe, from source: String) throws -> ConnectionID {
        try probe.connect("up", NodeProbe.everything, ConnectionFacts(sourceAddress: source))
    }

    /// Submits a message, which is greylisted on a connection from `first` that then ends.
    private func greylist(_ probe: NodeProbe) throws -> MessageID {
        let id = probe.submit().id
        try connect(probe, from: first)
        probe.end(try probe.transaction(), UpstreamResult(.deferred(reply), at: .rcpt), usable: false)
        return id
    }

    private func requestedSource(_ probe: NodeProbe) -> String? { probe.connects.last.flatMap { probe.sources[$0.id] } }

    @Test("upstream and source address survive a restart", arguments: Upstream.Kind.allCases)
    func restart(kind: Upstream.Kind) throws {
        let before = node(kind)
        _ = try greylist(before)
        let probe = try before.restarted(
            after: .minutes(1),
            change: {
                $0.upstreams[0].sourceAddresses.reverse()
                $0.upstreams[1].weight = 1000
            })
        #expect(probe.wanted == ["up"] && requestedSource(probe) == first)
    }

    @Test("a pooled connection from another address is replaced", arguments: Upstream.Kind.allCases)
    func replaces(kind: Upstream.Kind) throws {
        let probe = node(kind)
        // Otherwise the retry would not wait behind the slow transaction.
        probe.enable("spare", false)
        let id = try greylist(probe)
        probe.submit()
        let pooled = try connect(probe, from: second)
        probe.advance(.minutes(1))
        probe.dotSent(try probe.transaction())
        probe.end(try probe.transaction(), .delivered)
        #expect(probe.runningCount == 0 && probe.closed.contains(pooled) && requestedSource(probe) == first)
        try probe.deliver(id)
        #expect(probe.results(id) == ["deferred", "sent"])
    }

    @Test("a pooled connection from the same address is reused", arguments: Upstream.Kind.allCases, [0, 1])
    func reuses(kind: Upstream.Kind, position: Int) throws {
        let probe = node(kind, connections: 2)
        let id = try greylist(probe)
        let others = (0..<2).map { _ in probe.submit().id }
        let pool = try (0..<2).map { try connect(probe, from: $0 == position ? first : second) }
        for other in others { try probe.deliver(other) }
        probe.advance(.minutes(1))
        #expect(probe.connection(of: try probe.transaction(of: id)) == pool[position])
    }

    @Test("if the upstream is down, the retry fails over", arguments: Upstream.Kind.allCases)
    func down(kind: Upstream.Kind) throws {
        let probe = node(kind)
        let id = try greylist(probe)
        probe.advance(.minutes(1))
        try probe.refuse("up")
        try probe.connect("spare")
        #expect(probe.upstream(of: try probe.transaction(of: id)) == "spare")
    }

    @Test("a source address that cannot connect twice is given up")
    func unusableSource() throws {
        let probe = node(.smtp)
        probe.enable("spare", false)
        let id = try greylist(probe)
        probe.advance(.minutes(1))
        for _ in 0..<2 {
            #expect(requestedSource(probe) == first)
            try probe.refuse("up")
            probe.advance(.seconds(10))
            try connect(probe, from: second)
        }
        #expect(try probe.transaction().message == id)
    }

    @Test("a domain that greylists in its greeting sees the same address again")
    func greeting() throws {
        let probe = node(.mx)
        probe.submit()
        var failure = DomainFailure(ConnectionSetupFailure(stage: .greeting, reply: reply, text: ""), remote: "mx")
        failure.sourceAddress = second
        try probe.fail("b.example", failure)
        probe.advance(.minutes(1))
        #expect(requestedSource(probe) == second)
    }
}
