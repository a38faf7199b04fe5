extension Configuration {
    /// The configuration keys whose values differ in the new configuration, including keys whose file has new content.
    package func changes(to new: Configuration) -> [String] {
        var names: [String] = []
        for (path, setting) in Setting.all where setting.differs(self, new) {
            let name = setting.reportedName ?? path
            if !names.contains(name) { names.append(name) }
        }
        return names
    }

    /// The keys that differ in the new configuration, but take effect only after a restart.
    package func changesRequiringRestart(to new: Configuration) -> [String] {
        let paths = Setting.all.filter { $0.setting.needsRestart && $0.setting.differs(self, new) }.map(\.path)
        // `advertise` defaults to `listen`, so a changed `listen` would otherwise be reported twice.
        return cluster.listen == new.cluster.listen ? paths : paths.filter { $0 != "cluster.advertise" }
    }

    /// This configuration with its upstreams, routes and bounce upstreams replaced by those of `other`.
    package func withUpstreamsAndRoutes(of other: Configuration) -> Configuration {
        var new = self
        new.upstreams = other.upstreams
        new.bounceMailboxes = other.bounceMailboxes
        new.routes = other.routes
        new.delivery.bounces.upstreams = other.delivery.bounces.upstreams
        return new
    }

    /// The keys for upstreams and routes that differ in the new configuration.
    package func upstreamAndRouteChanges(to new: Configuration) -> [String] {
        [
            upstreams != new.upstreams ? "upstreams" : nil, routes != new.routes ? "routes" : nil,
            delivery.bounces.upstreams != new.delivery.bounces.upstreams ? "delivery.bounces.upstreams" : nil,
        ].compactMap { $0 }
    }
}
