internal import Primitives

/// Tells dead domains from a failure of this node's network, such as a firewall that blocks port 25.
///
/// Several silent sites in a row are only a suspicion. Sites that worked before must confirm it, if there are any.
struct NetworkWatch: Sendable {
    enum Finding: Equatable {
        case nothing, outage
        case suspicion(probe: String)
    }

    private static let silentSitesOfOutage = 5
    private static let witnesses = 2
    private static let maximumProbeDomains = 8

    /// One domain for each of the sites that were reached most recently.
    private var reached: [(site: String, domain: String)] = []
    /// Domains that mail waits for.
    private var wanted: [String] = []
    private var probes = 0
    /// The sites and the witnesses that have not responded since the last response from any host.
    private var silent: Set<String> = []
    private var silentWitnesses = 0
    private var witness: String?
    private var lastHeard: Instant?

    var hasProbeDomains: Bool { !reached.isEmpty || !wanted.isEmpty }

    /// Some host responded, even if with a rejection.
    mutating func heard(at now: Instant) {
        lastHeard = now
        silent = []
        silentWitnesses = 0
        witness = nil
    }

    mutating func connected(to site: String, for domain: String) {
        reached = reached.filter { $0.site != site }.suffix(Self.maximumProbeDomains - 1) + [(site, domain)]
    }

    /// - Parameter site: Nil for a probe.
    mutating func recordSilence(_ site: String?, domain: String, since: Instant) -> Finding {
        if let lastHeard, lastHeard > since { return .nothing }
        if let site {
            requestProbe(domain)
            if silent.count < Self.silentSitesOfOutage { silent.insert(site) }
        } else if domain == witness {
            witness = nil
            silentWitnesses += 1
        }
        guard silent.count >= Self.silentSitesOfOutage, witness == nil else { return .nothing }
        witness = reached.suffix(Self.witnesses).dropLast(silentWitnesses).last?.domain
        return witness.map { .suspicion(probe: $0) } ?? .outage
    }

    /// The probe that `recordSilence` asked for will have no result.
    mutating func abandonProbe(of domain: String) { if witness == domain { witness = nil } }

    /// Notes that mail waits for this domain. Returns false if that was known.
    @discardableResult
    mutating func requestProbe(_ domain: String) -> Bool {
        guard !wanted.contains(domain) else { return false }
        wanted = wanted.suffix(Self.maximumProbeDomains - 1) + [domain]
        return true
    }

    /// Alternates between domains that mail waits for and domains that were recently reached.
    mutating func nextProbeDomain() -> String? {
        probes += 1
        let domains = wanted.isEmpty || probes.isMultiple(of: 2) && !reached.isEmpty ? reached.map(\.domain) : wanted
        return domains.isEmpty ? nil : domains[probes / 2 % domains.count]
    }
}
