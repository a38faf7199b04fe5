/// The limits of direct delivery at one MX site, and where they come from. The property names are JSON keys of `upstreams explain`.
package struct SiteLimits: Codable, Hashable, Sendable {
    /// Simultaneous connections of the whole cluster.
    package var connections: Int
    package var connectionsFrom: String
    /// Transactions on one connection.
    package var messages: Int
    package var messagesFrom: String

    private static let defaultConnectionLimit = 10
    /// `ops/docs/reference/direct.md` gives the sources.
    private static let builtIn: [String: (connections: Int, messages: Int)] = [
        "apple": (10, 5), "comcast": (25, 100), "google": (10, 50), "microsoft": (10, 50), "microsoft-365": (5, 50),
        "mimecast": (10, 100), "orange": (3, 100), "yahoo": (10, 20),
    ]

    package init(of upstream: Upstream, at provider: String) {
        let defaults = Self.builtIn[provider]
        let origin = defaults == nil ? "the default" : "the default for \(provider)"
        (connections, connectionsFrom) = (defaults?.connections ?? Self.defaultConnectionLimit, origin)
        (messages, messagesFrom) = (defaults?.messages ?? upstream.maximumMessagesPerConnection, origin)
        if upstream.hasOwnMessageLimit {
            (messages, messagesFrom) = (upstream.maximumMessagesPerConnection, "maximumMessagesPerConnection")
        }
        if let own = upstream.maximumConnectionsPerDomain {
            (connections, connectionsFrom) = (own, "maximumConnectionsPerDomain")
        }
        let key = upstream.perProvider[provider] == nil ? "*" : provider
        // A total for `*` or `other` is no reason to open more connections to one site.
        let replacesDefault = key != "*" && key != "other" && upstream.maximumConnectionsPerDomain == nil
        if let own = upstream.perProvider[key]?.maximumConnections, own < connections || replacesDefault {
            (connections, connectionsFrom) = (own, "perProvider.\(key)")
        }
    }
}
