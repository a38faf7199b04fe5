extension Configuration {
    /// The configuration keys whose values differ in the new configuration, including keys whose file has new content.
    package func changes(to new: Configuration) -> [String] {
        zip(settings, new.settings).filter { $0.value as? AnyHashable != $1.value as? AnyHashable }.map(\.0.key)
    }

    /// Every value with its configuration key.
    var settings: [(key: String, value: Any)] {
        Mirror(reflecting: self).children.flatMap { label, value -> [(String, Any)] in
            let section = label ?? ""
            // Lists, and data that was read from separate files, are reported by their top-level key alone.
            guard Configuration.sections.contains(section) else { return [(section, value)] }
            return Mirror(reflecting: value).children.map { ("\(section).\($0.label ?? "")", $0.value) }
        }.map { (Configuration.keys[$0] ?? $0, $1) }
    }

    private static let sections: Set<String> = [
        "node", "cluster", "smtp", "routing", "delivery", "dns", "feedback", "suppressions", "admin", "health", "log",
        "history", "api", "events", "tracking", "senderReputation",
    ]
    /// The configuration keys of those properties whose names differ from their keys.
    private static let keys = [
        "smtp.users": "smtp.usersFile", "smtp.otherCertificates": "smtp.certificates",
        "delivery.replyRules": "delivery.replyRulesFile", "domainKeys": "dkim",
        "feedback.keep": "feedback.keepFor, keepSize or keepRecipients",
        "history.hasSubjects": "history.subjects",
        "history.size": "history.maximumSize", "rewrites": "rewrite", "dns.settings": "dns",
        "dns.isValidationDemanded": "dns.trustAnchorFile", "trustedProxies": "http.trustedProxies",
    ]

    /// The keys that differ in the new configuration, but take effect only after a restart.
    package func changesForNextStart(to new: Configuration) -> [String] {
        var names: [String] = []
        func compare<Value: Equatable>(_ name: String, _ value: (Configuration) -> Value) {
            if value(self) != value(new) { names.append(name) }
        }
        compare("node.name") { $0.node.name }
        compare("node.dataDirectory") { $0.node.dataDirectory }
        compare("node.ioThreads") { $0.node.ioThreads }
        compare("cluster.name") { $0.cluster.name }
        compare("cluster.listen") { $0.cluster.listen }
        // `advertise` defaults to `listen`, so a changed `listen` would otherwise be reported twice.
        if cluster.listen == new.cluster.listen { compare("cluster.advertise") { $0.cluster.advertise } }
        return names
    }

    /// This configuration with its upstreams, routes and bounce upstreams replaced by those of `other`.
    package func withWays(of other: Configuration) -> Configuration {
        var new = self
        new.upstreams = other.upstreams
        new.routes = other.routes
        new.delivery.bounces.upstreams = other.delivery.bounces.upstreams
        return new
    }

    /// The keys for upstreams and routes that differ in the new configuration.
    package func changesOfWays(to new: Configuration) -> [String] {
        [
            upstreams != new.upstreams ? "upstreams" : nil, routes != new.routes ? "routes" : nil,
            delivery.bounces.upstreams != new.delivery.bounces.upstreams ? "delivery.bounces.upstreams" : nil,
        ].compactMap { $0 }
    }
}
