/// The MX hosts of a recipient domain, and the TLS that it requires of them.
package struct MailHosts: Hashable, Sendable {
    /// Names or IP addresses, grouped by preference, best first.
    package private(set) var hostsByPreference: [[String]]
    /// Domains with the same hosts form one site.
    package let site: String
    /// The domain has no MX record, and is its own host (RFC 5321 §5.1).
    package var isImplicit = false
    /// DNSSEC validated the MX records or their absence, so DANE applies (RFC 7672 §2.2.1).
    package var isDNSSECValidated = false
    /// With an enforced MTA-STS policy, the hosts that it lists.
    package var hostsPermittedByMTASTS: [String]?
    package var timeToLive = Duration.minutes(5)

    package init(_ tiers: [[String]]) {
        self.hostsByPreference = tiers.map { $0.sorted() }
        site = tiers.joined().sorted().joined(separator: " ")
    }

    /// False also for the rest of a site that has several.
    package var isSingleHost: Bool { site == first }

    var first: String { hostsByPreference.first?.first ?? "" }

    func prefers(_ host: String) -> Bool { hostsByPreference.first?.contains(host) == true }

    /// Only the most preferred hosts, unless a policy may rule those out.
    var mostPreferred: MailHosts {
        var best = self
        if hostsPermittedByMTASTS?.contains(where: prefers) != false {
            best.hostsByPreference = Array(hostsByPreference.prefix(1))
        }
        return best
    }

    /// The other hosts of the same site; nil if there are none.
    func without(_ host: String) -> MailHosts? {
        var rest = self
        rest.hostsByPreference = hostsByPreference.map { $0.filter { $0 != host } }.filter { !$0.isEmpty }
        return rest.hostsByPreference.isEmpty ? nil : rest
    }

    /// For mail with `TLS-Required: No` (RFC 8689 §5).
    var withoutTLSPolicy: MailHosts {
        var plain = self
        plain.isDNSSECValidated = false
        plain.hostsPermittedByMTASTS = nil
        return plain
    }
}

/// Where a direct connection should go.
package struct DirectTarget: Hashable, Sendable {
    package var domain: String
    /// These hosts must be used without a new lookup, or one domain could redirect the mail of its whole site. Nil for a probe or
    /// a canary, whose connection carries no other mail.
    package var hosts: MailHosts?
    /// The entries of `sourceAddresses` that may be used, best first. Each host gets the first that has its IP version.
    package var sourceAddresses: [String]
}

extension DirectTarget {
    package init(probing domain: String, from sourceAddresses: [String]) {
        self.init(domain: domain, hosts: nil, sourceAddresses: sourceAddresses)
    }
}

/// The TLS policy that an MX host has met.
package enum HostTLSVerification: Hashable, Sendable {
    case unverified
    /// A certificate authority vouches for the host's name.
    case certificateAuthority
    case dane
    /// DANE with a trust anchor, where the certificate may name only the recipient domain (RFC 7672 §3.2.2).
    case daneForDomain
}
