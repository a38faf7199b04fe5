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
    private var tiers: [[[Int]]] = []
    /// Per route, the set of all its upstreams.
    private var masks: [Router.Mask] = []
    /// Per route, the bit in `Router.ConditionMarks` that stands for its message-level conditions; 0 if it has no such conditions.
    private var marks: [Router.ConditionMarks] = []
    /// Per route, the priority that it assigns. Cached because every job reads it, and reading `routes` would copy the whole route.
    private var priorities: [Int8?] = []
    /// For each bit of `Router.ConditionMarks`, the message-level conditions that it stands for. Routes with equal conditions share a bit.
    private var conditions: [Route] = []
    /// The numbers of the current configuration's routes, in configured order.
    private var currentRouteNumbers: [Int] = []
    private var isAnySenderListed = false
    private(set) var hasWindows = false

    /// Whether `Router.ConditionMarks` has enough free bits for the message-level conditions of these routes.
    func hasRoom(for new: [Route]) -> Bool {
        Set(conditions + new.filter(\.hasMessageConditions).map(\.messageConditions)).count
            <= Router.maximumMarkedRoutes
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
                names.compactMap { upstreams.firstIndex(of: $0) }
            }
            tiers.append(found.filter { !$0.isEmpty })
            masks.append(found.joined().reduce(0) { $0 | 1 << Router.Mask($1) })
            marks.append(route.hasMessageConditions ? findOrAssignMark(of: route.messageConditions) : 0)
            priorities.append(route.assignedPriority?.level)
            return routes.count - 1
        }
        hasWindows = new.contains { $0.window != nil }
        isAnySenderListed = new.contains { !$0.senders.isEmpty }
    }

    private mutating func findOrAssignMark(of condition: Route) -> Router.ConditionMarks {
        if let known = conditions.firstIndex(of: condition) { return 1 << Router.ConditionMarks(known) }
        conditions.append(condition)
        return 1 << Router.ConditionMarks(conditions.count - 1)
    }

    // MARK: Properties of a route

    subscript(route: Int) -> Route? { routes.indices.contains(route) ? routes[route] : nil }

    static func route(by upstream: Int) -> Int { firstSingleUpstreamRoute + upstream }

    func tiers(of route: Int) -> [[Int]] {
        route < RouteTable.firstSingleUpstreamRoute ? tiers[route] : [[route - RouteTable.firstSingleUpstreamRoute]]
    }

    func mask(of route: Int) -> Router.Mask {
        route < RouteTable.firstSingleUpstreamRoute
            ? masks[route] : 1 << Router.Mask(route - RouteTable.firstSingleUpstreamRoute)
    }

    func priority(of route: Int) -> Int8? { route < RouteTable.firstSingleUpstreamRoute ? priorities[route] : nil }

    /// The route's index in the current configuration; nil for a route of an earlier configuration.
    func position(of route: Int) -> Int? { currentRouteNumbers.firstIndex(of: route) }

    var firstTiers: [[Int]] { currentRouteNumbers.compactMap { tiers[$0].first } }

    // MARK: Route lookup

    /// The message-level conditions that a message satisfies. Conditions of earlier configurations are included,
    /// because a reload may bring them back.
    func marks(for facts: RouteFacts) -> Router.ConditionMarks {
        if conditions.isEmpty { return 0 }
        let priority = facts.priority
        let client = IPAddress(client: facts.client)
        var found: Router.ConditionMarks = 0
        for (bit, condition) in conditions.enumerated() {
            if condition.matches(facts, priority: priority, client: client) { found |= 1 << Router.ConditionMarks(bit) }
        }
        return found
    }

    var hasConditions: Bool { !conditions.isEmpty }

    func route(sender: Address?, recipient: Address, marks found: Router.ConditionMarks) -> Int {
        let last = currentRouteNumbers[currentRouteNumbers.count - 1]
        if currentRouteNumbers.count == 1 { return last }
        let recipientDomain = recipient.domainKey
        let senderDomain = sender?.domainKey ?? ""
        let senderText = isAnySenderListed ? sender.map { $0.description.lowercased() } ?? "<>" : ""
        for index in currentRouteNumbers where marks[index] & ~found == 0 {
            if routes[index].matches(sender: senderText, senderDomain: senderDomain, recipientDomain: recipientDomain) {
                return index
            }
        }
        return last
    }
}
