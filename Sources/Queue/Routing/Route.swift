package import Primitives
package import SMTP

/// Selects the upstreams that a recipient's mail may use. The first matching route applies.
///
/// A route matches if each of its non-empty lists has a matching entry.
package struct Route: Hashable, Sendable {
    /// The urgency that a message's header declares: `X-Priority` (1 and 2 high, 4 and 5 low), `Priority` (`urgent`,
    /// `non-urgent`) or `Importance` (`high`, `low`). The first of these with a recognised value applies; the default
    /// is normal.
    package enum Priority: String, Hashable, Sendable, CaseIterable {
        case low, normal, high

        /// The equivalent MT-PRIORITY value (RFC 6710, appendix B).
        package var mtPriority: Int8 { self == .low ? -4 : self == .high ? 4 : 0 }
    }

    /// A condition on a header field: its value, unfolded and trimmed, must match one of the patterns.
    package struct HeaderCondition: Hashable, Sendable {
        /// The field name, in lower case.
        package var name: String
        package var patterns: [Glob]

        package init(name: String, patterns: [Glob]) {
            self.name = name.lowercased()
            self.patterns = patterns
        }
    }

    /// Lower-case domains; `*.example.com` matches all subdomains. An empty list matches any domain.
    package var recipientDomains: [String] = []
    package var senderDomains: [String] = []
    /// Whole addresses in lower case; `<>` is the null reverse-path. An empty list matches any sender.
    package var senders: [String] = []
    /// Patterns for the authenticated user's name.
    package var users: [Glob] = []
    /// Ranges for the client's IP address. Behind a load balancer this is the original client's address.
    package var clients: [AddressRange] = []
    /// Conditions on header fields. Unlike in the other lists, every entry must match.
    package var headers: [HeaderCondition] = []
    /// The message, as received, must be larger than this.
    package var sizeOver: ByteCount?
    /// The message, as received, must be no larger than this.
    package var sizeUpTo: ByteCount?
    package var priorities: [Priority] = []

    /// The names of the primary upstreams. The `fallback` tiers are used, in order, while none of these is usable.
    package var upstreams: [String]
    package var fallback: [[String]] = []

    /// Overrides of the global retry schedule and message lifetime.
    package var retry: [Duration]?
    package var lifetime: Duration?
    /// The queue priority of the route's mail. It overrides the priority that the mail was submitted with.
    package var assignedPriority: Priority?
    /// Mail waits while this window is closed. Nil allows delivery at any time.
    package var window: DeliveryWindow?

    package init(upstreams: [String]) { self.upstreams = upstreams }

    /// Whether the route has no conditions, and so matches every message.
    package var matchesAllMail: Bool {
        recipientDomains.isEmpty && senderDomains.isEmpty && senders.isEmpty && !hasMessageConditions
    }

    /// Whether the route has message-level conditions, that is, any beyond sender and recipient.
    package var hasMessageConditions: Bool {
        !users.isEmpty || !clients.isEmpty || !headers.isEmpty || sizeOver != nil || sizeUpTo != nil
            || !priorities.isEmpty
    }

    /// A route with only this route's message-level conditions.
    var messageConditions: Route {
        var part = Route(upstreams: [])
        (part.users, part.clients, part.headers) = (users, clients, headers)
        (part.sizeOver, part.sizeUpTo, part.priorities) = (sizeOver, sizeUpTo, priorities)
        return part
    }

    /// The header fields that declare a priority, in order of precedence.
    package static let priorityFields = ["x-priority", "priority", "importance"]

    /// The lower-case names of the header fields that any route examines. Only these fields are kept in a message's
    /// metadata.
    package static func headerFields(of routes: [Route]) -> [String] {
        var names = Set(routes.flatMap { $0.headers.map(\.name) })
        if routes.contains(where: { !$0.priorities.isEmpty }) { names.formUnion(priorityFields) }
        return names.sorted()
    }
}

