import Primitives
import Routing
import TestSupport
import Testing

@testable import Node
@testable import SMTP

@Suite("Mail that canaries move to a fallback with a daily quota", .timeLimited)
struct PlacementQuotaTests {
    private let probe = NodeProbe("main", "spare") {
        $0.routes = [Route(upstreams: ["main"])]
        $0.routes[0].fallback = [["spare"]]
        $0.upstreams[1].rates = [Rate(300, .messages, per: .days(1))]
    }.started()

    init() {
        let seed = Address(parsed: Array("seed@b.example".utf8))
        let restriction = PlacementRestriction(
            provider: .other, domainHash: seed.domainHash, senderDomain: nil, share: 0, alternatives: .only(1))
        probe.node.router.monitor.record(.placement([restriction]), of: 0, at: probe.now.instant)
    }

    @Test("a burst moves, because a quota is not a rate")
    func burst() throws {
        for _ in 0..<50 { probe.submit() }
        #expect(try probe.deliverAll(for: .seconds(20)) == ["spare": 50])
    }

    @Test("it leaves two thirds of the quota, which an outage can use")
    func reserve() throws {
        var moved = 0
        for _ in 0..<150 {
            probe.submit()
            moved += try probe.deliverAll(for: .seconds(2))["spare"] ?? 0
        }
        #expect(moved == 100)
        probe.enable("main", false)
        for _ in 0..<200 { probe.submit() }
        #expect(try probe.deliverAll(for: .minutes(1)) == ["spare": 200])
    }
}
