internal import Primitives
internal import SMTP

/// The routes of the current and all earlier configurations. A route keeps its number across reloads, because mail in
/// flight refers to it by that number.
struct RouteTable: Sendable {
    /// Route numbers from here on denote a single upstream, for mail that an operator has redirected to it.
    private static let firstSingleUpstreamRoute = 1 << 20
    /// This bit of a route number and those above it stand for `ControlProvider.allCases`. They narrow the route to the
    /// upstreams that may get those providers' control fields.
    private static let firstProviderBit = 1 << 21

    private var routes: [Route] = []
    private var numbersByRoute: [Route: Int] = [:]
    /// Per route, the upstream numbers of each tier. Empty tiers are omitted.
    private var tiers: [[[UpstreamID]]] = []
    /// Per route, the set of all its upstreams.
    private var upstreamMasksByRoute: [Router.UpstreamMask] = []
    /// Per route, the bit in `Router.ConditionMask` that stands for its message-level conditions; 0 if it has no such conditions.
    private var conditionBitsByRoute: [Router.ConditionMask] = []
    /// Per route, the priority that it assigns. Cached because every job reads it, and reading `routes` would copy the whole route.
    private var priorities: [Int8?] = []
    /// For each bit of `Router.ConditionMask`, the message-level conditions that it stands for. Routes with equal
    /// conditions share a bit.
    private var messageConditionsByBit: [Route] = []
    /// The numbers of the current configuration's routes, in configured order.
    private var currentRouteNumbers: [Int] = []
    private var hasSenderAddressConditions = false
    private(set) var hasDeliveryWindows = false
    private(set) var controlledUpstreams = ControlledUpstreams()

    /// Whether `Router.ConditionMask` has enough free bits for the message-level conditions of these routes.
    func hasRoom(for new: [Route]) -> Bool {
        Set(messageConditionsByBit + new.filter(\.hasMessageConditions).map(\.messageConditions)).count
            <= Router.maximumMessageConditions
    }

    /// Installs the routes of a new configuration. Unknown upstream names are ignored.
    ///
    /// - Parameter upstreams: Indexed by number. A number is never reused for another name.
    mutating func replace(by new: [Route], upstreams: [Upstream]) {
        precondition(hasRoom(for: new), "too many routes ask of the message as a whole")
        controlledUpstreams = ControlledUpstreams(upstreams)
        currentRouteNumbers = new.map { route in
            if let known = numbersByRoute[route] { return known }
            numbersByRoute[route] = routes.count
            routes.append(route)
            let found = ([route.upstreams] + route.fallback).map { names in
                names.compactMap { name in upstreams.firstIndex { $0.name == name }.map(UpstreamID.init) }
            }
            tiers.append(found.filter { !$0.isEmpty })
            upstreamMasksByRoute.append(found.joined().reduce(0) { $0 | .only($1) })
            conditionBitsByRoute.append(
                route.hasMessageConditions ? findOrAssignConditionBit(of: route.messageConditions) : 0)
            priorities.append(route.assignedPriority?.mtPriority)
            return routes.count - 1
        }
        hasDeliveryWindows = new.contains { $0.window != nil }
        hasSenderAddressConditions = new.contains { !$0.senders.isEmpty }
    }

    private mutating func findOrAssignConditionBit(of condition: Route) -> Router.ConditionMask {
        if let known = messageConditionsByBit.firstIndex(of: condition) { return 1 << Router.ConditionMask(known) }
        messageConditionsByBit.append(condition)
        return 1 << Router.ConditionMask(messageConditionsByBit.count - 1)
    }

    // MARK: Properties of a route

    subscript(route: Int) -> Route? {
        let whole = RouteTable.whole(route)
        return routes.indices.contains(whole) ? routes[whole] : nil
    }

    static func route(by upstream: UpstreamID) -> Int { firstSingleUpstreamRoute + upstream.number }

    private static func onlyUpstream(of route: Int) -> UpstreamID {
        UpstreamID(number: route - firstSingleUpstreamRoute)
    }

    /// The part of a route that mail with these providers' control fields may use; the route itself if that is all of it.
    func narrow(_ route: Int, for providers: [ControlProvider]) -> Int {
        let narrowed = ControlProvider.allCases.enumerated().filter { providers.contains($0.element) }
            .reduce(route) { $0 | RouteTable.firstProviderBit << $1.offset }
        return upstreamMask(of: narrowed) == upstreamMask(of: route) ? route : narrowed
    }

    /// Undoes `narrow`.
    private static func whole(_ route: Int) -> Int { route & (firstProviderBit - 1) }

    private static func providers(narrowing route: Int) -> [ControlProvider] {
        ControlProvider.allCases.enumerated().filter { route & firstProviderBit << $0.offset != 0 }.map(\.element)
    }

    func tiers(of route: Int) -> [[UpstreamID]] {
        if route < RouteTable.firstSingleUpstreamRoute { return tiers[route] }
        if route < RouteTable.firstProviderBit { return [[RouteTable.onlyUpstream(of: route)]] }
        let allowed = upstreamMask(of: route)
        return tiers[RouteTable.whole(route)].map { $0.filter(allowed.has(upstream:)) }
    }

    func upstreamMask(of route: Int) -> Router.UpstreamMask {
        if route < RouteTable.firstSingleUpstreamRoute { return upstreamMasksByRoute[route] }
        if route < RouteTable.firstProviderBit { return .only(RouteTable.onlyUpstream(of: route)) }
        return controlledUpstreams.allowed(
            in: tiers[RouteTable.whole(route)], for: RouteTable.providers(narrowing: route))
    }

    func priority(of route: Int) -> Int8? {
        let whole = RouteTable.whole(route)
        return whole < RouteTable.firstSingleUpstreamRoute ? priorities[whole] : nil
    }

    /// The route's index in the current configuration; nil for a route of an earlier configuration.
    func configurationIndex(of route: Int) -> Int? { currentRouteNumbers.firstIndex(of: RouteTable.whole(route)) }

    var firstTiers: [[UpstreamID]] { currentRouteNumbers.compactMap { tiers[$0].first } }

    // MARK: Route lookup

    /// The message-level conditions that a message satisfies. Conditions of earlier configurations are included,
    /// because a reload may bring them back.
    func matchedConditions(for facts: MessageRoutingAttributes) -> Router.ConditionMask {
        if messageConditionsByBit.isEmpty { return 0 }
        let priority = facts.priority
        let client = IPAddress(client: facts.client)
        var found: Router.ConditionMask = 0
        for (bit, condition) in messageConditionsByBit.enumerated() {
            if condition.matches(facts, priority: priority, client: client) { found |= 1 << Router.ConditionMask(bit) }
        }
        return found
    }

    var hasMessageConditions: Bool { !messageConditionsByBit.isEmpty }

    func route(sender: Address?, recipient: Address, marks found: Router.ConditionMask) -> Int {
        let last = currentRouteNumbers[currentRouteNumbers.count - 1]
        if currentRouteNumbers.count == 1 { return last }
        let recipientDomain = recipient.domainKey
        let senderDomain = sender?.domainKey ?? ""
        let senderText = hasSenderAddressConditions ? sender.map { $0.description.lowercased() } ?? "<>" : ""
        for index in currentRouteNumbers where conditionBitsByRoute[index] & ~found == 0 {
            if routes[index].matches(sender: senderText, senderDomain: senderDomain, recipientDomain: recipientDomain) {
                return index
            }
        }
        return last
    }
}
