internal import Primitives

typealias SiteKey = SlabKey

/// The connections and the health of the MX sites that an upstream delivers to directly. Their jobs wait in `SiteQueues`.
///
/// Until its hosts are known, a domain is a site of its own. A site is removed when it has no jobs, no connections and no recent
/// failure.
struct MXSites: Sendable {

    enum Name: Hashable, Sendable { case hosts(String), unresolved(domain: String) }

    private struct Site: Sendable {
        let name: Name
        var connections: [ConnectionID] = []
        var health = SiteHealth()
        var healthGeneration = 0
        var lookup: Result<MailHosts, DomainFailure>?
        var isResolving = false
        var needsDispatch = false
        var isRetainedWhileIdle = false
        var lastUsed = Instant(nanoseconds: 0)

    }

    /// A connection that is not ready after this time makes way for a site that waits.
    static let slowConnectThreshold = Duration.seconds(2)
    private static let maximumRetainedIdleSites = 20_000

    var scheduler = SiteScheduler()
    var lookups = HostLookups()
    /// Set during `Node.dispatchDirectJobs`, which its own effects may call again.
    private(set) var isDispatching = false
    /// Counts opened connections, to rotate the source addresses.
    private(set) var openedConnectionCount = 0

    private var sites = Slab<Site>()
    private var index: [Name: SiteKey] = [:]
    /// The sites that may be able to do something.
    private var sitesToDispatch = Deque<SiteKey>()
    /// The idle sites that are kept for their health.
    private var retainedIdleSites = Deque<SiteKey>()
    /// The connections that are not ready yet, oldest first, and apart from them those to slow sites.
    private var opening: [(id: ConnectionID, since: Instant)] = []
    private var openingToSlowSites: Set<ConnectionID> = []
    /// Health from an earlier generation is void.
    private var healthGeneration = 0

    /// Finds or adds a site, and marks it as changed.
    mutating func markForDispatch(_ name: Name) -> SiteKey {
        let key = index[name] ?? sites.insert(Site(name: name))
        index[name] = key
        markForDispatch(key)
        return key
    }

    mutating func markForDispatch(_ key: SiteKey) {
        guard sites.contains(key), !sites[key].needsDispatch else { return }
        sites[key].needsDispatch = true
        sitesToDispatch.append(key)
    }

    var hasSitesToDispatch: Bool { !sitesToDispatch.isEmpty }

    mutating func popSiteToDispatch() -> SiteKey? {
        guard let key = sitesToDispatch.popFirst() else { return nil }
        sites[key].needsDispatch = false
        return key
    }

    subscript(health key: SiteKey) -> SiteHealth {
        get { sites[key].healthGeneration == healthGeneration ? sites[key].health : SiteHealth() }
        set {
            sites[key].health = newValue
            sites[key].healthGeneration = healthGeneration
        }
    }

    func addRestraints(to list: inout RestraintList) {
        sites.forEach { _, site in
            guard site.healthGeneration == healthGeneration, case .hosts(let hosts) = site.name else { return }
            site.health.addRestraints(at: hosts, to: &list)
        }
    }

    /// Forgets all failures and lookups.
    mutating func forgetFailuresAndLookups() {
        healthGeneration += 1
        lookups.clearCache()
    }

    // MARK: Jobs

    /// Finds or adds the site at which a job is about to be queued.
    mutating func admit(_ job: Job, to name: Name) -> SiteKey {
        let site = markForDispatch(name)
        if case .unresolved(let domain) = name, sites[site].lookup == nil, !sites[site].isResolving {
            sites[site].isResolving = true
            lookups.request(domain, for: job.fairKey, priority: job.priority)
        }
        // The site's turn may be far back, behind another user's bulk mail.
        if let need = scheduler.need(of: site) { scheduler.wait(SiteScheduler.WaitingSite(site, for: job), for: need) }
        return site
    }

    func activeSites(_ queues: SiteQueues) -> [SiteKey] {
        var keys: [SiteKey] = []
        sites.forEach { key, _ in if !isIdle(key, queues) { keys.append(key) } }
        return keys
    }

    private func isIdle(_ key: SiteKey, _ queues: SiteQueues) -> Bool {
        sites[key].connections.isEmpty && !sites[key].isResolving && !sites[key].needsDispatch
            && !queues.hasJobs(at: key)
    }

    // MARK: Lookups

    mutating func resolved(_ domain: String, _ result: Result<MailHosts, DomainFailure>, at now: Instant) {
        lookups.recordResult(domain, result, at: now)
        let site = markForDispatch(.unresolved(domain: domain))
        sites[site].isResolving = false
        sites[site].lookup = result
    }

    func lookup(of site: SiteKey) -> Result<MailHosts, DomainFailure>? { sites[site].lookup }

    // MARK: Connections

    func connections(to site: SiteKey) -> [ConnectionID] { sites[site].connections }
    var slowOpeningCount: Int { openingToSlowSites.count }

    /// The oldest connection that is not ready, and when it must make way.
    var oldestOpeningConnection: (id: ConnectionID, deadline: Instant)? {
        opening.first.map { ($0.id, $0.since + Self.slowConnectThreshold) }
    }

    mutating func opened(_ id: ConnectionID, to site: SiteKey, at now: Instant) {
        openedConnectionCount += 1
        sites[site].connections.append(id)
        if self[health: site].isSlow { openingToSlowSites.insert(id) } else { opening.append((id, now)) }
    }

    mutating func endOpening(_ id: ConnectionID, to site: SiteKey) {
        opening.removeAll { $0.id == id }
        openingToSlowSites.remove(id)
        markForDispatch(site)
    }

    mutating func closed(_ id: ConnectionID, to site: SiteKey) {
        sites[site].connections.removeAll { $0 == id }
        endOpening(id, to: site)
    }

    // MARK: Forgetting

    /// Called after a site was served. Also checks one remembered site, so that these do not pile up.
    mutating func forgetIfIdle(_ key: SiteKey, _ queues: inout SiteQueues, at now: Instant) {
        sites[key].lastUsed = now
        guard isIdle(key, queues) else { return }
        if self[health: key].hasNoRestrictions {
            forget(key, &queues)
        } else if !sites[key].isRetainedWhileIdle {
            sites[key].isRetainedWhileIdle = true
            retainedIdleSites.append(key)
        }
        guard let old = retainedIdleSites.popFirst(), sites.contains(old) else { return }
        let isExpired =
            now - sites[old].lastUsed > SiteHealth.failureRetention
            || retainedIdleSites.count >= Self.maximumRetainedIdleSites
        if isIdle(old, queues), isExpired { forget(old, &queues) } else { retainedIdleSites.append(old) }
    }

    private mutating func forget(_ key: SiteKey, _ queues: inout SiteQueues) {
        queues.forget(key)
        scheduler.endWait(of: key)
        if let site = sites.remove(key) { index[site.name] = nil }
    }

    mutating func beginDispatching() { isDispatching = true }
    mutating func endDispatching() { isDispatching = false }
}
