extension Configuration {
    /// The configuration keys whose values differ in the new configuration, including keys whose file has new content.
    package func changes(to new: Configuration) -> [String] {
        zip(Mirror(reflecting: self).children, Mirror(reflecting: new).children).flatMap { old, new -> [String] in
            let section = old.label ?? ""
            guard old.value as? AnyHashable != new.value as? AnyHashable else { return [] }
            // Lists, and data that was read from separate files, are reported by their top-level key alone.
            guard Configuration.sections.contains(section) else { return [Configuration.keys[section] ?? section] }
            return zip(Mirror(reflecting: old.value).children, Mirror(reflecting: new.value).children).compactMap {
                let key = $0.label ?? ""
                guard $0.value as? AnyHashable != $1.value as? AnyHashable else { return nil }
                let path = "\(section).\(key)"
                return Configuration.keys[path] ?? path
            }
        }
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
        "dns.isValidationDemanded": "dns.trustAnchorFile",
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

    /// This configuration with the upstreams and routes of another one.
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
