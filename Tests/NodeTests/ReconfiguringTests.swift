import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@Suite("Other upstreams and routes while the node runs", .timeLimited)
struct ReconfiguringTests {
    private func upstreams(_ names: String..., change: (inout Upstream) -> Void = { _ in }) -> [Upstream] {
        names.map {
            var upstream = Upstream(name: $0, addresses: ["\($0).example:25"])
            change(&upstream)
            return upstream
        }
    }

    private func reconfigure(_ probe: NodeProbe, _ upstreams: [Upstream], _ routes: [Route]? = nil) {
        var new = probe.configuration
        new.upstreams = upstreams
        new.routes = routes ?? [Route(upstreams: upstreams.map(\.name))]
        probe.feed(.reconfigured(new))
        probe.advance(.zero)
    }

    @Test("what waits for an upstream that is down goes by a new one")
    func added() throws {
        let probe = NodeProbe("one").started()
        let (id, _) = probe.submit()
        try probe.refuse("one")
        #expect(probe.message(id)?.state == .waitingForUpstream)
        reconfigure(probe, upstreams("one", "two"))
        try probe.connect("two")
        #expect(try probe.transaction().message == id)
        probe.end(try probe.transaction(), .delivered)
        #expect(probe.message(id) == nil)
        #expect(probe.status.upstreams.map(\.name) == ["one", "two"])
        #expect(probe.status.upstreams.map(\.sent) == [0, 1])
    }

    @Test("what is in line for an upstream that is gone takes another, and its connections end")
    func removed() throws {
        let probe = NodeProbe("one", "two") { $0.routes = [Route(upstreams: ["one"])] }.started()
        let ids = (0..<3).map { _ in probe.submit().id }
        #expect(Set(probe.wanted) == ["one"])
        let old = probe.connects.map(\.id)
        reconfigure(probe, upstreams("two"))
        #expect(probe.closed == Set(old))
        for id in ids {
            if probe.runningCount == 0 { try probe.connect("two") }
            #expect(probe.upstream(of: try probe.transaction(of: id)) == "two")
            probe.end(try probe.transaction(of: id), .delivered)
        }
        #expect(probe.status.upstreams.map(\.name) == ["two"])
        #expect(probe.status.problems.isEmpty)
        probe.advance(.hours(1))
        #expect(probe.connects.filter { $0.upstream == "one" }.count == old.count, "nobody asks after it")
    }

    @Test("mail under way with an upstream that is gone ends in order, and its connection takes nothing more")
    func underWay() throws {
        let probe = NodeProbe("one").started()
        let first = probe.submit().id
        try probe.connect("one")
        let transaction = try probe.transaction()
        reconfigure(probe, upstreams("two"))
        #expect(probe.status.upstreams.map(\.name) == ["one", "two"])
        #expect(probe.permitsFinalDot(transaction))
        let second = probe.submit().id
        probe.end(transaction, .delivered)
        #expect(probe.message(first) == nil)
        #expect(probe.closed == [probe.connection(of: transaction)])
        try probe.connect("two")
        #expect(try probe.transaction().message == second)
        #expect(probe.status.upstreams.map(\.name) == ["two"])
    }

    @Test("mail that was handed to a connection and never sent looks for its way anew")
    func neverSent() throws {
        let probe = NodeProbe("one").started()
        let (id, _) = probe.submit()
        let connection = try probe.connect("one")
        #expect(probe.runningCount == 1)
        reconfigure(probe, upstreams("two"))
        probe.close(connection)
        probe.advance(.zero)
        try probe.connect("two")
        #expect(try probe.transaction().message == id)
        #expect(probe.message(id)?.recipients.map(\.tries) == [1])
    }

