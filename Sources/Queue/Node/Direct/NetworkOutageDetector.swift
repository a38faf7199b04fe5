internal import Primitives

/// Tells dead domains from a failure of this node's network, such as a firewall that blocks port 25.
///
/// Several silent sites in a row are only a suspicion. Sites that worked before must confirm it, if there are any.
struct NetworkOutageDetector: Sendable {
    enum Finding: Equatable {
        case nothing, outage
        case suspectedOutage(probe: String)
    }

    private static let silentSiteThreshold = 5
    private static let requiredConfirmationProbes = 2
    private static let maximumProbeDomains = 8

    /// One domain for each of the sites that were reached most recently.
    private var reachedSites: [(site: String, domain: String)] = []
    /// Domains that mail waits for.
    private var domainsWithWaitingMail: [String] = []
    private var probeCount = 0
    /// The sites and the witnesses that have not responded since the last response from any host.
    private var silentSites: Set<String> = []
    private var failedConfirmationCount = 0
    private var confirmationProbeDomain: String?
    private var lastHeard: Instant?

    var hasProbeDomains: Bool { !reachedSites.isEmpty || !domainsWithWaitingMail.isEmpty }

    /// Some host responded, even if with a rejection.
    mutating func recordResponse(at now: Instant) {
        lastHeard = now
        silentSites = []
        failedConfirmationCount = 0
        confirmationProbeDomain = nil
    }

    mutating func connected(to site: String, for domain: String) {
        reachedSites = reachedSites.filter { $0.site != site }.suffix(Self.maximumProbeDomains - 1) + [(site, domain)]
    }

    /// - Parameter site: Nil for a probe.
    mutating func recordSilence(_ site: String?, domain: String, since: Instant) -> Finding {
        if let lastHeard, lastHeard > since { return .nothing }
        if let site {
            requestProbe(domain)
            if silentSites.count < Self.silentSiteThreshold { silentSites.insert(site) }
        } else if domain == confirmationProbeDomain {
            confirmationProbeDomain = nil
            failedConfirmationCount += 1
        }
        guard silentSites.count >= Self.silentSiteThreshold, confirmationProbeDomain == nil else { return .nothing }
        confirmationProbeDomain =
            reachedSites.suffix(Self.requiredConfirmationProbes).dropLast(failedConfirmationCount).last?.domain
        return confirmationProbeDomain.map { .suspectedOutage(probe: $0) } ?? .outage
    }

    /// The probe that `recordSilence` asked for will have no result.
    mutating func abandonProbe(of domain: String) {
        if confirmationProbeDomain == domain { confirmationProbeDomain = nil }
    }

    /// Notes that mail waits for this domain. Returns false if that was known.
    @discardableResult
    mutating func requestProbe(_ domain: String) -> Bool {
        guard !domainsWithWaitingMail.contains(domain) else { return false }
        domainsWithWaitingMail = domainsWithWaitingMail.suffix(Self.maximumProbeDomains - 1) + [domain]
        return true
    }

    /// Alternates between domains that mail waits for and domains that were recently reached.
    mutating func nextProbeDomain() -> String? {
        probeCount += 1
        let domains =
            domainsWithWaitingMail.isEmpty || probeCount.isMultiple(of: 2) && !reachedSites.isEmpty
            ? reachedSites.map(\.domain) : domainsWithWaitingMail
        return domains.isEmpty ? nil : domains[probeCount / 2 % domains.count]
    }
}
