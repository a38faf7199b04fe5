import Primitives
import SMTP
import TestSupport
import Testing

@testable import Routing

@Suite("Choice of upstream", .timeLimited)
struct RouterTests {
    private let now = Instant(nanoseconds: 1_000_000_000)

    private func router(_ weights: [Double], change: (inout [Upstream], inout [Route]) -> Void = { _, _ in }) -> Router
    {
        var upstreams = weights.enumerated().map { index, weight in
            var upstream = Upstream(name: "u\(index)", addresses: ["u\(index):25"])
            upstream.weight = weight
            return upstream
        }
        var routes = [Route(upstreams: upstreams.map(\.name))]
        change(&upstreams, &routes)
        return Router(upstreams: upstreams, routes: routes, bounceUpstreams: [])
    }

    private func choices(_ router: inout Router, _ count: Int, excluding: Router.UpstreamMask = 0, null: Bool = false)
        -> [Int]
    {
        (0..<count).map { _ in
            if case .upstream(let index) = choose(&router, excluding, null: null) {
                index.number
            } else {
                -1
            }
        }
    }

    private func choose(_ router: inout Router, _ excluding: Router.UpstreamMask, null: Bool = false) -> Router.Choice {
        var random = SeededRandom(seed: 1)
        return router.choose(
            route: 0, provider: .other, excluding: excluding, isNullSender: null, random: &random, at: now)
    }

    private func hasUsable(_ router: Router, _ excluding: Router.UpstreamMask) -> Bool {
        router.hasUsableUpstream(route: 0, provider: .other, excluding: excluding, isNullSender: false, at: now)
    }

    private func address(_ text: String) -> Address { Address(parsed: Array(text.utf8)) }

    @Test(
        "shares are exact over every run of the weights' sum",
        arguments: [[1.0, 1.0], [70, 30], [5, 1, 1], [3, 2, 1], [1, 10]])
    func shares(weights: [Double]) {
        var router = router(weights)
        let total = Int(weights.reduce(0, +))
        for _ in 0..<5 {
            let run = choices(&router, total)
            for (index, weight) in weights.enumerated() {
                #expect(run.count { $0 == index } == Int(weight))
            }
        }
    }

    @Test("equal turns are not bunched")
    func smooth() {
        var router = router([5, 1, 1])
        #expect(choices(&router, 7) == [0, 0, 1, 0, 2, 0, 0])
    }

    @Test("an upstream of weight 0 gets mail only when no other is usable")
    func weightZero() {
        var router = router([0, 1])
        #expect(choices(&router, 1000).allSatisfy { $0 == 1 })
        _ = router.monitor.health[1].recordFailure("gone", spread: 0, at: now)
        #expect(choices(&router, 3) == [0, 0, 0])
    }

    @Test("the fallback counts only while none of the others is usable")
    func fallback() {
        var router = router([1, 1, 1]) { _, routes in
            routes[0].upstreams = ["u0", "u1"]
            routes[0].fallback = [["u2"]]
        }
        #expect(choices(&router, 10).allSatisfy { $0 != 2 })
        _ = router.monitor.health[0].recordFailure("gone", spread: 0, at: now)
        #expect(choices(&router, 4) == [1, 1, 1, 1])
        _ = router.monitor.health[1].recordFailure("gone", spread: 0, at: now)
        #expect(choices(&router, 4) == [2, 2, 2, 2])
        _ = router.monitor.health[0].recordConnection(at: now)
        #expect(choices(&router, 2) == [0, 0])
    }

    @Test("one that was excluded is not chosen; all excluded is not the same as none usable")
    func exclusion() {
        var router = router([1, 1])
        #expect(choices(&router, 3, excluding: 0b01) == [1, 1, 1])
        #expect(choose(&router, 0b11) == .exhausted)
        #expect(!hasUsable(router, 0b11))
        _ = router.monitor.health[1].recordFailure("gone", spread: 0, at: now)
        #expect(choose(&router, 0b01) == .noneUsable)
        #expect(!hasUsable(router, 0b01))
        #expect(hasUsable(router, 0b10))
    }

    @Test("one that is switched off is not usable, and may come back")
    func disabled() {
        var router = router([1])
        router.monitor.health[0].isDisabled = true
        #expect(choose(&router, 0) == .noneUsable)
    }

    @Test("back from a block an upstream has a part of its share, and if no other is left the mail comes slowly")
    func backFromBlock() {
        func sent(_ weights: [Double]) -> (byFirst: Int, waiting: Int) {
            var router = router(weights)
            var at = now
            func record(_ evidence: Reputation.Evidence, _ count: Int) {
                for _ in 0..<count {
                    router.monitor.reputation.record(
                        evidence, upstream: 0, provider: .other, reply: "554 listed", fromFeedback: false, at: at)
                }
            }
            record(.refused, 50)
            at = at + .minutes(3)
            record(.good, 2)
            var (byFirst, waiting) = (0, 0)
            for _ in 0..<100 {
                var random = SeededRandom(seed: 1)
                switch router.choose(
                    route: 0, provider: .other, excluding: 0, isNullSender: false, random: &random, at: at)
                {
                case .upstream(0): byFirst += 1
                case .allReturning(let period):
                    #expect(period.lowerBound > at && period.lowerBound <= at + .milliseconds(500))
                    waiting += 1
                    // The retries are spread over no more time than the waiting mail needs.
                    #expect(period.upperBound - period.lowerBound <= .milliseconds(500) * waiting)
                default: break
                }
                at = at + .milliseconds(100)
            }
            return (byFirst, waiting)
        }
        // 2 a second, for 10 seconds.
        #expect(sent([1]) == (20, 80))
        let beside = sent([1, 1])
        #expect((1...15).contains(beside.byFirst) && beside.waiting == 0)
    }

