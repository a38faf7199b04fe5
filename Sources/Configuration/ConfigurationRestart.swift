extension Configuration {
    /// Every key of the file whose value differs in a new configuration, or what stands in the file that it names.
    package func changes(to new: Configuration) -> [String] {
        zip(Mirror(reflecting: self).children, Mirror(reflecting: new).children).flatMap { old, new -> [String] in
            let section = old.label ?? ""
            guard old.value as? AnyHashable != new.value as? AnyHashable else { return [] }
            // Lists, and what was read from files of their own, are named as a whole.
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
        "history", "api", "events", "tracking",
    ]
    /// What is called otherwise here than in the file.
    private static let keys = [
        "smtp.users": "smtp.usersFile", "smtp.otherCertificates": "smtp.certificates",
        "delivery.replyRules": "delivery.replyRulesFile", "domainKeys": "dkim",
        "history.hasSubjects": "history.subjects",
        "history.size": "history.maximumSize", "rewrites": "rewrite", "dns.settings": "dns",
        "dns.isValidationDemanded": "dns.trustAnchorFile",
    ]

    /// What differs in a new configuration and takes effect only when the node starts again, by the keys of the file.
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
        // Without one it follows `listen`.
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

    /// What differs in upstreams and routes, by the keys of the file.
    package func changesOfWays(to new: Configuration) -> [String] {
        [
            upstreams != new.upstreams ? "upstreams" : nil, routes != new.routes ? "routes" : nil,
            delivery.bounces.upstreams != new.delivery.bounces.upstreams ? "delivery.bounces.upstreams" : nil,
        ].compactMap { $0 }
    }
}
