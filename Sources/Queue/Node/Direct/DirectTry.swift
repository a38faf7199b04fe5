internal import Primitives
internal import Routing
internal import SMTP

/// A job's progress at an upstream that delivers directly.
struct DirectTry: Sendable {
    /// What the earlier sessions of this try have left open.
    struct FallbackState: Sendable {
        let lane: UpstreamID
        var remote = ""
        var replies: [UInt32: Reply] = [:]
        /// The recipients that no other upstream should get: greylisted ones, and those with a full mailbox.
        var recipientsWithoutFailover: Set<UInt32> = []
        /// The source address that was blocked.
        var blockedSource: String?
        /// Set once the job has moved to the next MX host, which it tries from the same source address.
        var sourceForNextHost: String?
    }

    let domain: String
    var hosts: MailHosts
    /// A job that has waited beyond this time needs a new lookup.
    let hostsValidUntil: Instant
    var fallbackState: FallbackState?

    var usesNextMXHost: Bool { fallbackState?.sourceForNextHost != nil }
}

/// What decides which mail a direct connection may carry.
struct DirectSession: Sendable {
    /// After this time, mail tries the preferred hosts again.
    private static let backupMXReuseLimit = Duration.seconds(10)

    let domain: String
    let hosts: MailHosts
    let site: SiteKey
    let usesNextMXHost: Bool
    /// When the connection was opened or, later, became ready.
    var since: Instant
    /// The entry of `sourceAddresses`; empty for the system's choice.
    var source: String
    var host = ""
    var tlsVerification = HostTLSVerification.unverified

    /// Whether a connection opened for this mail would be no better.
    ///
    /// - Parameters:
    ///   - requiresTLS: Whether the message has REQUIRETLS, which depends on its own domain's DNS (RFC 8689 §4.2.1).
    ///   - verifiesAll: Whether the upstream has `tls: "verify"`.
    func canCarry(_ mail: DirectTry, requiresTLS: Bool, verifiesAll: Bool, at now: Instant) -> Bool {
        let wanted = mail.hosts
        guard
            wanted.prefers(host)
                || wanted.hostsByPreference == hosts.hostsByPreference && now - since < Self.backupMXReuseLimit
        else {
            return false
        }
        if mail.domain == domain, wanted.isDNSSECValidated == hosts.isDNSSECValidated,
            wanted.hostsPermittedByMTASTS == hosts.hostsPermittedByMTASTS
        {
            return true
        }
        // Only a signed domain's connection has looked for TLSA records.
        guard !requiresTLS, hosts.isDNSSECValidated || !wanted.isDNSSECValidated else { return false }
        if wanted.isDNSSECValidated, tlsVerification == .dane || tlsVerification == .daneForDomain {
            return tlsVerification == .dane
        }
        guard let permitted = wanted.hostsPermittedByMTASTS else {
            return !verifiesAll || tlsVerification == .certificateAuthority
        }
        return tlsVerification == .certificateAuthority && permitted.contains(host)
    }
}