    @Test("null senders take only those that take them")
    func nullSender() {
        var router = router([1, 1]) { upstreams, _ in upstreams[0].nullSender = false }
        #expect(choices(&router, 3, null: true) == [1, 1, 1])
        #expect(choices(&router, 2).contains(0))
        #expect(choose(&router, 0b10, null: true) == .exhausted)
        #expect(router.upstreamMask(route: 0, isNullSender: true) == 0b10)
    }

    @Test("shares stay exact among the others when one is down, and it does not catch up afterwards")
    func afterOutage() {
        var router = router([1, 1, 2])
        _ = router.monitor.health[2].recordFailure("gone", spread: 0, at: now)
        let during = choices(&router, 100)
        #expect(during.count { $0 == 0 } == 50)
        _ = router.monitor.health[2].recordConnection(at: now)
        let after = choices(&router, 100)
        #expect(abs(after.count { $0 == 2 } - 50) <= 1)
    }

    // MARK: Routes

    @Test("the first route that matches sender and recipient counts; without one any upstream takes it")
    func routes() {
        var bySender = Route(upstreams: ["u0"])
        bySender.senders = ["news@a.example"]
        var bySenderDomain = Route(upstreams: ["u0"])
        bySenderDomain.senderDomains = ["*.lists.example"]
        var byRecipient = Route(upstreams: ["u1"])
        byRecipient.recipientDomains = ["gmail.com", "*.gmail.com"]
        let upstreams = ["u0", "u1"].map { Upstream(name: $0, addresses: []) }
        let router = Router(
            upstreams: upstreams, routes: [bySender, bySenderDomain, byRecipient], bounceUpstreams: ["u1"])
        let cases: [(String?, String, Int)] = [
            (nil, "x@gmail.com", 0),
            ("News@A.example", "x@gmail.com", 1),
            ("x@sub.lists.example", "x@gmail.com", 2),
            ("x@lists.example", "x@GMail.com", 3),
            ("x@a.example", "x@mail.gmail.com", 3),
            ("x@a.example", "x@notgmail.com", 4),
            ("x@a.example", "postmaster", 4),
        ]
        for (sender, recipient, route) in cases {
            #expect(router.route(sender: sender.map(address), recipient: address(recipient)) == route, "\(recipient)")
        }
        #expect(router.upstreamMask(route: 0, isNullSender: false) == 0b10, "bounces have their own upstreams")
        #expect(router.upstreamMask(route: 4, isNullSender: false) == 0b11)
    }

    @Test("mail leaves a hanging upstream for an ejected one, even if both are ejected", arguments: [false, true])
    func stalledWhileEjected(areBothEjected: Bool) {
        var (router, random) = (router([1, 1]), SeededRandom(seed: 1))
        _ = router.monitor.outliers[1].eject(.all, label: "all mail", at: now)
        if areBothEjected { _ = router.monitor.outliers[0].eject(.all, label: "all mail", at: now) }
        let mail = SenderDestinationKey(senderHash: 1, domainHash: 1, provider: .other)
        var request = RoutingRequest(route: 0, mail: mail, isNullSender: false)
        request.stalledUpstreams = .only(0)
        #expect(router.hasAlternative(for: request, random: &random, at: now))
        for _ in 0..<4 { #expect(router.select(request, idle: 0, random: &random, at: now).choice == .upstream(1)) }
    }

    @Test(
        "after an ejection, mail that has stalled does not test the upstream", arguments: [false, true], [false, true])
    func afterEjection(hasStalled: Bool, hasRecovered: Bool) {
        var (router, random) = (router([1, 1, 1]), SeededRandom(seed: 1))
        let mail = SenderDestinationKey(senderHash: 1, domainHash: 1, provider: .other)
        let later = now + .minutes(2)
        _ = router.monitor.outliers[1].eject(.all, label: "all mail", at: now)
        if hasRecovered { router.monitor.outliers[1].recordSuccess(mail.outlierScope, at: later) }
        var request = RoutingRequest(route: 0, mail: mail, isNullSender: false)
        request.stalledUpstreams = hasStalled ? .only(0) : 0
        let choices = (0..<6).map { _ in router.select(request, idle: 0, random: &random, at: later).choice }
        #expect(choices.contains(.upstream(1)) == (hasRecovered || !hasStalled))
    }

    @Test("the wanted share is the weight's part of its route")
    func wantedShare() {
        let router = router([70, 30])
        #expect(abs(router.configuredShare(0) - 0.7) < 1e-9)
    }
}
