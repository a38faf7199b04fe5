internal import Primitives
internal import SMTP

/// The routes of the current and all earlier configurations. A route keeps its number across reloads, because mail in
/// flight refers to it by that number.
struct RouteTable: Sendable {
    /// Route numbers from here on denote a single upstream, for mail that an operator has redirected to it.
    private static let firstSingleUpstreamRoute = 1 << 20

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

    /// Whether `Router.ConditionMask` has enough free bits for the message-level conditions of these routes.
    func hasRoom(for new: [Route]) -> Bool {
        Set(messageConditionsByBit + new.filter(\.hasMessageConditions).map(\.messageConditions)).count
            <= Router.maximumMessageConditions
    }

    /// Installs the routes of a new configuration. Unknown upstream names are ignored.
    ///
    /// - Parameter upstreams: The upstream names, indexed by number. A number is never reused for another name.
    mutating func replace(by new: [Route], upstreams: [String]) {
        precondition(hasRoom(for: new), "too many routes ask of the message as a whole")
        currentRouteNumbers = new.map { route in
            if let known = numbersByRoute[route] { return known }
            numbersByRoute[route] = routes.count
            routes.append(route)
            let found = ([route.upstreams] + route.fallback).map { names in
                names.compactMap { upstreams.firstIndex(of: $0).map(UpstreamID.init) }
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

    subscript(route: Int) -> Route? { routes.indices.contains(route) ? routes[route] : nil }

    static func route(by upstream: UpstreamID) -> Int { firstSingleUpstreamRoute + upstream.number }

    private static func onlyUpstream(of route: Int) -> UpstreamID {
        UpstreamID(number: route - firstSingleUpstreamRoute)
    }

    func tiers(of route: Int) -> [[UpstreamID]] {
        route < RouteTable.firstSingleUpstreamRoute ? tiers[route] : [[RouteTable.onlyUpstream(of: route)]]
    }

    func upstreamMask(of route: Int) -> Router.UpstreamMask {
        route < RouteTable.firstSingleUpstreamRoute
            ? upstreamMasksByRoute[route] : .only(RouteTable.onlyUpstream(of: route))
    }

    func priority(of route: Int) -> Int8? { route < RouteTable.firstSingleUpstreamRoute ? priorities[route] : nil }

    /// The route's index in the current configuration; nil for a route of an earlier configuration.
    func configurationIndex(of route: Int) -> Int? { currentRouteNumbers.firstIndex(of: route) }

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