    @Test("what an upstream that is gone deferred is tried by another")
    func deferred() throws {
        let probe = NodeProbe("one").started()
        let (id, _) = probe.submit()
        try probe.connect("one")
        let transaction = try probe.transaction()
        reconfigure(probe, upstreams("two"))
        probe.end(transaction, .deferred(451))
        probe.advance(.minutes(2))
        try probe.connect("two")
        #expect(try probe.transaction().message == id)
    }

    @Test("one that returns is known by its name, and what was deferred for its sake does not wait")
    func returned() throws {
        let probe = NodeProbe("one", "two").started()
        reconfigure(probe, upstreams("two"))
        reconfigure(probe, upstreams("two", "one"), [Route(upstreams: ["one"])])
        let (id, _) = probe.submit()
        try probe.connect("one")
        #expect(try probe.transaction().message == id)
        #expect(probe.status.upstreams.map(\.name) == ["one", "two"])
    }

    @Test("a changed upstream gets new connections")
    func changed() throws {
        let probe = NodeProbe("one").started()
        probe.submit()
        let old = try probe.connect("one")
        probe.end(try probe.transaction(), .delivered)
        #expect(probe.closed.isEmpty)
        reconfigure(probe, upstreams("one") { $0.maximumConnections = 1 })
        #expect(probe.closed == [old])
        probe.submit()
        probe.submit()
        #expect(probe.wanted == ["one"])
    }

    @Test("a changed route counts for what waits; what it asks of the message as a whole, for what comes later")
    func routes() throws {
        let probe = NodeProbe("one", "two") { $0.routes = [Route(upstreams: ["one"])] }.started()
        let before = probe.submit(change: { $0.user = "ann" }).id
        let far = probe.submit(to: "r@far.example").id
        #expect(Set(probe.wanted) == ["one"])
        var special = Route(upstreams: ["two"])
        special.recipientDomains = ["far.example"]
        var ofUser = Route(upstreams: ["two"])
        ofUser.users = [Glob("ann")]
        reconfigure(probe, upstreams("one", "two"), [special, ofUser, Route(upstreams: ["one"])])
        let after = probe.submit(change: { $0.user = "ann" }).id
        for name in probe.wanted { try probe.connect(name) }
        #expect(probe.upstream(of: try probe.transaction(of: far)) == "two")
        #expect(probe.upstream(of: try probe.transaction(of: before)) == "one")
        #expect(probe.upstream(of: try probe.transaction(of: after)) == "two")
    }

    @Test("without any upstream no mail is taken, until there is one")
    func none() throws {
        let probe = NodeProbe("one").started()
        let (id, _) = probe.submit()
        try probe.refuse("one")
        reconfigure(probe, [])
        #expect(probe.admission?.code == 451)
        #expect(probe.status.problems.map(\.name) == ["no-upstream"])
        #expect(probe.message(id)?.recipients.map(\.tries) == [0])
        probe.advance(.hours(1))
        reconfigure(probe, upstreams("two"))
        #expect(probe.admission == nil)
        try probe.connect("two")
        probe.end(try probe.transaction(of: id), .delivered)
        try probe.deliver(probe.submit().id)
    }

    @Test("what takes a restart: another type, more names or conditions than there are numbers")
    func limits() {
        let probe = NodeProbe("one").started()
        func canTake(_ upstreams: [Upstream], _ routes: [Route] = []) -> Bool {
            var new = probe.configuration
            (new.upstreams, new.routes) = (upstreams, routes)
            return probe.node.canApplyWithoutRestart(new)
        }
        let all = (0..<64).map { Upstream(name: "up\($0)", addresses: []) }
        let routes = (0..<65).map { number in
            var route = Route(upstreams: ["one"])
            route.users = [Glob("user\(number)")]
            return route
        }
        #expect(canTake(Array(all.dropLast())))
        #expect(!canTake(all), "with the one that is gone")
        #expect(!canTake(upstreams("one") { $0.kind = .mx }))
        #expect(canTake(upstreams("one"), Array(routes.dropLast())))
        #expect(!canTake(upstreams("one"), routes))
    }
}