/// The properties of a message that message-level route conditions examine.
package struct MessageRoutingAttributes: Hashable, Sendable {
    /// The authenticated user; empty if the client did not log in.
    package var user: String
    /// The client's address, with or without a port: `10.0.0.9:51422`, `[2001:db8::1]:25`.
    package var client: String
    /// The size of the message as received, in bytes.
    package var size: UInt64
    /// Each field as `name:value`, with the name in lower case.
    package var headerFields: [[UInt8]]

    package init(user: String = "", client: String = "", size: UInt64 = 0, headerFields: [[UInt8]] = []) {
        self.user = user
        self.client = client
        self.size = size
        self.headerFields = headerFields
    }

    package var priority: Route.Priority {
        for name in Route.priorityFields {
            for value in values(of: name) {
                let word = String(decoding: value, as: UTF8.self).lowercased()
                switch (name, word.first) {
                case ("x-priority", "1"), ("x-priority", "2"): return .high
                case ("x-priority", "3"): return .normal
                case ("x-priority", "4"), ("x-priority", "5"): return .low
                case ("priority", _) where word == "urgent", ("importance", _) where word == "high": return .high
                case ("priority", _) where word == "normal", ("importance", _) where word == "normal": return .normal
                case ("priority", _) where word == "non-urgent", ("importance", _) where word == "low": return .low
                default: break
                }
            }
        }
        return .normal
    }

    fileprivate func values(of name: String) -> [ArraySlice<UInt8>] {
        let start = Array(name.utf8) + [0x3a]
        return headerFields.filter { $0.starts(with: start) }.map { $0[start.count...] }
    }
}

/// Everything that decides the route of one recipient.
package struct RouteMatchInput: Hashable, Sendable {
    package var sender: Address?
    package var recipient: Address
    package var facts: MessageRoutingAttributes
    package var controlProviders: [ControlProvider] = []

    package init(sender: Address?, recipient: Address, facts: MessageRoutingAttributes = MessageRoutingAttributes()) {
        self.sender = sender
        self.recipient = recipient
        self.facts = facts
    }
}

extension Route {
    /// Evaluates the message-level conditions.
    func matches(_ facts: MessageRoutingAttributes, priority: Priority, client: IPAddress?) -> Bool {
        if !users.isEmpty, facts.user.isEmpty || !users.contains(where: { $0.matches(facts.user.utf8) }) {
            return false
        }
        if !clients.isEmpty {
            // An IPv4-mapped address such as `::ffff:10.0.0.9` also matches `10.0.0.0/8`.
            guard let client,
                clients.contains(where: {
                    $0.contains(client) || client.ipv4MappedCounterpart.map($0.contains) ?? false
                })
            else { return false }
        }
        if let sizeOver, facts.size <= sizeOver.bytes { return false }
        if let sizeUpTo, facts.size > sizeUpTo.bytes { return false }
        if !priorities.isEmpty, !priorities.contains(priority) { return false }
        return headers.allSatisfy { header in
            facts.values(of: header.name).contains { value in header.patterns.contains { $0.matches(value) } }
        }
    }

    /// Evaluates the conditions on sender and recipient. All arguments must be in lower case.
    func matches(sender: String, senderDomain: String, recipientDomain: String) -> Bool {
        (senders.isEmpty || senders.contains(sender))
            && (senderDomains.isEmpty || senderDomains.contains { Route.domain(senderDomain, matches: $0) })
            && (recipientDomains.isEmpty || recipientDomains.contains { Route.domain(recipientDomain, matches: $0) })
    }

    /// The upstreams that may carry mail from this domain; nil for all, if some of it matches no route.
    package static func upstreams(forSenderDomain domain: String, in routes: [Route]) -> Set<String>? {
        var names: Set<String> = []
        for var route in routes {
            guard route.senders.isEmpty || route.senders.contains(where: { $0.hasSuffix("@" + domain) }),
                route.senderDomains.isEmpty
                    || route.senderDomains.contains(where: { Route.domain(domain, matches: $0) })
            else { continue }
            names.formUnion(route.upstreams + route.fallback.joined())
            route.senderDomains = []
            if route.matchesAllMail { return names }
        }
        return nil
    }

    private static func domain(_ domain: String, matches pattern: String) -> Bool {
        if pattern.hasPrefix(bytes: "*.") {
            return domain.utf8.reversed().starts(with: pattern.utf8.dropFirst().reversed())
        }
        return domain == pattern
    }
}
