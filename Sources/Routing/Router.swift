package import Primitives
package import SMTP

/// Which upstream each recipient's mail takes now.
///
/// A route is the first that matches; its upstreams stand in tiers, of which a later one counts only while no upstream of
/// those before is usable. Within a tier the choice is smooth weighted round robin (`Turns`), by
/// weight = configured weight × health × reputation × headroom × cost (`RouterChoice.swift`).
///
/// Composed of values that each know one thing; who feeds them what happened speaks to them directly.
package struct Router: Sendable {
    /// A set of upstreams as bits: a configuration has at most 64.
    package typealias Mask = UInt64
    package static let maximumUpstreams = 64
    /// Which of the routes that ask of the message as a whole a message satisfies, as bits.
    package typealias Marks = UInt64
    package static let maximumMarkedRoutes = 64

    /// By their numbers. One that is gone from the configuration keeps its own, and gets no mail.
    package private(set) var upstreams: [Upstream]
    package private(set) var settings: RoutingSettings
    private(set) var table = RouteTable()
    /// Those that take mail with the null reverse-path.
    private var nullSenderMask: Mask = 0

    // What was learnt of the upstreams.
    package var health: [UpstreamHealth]

    /// What an upstream's health allows now, for what each message asks: read one by one, each answer copies all that is known.
    package mutating func isOpen(_ upstream: Int, at now: Instant) -> (isUsable: Bool, connections: Int, mayOpen: Bool)
    {
        (health[upstream].isUsable, health[upstream].allowedConnections, health[upstream].mayOpen(at: now))
    }
    package var reputation: Reputation
    package var limits: Limits
    package var cost: Cost
    package var providers: Providers
    package var classifier: ReplyClassifier
    /// Per upstream, what is ready to go there from this node and has not begun: told by whoever knows, before a choice.
    package var ready: [Int]
    // Of each upstream, what a choice reads of its configuration.
    private(set) var weights: [Double] = []
    private(set) var paces: [Double] = []
    private(set) var hasProviderLimits: [Bool] = []
    var turns: Turns
    // Reused by each choice, so that none allocates.
    var candidates: [Turns.Candidate] = []
    private let layout = AddressOnly()

    /// Names in routes must be those of upstreams; unknown ones are passed over (`config check` refuses them).
    ///
    /// - Parameters:
    ///   - me: This node, as others name it.
    ///   - start: Grows with every start of any process of the cluster, about.
    package init(
        upstreams: [Upstream], routes: [Route], bounceUpstreams: [String],
        settings: RoutingSettings = RoutingSettings(), classifier: ReplyClassifier = .standard, me: String = "",
        start: UInt64 = 0
    ) {
        precondition(upstreams.count <= Router.maximumUpstreams)
        self.upstreams = upstreams
        self.settings = settings
        self.classifier = classifier
        health = upstreams.map { UpstreamHealth(maximumConnections: $0.maximumConnections, me: me) }
        ready = upstreams.map { _ in 0 }
        turns = Turns(upstreamCount: upstreams.count)
        var providers = Providers.builtIn
        let numbers = Router.numbers(of: upstreams, in: &providers)
        self.providers = providers
        reputation = Reputation(upstreams: upstreams.map(\.name), settings: settings.reputation, me: me)
        limits = Limits(upstreams: upstreams, me: me, start: start, providers: numbers)
        cost = Cost(upstreams: upstreams, me: me, preference: settings.costPreference)
        setRoutes(Router.complete(routes, upstreams, bounceUpstreams))
    }

    /// What the choice reads of the configuration.
    private mutating func setRoutes(_ routes: [Route]) {
        nullSenderMask = upstreams.indices.reduce(0) { upstreams[$1].nullSender ? $0 | 1 << Mask($1) : $0 }
        weights = upstreams.map { max($0.weight, Router.leastWeight) }
        paces = upstreams.map { $0.rates.map(\.perSecond).min() ?? .greatestFiniteMagnitude }
        hasProviderLimits = upstreams.map { !$0.perProvider.isEmpty }
        candidates.reserveCapacity(upstreams.count)
        table.replace(by: routes, upstreams: upstreams.map(\.name))
    }

    /// Of the providers that limits name.
    private static func numbers(of upstreams: [Upstream], in providers: inout Providers) -> [String: ProviderID] {
        let limited = Set(upstreams.flatMap(\.perProvider.keys)).subtracting(["*"]).sorted()
        return Dictionary(uniqueKeysWithValues: limited.map { ($0, providers.id(named: $0)) })
    }

    // MARK: Another configuration

    /// Whether `reconfigure` can take it. Numbers and marks are given once: what takes more of them waits for a start, and so does
    /// an upstream whose type changes.
    package func canTake(upstreams new: [Upstream], routes: [Route]) -> Bool {
        Set(upstreams.map(\.name) + new.map(\.name)).count <= Router.maximumUpstreams && table.hasRoom(for: routes)
            && new.allSatisfy { one in upstreams.first { $0.name == one.name }.map { $0.kind == one.kind } ?? true }
    }

    /// Takes other upstreams and routes. What is known of an upstream stays with its name.
    package mutating func reconfigure(
        upstreams new: [Upstream], routes: [Route], bounceUpstreams: [String], at now: Instant
    ) {
        for index in upstreams.indices {
            let name = upstreams[index].name
            let successor = new.first { $0.name == name }
            health[index].isRemoved = successor == nil
            // Connections that are open still count for the account.
            var gone = Upstream(name: name, addresses: [])
            gone.kind = upstreams[index].kind
            gone.account = upstreams[index].account
            gone.maximumConnections = upstreams[index].maximumConnections
            upstreams[index] = successor ?? gone
            health[index].change(maximumConnections: upstreams[index].maximumConnections)
        }
        let added = new.filter { one in !upstreams.contains { $0.name == one.name } }
        upstreams += added
        health += added.map { UpstreamHealth(maximumConnections: $0.maximumConnections, me: reputation.me) }
        ready += added.map { _ in 0 }
        turns = Turns(upstreamCount: upstreams.count)
        reputation.add(upstreams: added.map(\.name))
        var limited = upstreams
        // The least of an account's members counts, and these are none any more.
        for index in limited.indices where health[index].isRemoved {
            limited[index].maximumConnections = Int(Int32.max)
        }
        limits.reconfigure(
            upstreams: limited, providers: Router.numbers(of: upstreams, in: &providers), at: now)
        cost.reconfigure(upstreams: upstreams, preference: settings.costPreference)
        setRoutes(Router.complete(routes, new, bounceUpstreams))
    }

    package mutating func change(settings new: RoutingSettings) {
        guard new != settings else { return }
        settings = new
        reputation.change(settings: new.reputation)
        cost.reconfigure(upstreams: upstreams, preference: new.costPreference)
    }

    /// The number of an upstream of the configuration.
    package func upstream(named name: String) -> Int? {
        upstreams.indices.first { upstreams[$0].name == name && !health[$0].isRemoved }
    }

    private static func complete(
        _ routes: [Route], _ upstreams: [Upstream], _ bounceUpstreams: [String]
    ) -> [Route] {
        var all = routes
        if !bounceUpstreams.isEmpty {
            var bounces = Route(upstreams: bounceUpstreams)
            bounces.senders = ["<>"]
            all.insert(bounces, at: 0)
        }
        // Mail that no route matches takes any upstream: it must never be without one.
        if !all.contains(where: \.takesAll) { all.append(Route(upstreams: upstreams.map(\.name))) }
        return all
    }

    // MARK: Routes

    /// Which routes a message satisfies as far as they ask of it as a whole: found once, when it comes.
    package func marks(for facts: RouteFacts) -> Marks { table.marks(for: facts) }

    /// Whether any route asks something of a message as a whole.
    package var hasConditions: Bool { table.hasConditions }

    /// The number of the route that a recipient's mail takes.
    package func route(sender: Address?, recipient: Address, marks: Marks = 0) -> Int {
        table.route(sender: sender, recipient: recipient, marks: marks)
    }

    /// What a route has instead of the whole configuration's waits and lifetime; nil when it has none of its own.
    package func retry(route: Int) -> [Duration]? { table[route]?.retry }
    package func lifetime(route: Int) -> Duration? { table[route]?.lifetime }

    /// The priority that a route assigns to its mail, if any.
    package func priority(route: Int) -> Int8? { table.priority(of: route) }

    /// Whether some route delivers at certain times only.
    package var hasWindows: Bool { table.hasWindows }
    /// When a route delivers again; nil while it does.
    package func opening(route: Int, after now: WallTime) -> WallTime? { table[route]?.window?.opening(after: now) }

    /// In place of a route: this upstream alone.
    package func route(by upstream: Int) -> Int { RouteTable.route(by: upstream) }

    /// Where a route stands in the configuration, behind that of `bounceUpstreams`; nil for one of an earlier configuration.
    package func position(ofRoute route: Int) -> Int? { table.position(of: route) }

    package func route(for subject: RouteSubject) -> Int {
        route(sender: subject.sender, recipient: subject.recipient, marks: marks(for: subject.facts))
    }

    /// Every upstream of a route that takes such a sender, fallback included. Where none takes the null reverse-path, all do:
    /// MAIL then names another sender.
    package func mask(route: Int, isNullSender: Bool) -> Mask {
        let all = table.mask(of: route)
        return isNullSender && all & nullSenderMask != 0 ? all & nullSenderMask : all
    }

    /// The upstreams of a route that stand beside this one, which is left out: those of its tier.
    package func peers(of upstream: Int, route: Int) -> Mask {
        let tier = table.tiers(of: route).first { $0.contains(upstream) } ?? []
        return tier.reduce(0) { $0 | 1 << Mask($1) } & ~(1 << Mask(upstream))
    }

    /// The share that the configuration wants for an upstream, of the first route that has it: 0 to 1.
    package func wantedShare(_ index: Int) -> Double {
        guard let tier = table.firstTiers.last(where: { $0.contains(index) }) else { return 0 }
        let total = tier.reduce(0) { $0 + upstreams[$1].weight }
        return total > 0 ? upstreams[index].weight / total : 0
    }

    /// Something is counted by the clock: limits, prices or a plan to warm up.
    package var needsTime: Bool {
        upstreams.contains {
            !$0.rates.isEmpty || !$0.perProvider.isEmpty || $0.warmup != nil || $0.price != nil
        }
    }

    /// Pairs of route and provider whose turns are remembered, for the bound on memory.
    package var pairCount: Int { turns.pairCount }
}
