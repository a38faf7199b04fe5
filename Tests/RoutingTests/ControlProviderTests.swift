import Primitives
import SMTP
import TestSupport
import Testing

@testable import Routing

@Suite("Routes of mail with a provider's control fields", .timeLimited)
struct ControlProviderTests {
    private static let hosts = [
        "us": ["smtp.mailgun.org"], "eu": ["SMTP.eu.mailgun.org."], "grid": ["smtp.sendgrid.net"],
        "mixed": ["smtp.mailgun.org", "smtp.example.com"], "lookalike": ["smtp.notmailgun.org"],
    ]
    private let recipient = Address(parsed: Array("a@example.net".utf8))

    private func router(_ tiers: [[String]], change: (inout Route) -> Void = { _ in }) -> Router {
        let upstreams = tiers.joined().map { name in
            var upstream = Upstream(name: name, addresses: (Self.hosts[name] ?? [name]).map { $0 + ":587" })
            if name == "direct" { (upstream.kind, upstream.addresses) = (.mx, []) }
            if name == "proxy" { upstream.feedback = UpstreamFeedback(.mailgun) }
            if name == "filter" { upstream.isAuthoritative = true }
            return upstream
        }
        var route = Route(upstreams: tiers[0])
        route.fallback = Array(tiers.dropFirst())
        change(&route)
        return Router(upstreams: upstreams, routes: [route], bounceUpstreams: [])
    }

    /// The upstreams in the order in which a failover would choose them.
    private func choices(_ tiers: [[String]], _ providers: [ControlProvider] = [.mailgun]) -> [String] {
        var (router, random) = (router(tiers), SeededRandom(seed: 1))
        let route = router.route(sender: recipient, recipient: recipient, controlledBy: providers)
        var (names, tried) = ([String](), Router.UpstreamMask(0))
        while case .upstream(let next) = router.choose(
            route: route, provider: .other, excluding: tried, isNullSender: false, random: &random,
            at: Instant(nanoseconds: 1))
        {
            names.append(router.upstreams[next].name)
            tried |= .only(next)
        }
        return names
    }

    @Test("it uses the provider's upstreams in every tier, and other mail uses all")
    func provider() {
        let tiers = [["grid", "us"], ["direct", "mixed", "lookalike"], ["eu"], ["proxy"]]
        #expect(choices(tiers) == ["us", "eu", "proxy"])
        #expect(choices(tiers, [.sendgrid]) == ["grid"])
        #expect(choices(tiers, []).count == 7)
        #expect(choices([["own"], ["us"]]) == ["us"])
    }

    @Test("it stays in the first tier if the provider is not recognised")
    func firstTier() {
        #expect(choices([["a", "b"], ["grid"]]).sorted() == ["a", "b"])
        #expect(choices([["grid"]]) == ["grid"])
    }

    @Test("with the fields of two providers, it keeps to the first on the route")
    func twoProviders() {
        #expect(choices([["grid"], ["us"]], [.mailgun, .sendgrid]) == ["grid"])
    }

    @Test("it does not bypass a declared filter")
    func filter() {
        #expect(choices([["filter"], ["own"], ["us"]]) == ["filter", "us"])
        #expect(choices([["us"], ["filter"]]) == ["us"])
    }

    @Test("it keeps the route's other settings")
    func settings() {
        let router = router([["us"], ["own"]]) { ($0.lifetime, $0.assignedPriority) = (.hours(1), .high) }
        let route = router.route(sender: recipient, recipient: recipient, controlledBy: [.mailgun])
        #expect(router.lifetime(route: route) == .hours(1) && router.priority(route: route) == 4)
        #expect(router.configurationIndex(ofRoute: route) == 0)
    }
}
