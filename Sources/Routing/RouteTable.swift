internal import Primitives
internal import SMTP

/// The routes of the configuration, and those of configurations before it: each keeps its number, by which mail that is on its way
/// names it.
struct RouteTable: Sendable {
    /// Numbers from here on stand for one upstream alone: for what people redirect to it.
    private static let alone = 1 << 20

    private var routes: [Route] = []
    /// Per route, tier by tier; empty tiers are left out.
    private var tiers: [[[Int]]] = []
    /// Per route, all its upstreams.
    private var masks: [Router.Mask] = []
    /// Per route its bit in a message's marks; 0 for one that asks nothing of the message as a whole.
    private var marks: [Router.Marks] = []
    /// Per route, the priority that it assigns. Every job reads it, and `routes` would copy the whole route.
    private var priorities: [Int8?] = []
    /// What each bit stands for: routes that ask the same share one.
    private var conditions: [Route] = []
    /// Those of the configuration, in its order.
    private var present: [Int] = []
    private var isAnySenderListed = false
    private(set) var hasWindows = false

    /// Whether so many different routes can still be told apart by a message's marks.
    func hasRoom(for new: [Route]) -> Bool {
        Set(conditions + new.filter(\.asksOfMessage).map(\.ofMessage)).count <= Router.maximumMarkedRoutes
    }

    /// Takes the routes of another configuration. Names must be those of upstreams; unknown ones are passed over.
    ///
    /// - Parameter upstreams: All names by number. A number never gets another name.
    mutating func replace(by new: [Route], upstreams: [String]) {
        precondition(hasRoom(for: new), "too many routes ask of the message as a whole")
        present = new.map { route in
            if let known = routes.firstIndex(of: route) { return known }
            routes.append(route)
            let found = ([route.upstreams] + route.fallback).map { names in
                names.compactMap { upstreams.firstIndex(of: $0) }
            }
            tiers.append(found.filter { !$0.isEmpty })
            masks.append(found.joined().reduce(0) { $0 | 1 << Router.Mask($1) })
            marks.append(route.asksOfMessage ? mark(of: route.ofMessage) : 0)
            priorities.append(route.assignedPriority?.level)
            return routes.count - 1
        }
        hasWindows = new.contains { $0.window != nil }
        isAnySenderListed = new.contains { !$0.senders.isEmpty }
    }

    private mutating func mark(of condition: Route) -> Router.Marks {
        if let known = conditions.firstIndex(of: condition) { return 1 << Router.Marks(known) }
        conditions.append(condition)
        return 1 << Router.Marks(conditions.count - 1)
    }

    // MARK: Of one route

    subscript(route: Int) -> Route? { routes.indices.contains(route) ? routes[route] : nil }

    static func route(by upstream: Int) -> Int { alone + upstream }

    func tiers(of route: Int) -> [[Int]] { route < RouteTable.alone ? tiers[route] : [[route - RouteTable.alone]] }

    func mask(of route: Int) -> Router.Mask {
        route < RouteTable.alone ? masks[route] : 1 << Router.Mask(route - RouteTable.alone)
    }

    func priority(of route: Int) -> Int8? { route < RouteTable.alone ? priorities[route] : nil }

    /// Where a route stands in the configuration; nil for one of an earlier one.
    func position(of route: Int) -> Int? { present.firstIndex(of: route) }

    /// The first tiers of the configuration's routes.
    var firstTiers: [[Int]] { present.compactMap { tiers[$0].first } }

    // MARK: Finding one

    /// Which routes a message satisfies as far as they ask of it as a whole. Those of earlier configurations count too: they may
    /// return.
    func marks(for facts: RouteFacts) -> Router.Marks {
        if conditions.isEmpty { return 0 }
        let priority = facts.priority
        let client = IPAddress(client: facts.client)
        var found: Router.Marks = 0
        for (bit, condition) in conditions.enumerated() {
            if condition.matches(facts, priority: priority, client: client) { found |= 1 << Router.Marks(bit) }
        }
        return found
    }

    var hasConditions: Bool { !conditions.isEmpty }

    /// The route that a recipient's mail takes.
    func route(sender: Address?, recipient: Address, marks found: Router.Marks) -> Int {
        let last = present[present.count - 1]
        if present.count == 1 { return last }
        let recipientDomain = recipient.domainKey
        let senderDomain = sender?.domainKey ?? ""
        let senderText = isAnySenderListed ? sender.map { $0.description.lowercased() } ?? "<>" : ""
        for index in present where marks[index] & ~found == 0 {
            if routes[index].matches(sender: senderText, senderDomain: senderDomain, recipientDomain: recipientDomain) {
                return index
            }
        }
        return last
    }
}
