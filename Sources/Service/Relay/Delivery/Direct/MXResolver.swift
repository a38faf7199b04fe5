internal import Configuration
internal import DNS
internal import EventLoop
internal import Node
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP

/// Finds the MX hosts of recipient domains and their TLS requirements, for upstreams of type `mx`. Confined to the loop.
///
/// TLSA records (DANE, RFC 7672) take precedence, then MTA-STS (RFC 8461), then the upstream's `tls` setting.
final class MXResolver {
    struct Settings: Sendable {
        var dns: Configuration.DNS
        /// This relay's host names, for detecting mail loops.
        var ownHostNames: Set<String>
        /// This relay's SMTP ports, for detecting connections to itself.
        var ownPorts: Set<UInt16>
        /// Those of them that listen on every address.
        var wildcardPorts: Set<UInt16>
    }

    /// Limits the addresses tried for one connection, because each may take the whole connect timeout.
    static let maximumAddressAttempts = 8
    private static let policyFetchThreadCount = 16

    private var settings: Settings
    private let resolver: RenewingResolver
    private let stsPolicies: STSPolicyCache
    /// Threads for the blocking HTTPS requests that fetch MTA-STS policies.
    private let policyFetchThreads = (0..<MXResolver.policyFetchThreadCount).map { _ in WorkThread("policies") }

    init(_ settings: Settings, _ resolver: DNSResolver, host: NodeHost, directory: String) {
        self.settings = settings
        self.resolver = RenewingResolver(settings.dns, resolver, host: host)
        stsPolicies = STSPolicyCache(loop: host.loop, threads: policyFetchThreads, directory: directory)
    }

    func reload(_ settings: Settings, _ new: DNSResolver) {
        self.settings = settings
        resolver.reload(settings.dns, new)
    }

    /// Abandons the threads that fetch policies. Call it after the loop has ended.
    func stop() {
        for fetcher in policyFetchThreads { fetcher.stopWithoutWaiting() }
    }

    func lookUp(_ name: String, _ type: DNSRecordType) async throws(DNSError) -> DNSAnswer {
        try await resolver.lookUp(name, type)
    }

    /// Tests name resolution for `baton doctor`. The result is true if DNSSEC validation works too.
    func testResolver() async -> Result<Bool, DNSError> {
        do throws(DNSError) {
            return .success(try await lookUp(".", .mx).isDNSSECValidated)
        } catch {
            return .failure(error)
        }
    }

    // MARK: Hosts

    func hosts(of domain: String, _ upstream: Upstream) async -> Result<MailHosts, DomainFailure> {
        switch await mxRecords(of: domain) {
        case .failure(let failure): return .failure(failure)
        case .success(let (sorted, answer)):
            var hosts = MailHosts(sorted: sorted, answer)
            if let policy = await stsPolicy(of: domain, upstream), policy.mode == .enforce {
                hosts.hostsPermittedByMTASTS = hosts.hostsByPreference.joined().filter(policy.permitsHost)
            }
            return .success(hosts)
        }
    }

    private func mxRecords(of domain: String) async -> Result<([MailHost], DNSAnswer), DomainFailure> {
        if domain.hasPrefix("["), domain.hasSuffix("]") {
            let text = domain.dropFirst().dropLast()
            guard let address = IPAddress(String(text.hasPrefix("ipv6:") ? text.dropFirst(5) : text)) else {
                return .failure(DomainFailure(Reply(550, 5, 1, 2, "The domain \(domain) is not a valid IP address")))
            }
            return .success(([MailHost(name: address.description)], DNSAnswer(.noData)))
        }
        guard let name = asciiDomain(domain) else {
            return .failure(DomainFailure(Reply(550, 5, 1, 2, "\(domain) is not a valid domain name")))
        }
        do throws(DNSError) {
            let answer = try await lookUp(name, .mx)
            return MailHost.hosts(of: name, answer, own: settings.ownHostNames).map { ($0, answer) }
        } catch {
            return .failure(DomainFailure(error))
        }
    }

    private func stsPolicy(of domain: String, _ upstream: Upstream) async -> STSPolicy? {
        guard upstream.tls != .off, let name = asciiDomain(domain) else { return nil }
        return await stsPolicies.policy(of: name, caFile: upstream.caFile) {
            [self] (name, type) async throws(DNSError) in
            try await lookUp(name, type)
        }
    }

    // MARK: Addresses

    /// Resolves one MX host's addresses and determines its TLS requirements.
    func targets(
        at host: String, among hosts: MailHosts, of domain: String, _ upstream: Upstream
    ) async -> Result<[UpstreamAddresses.Target], DomainFailure> {
        // RFC 5321 §5.1 forbids an MX that is an IP address, but Postfix and others deliver to it.
        let literal = IPAddress(withoutInterface: host)
        var addresses: [IPAddress] = literal.map { [$0] } ?? []
        var isSecure = hosts.isDNSSECValidated && literal == nil
        var canonical: String?
        var failure: DNSError?
        for type in [DNSRecordType.a, .aaaa] where literal == nil {
            do throws(DNSError) {
                let answer = try await lookUp(host, type)
                addresses += answer.addresses.shuffled()
                isSecure = isSecure && answer.isDNSSECValidated
                canonical = answer.canonicalName ?? canonical
            } catch {
                failure = error
            }
        }
        if addresses.isEmpty {
            if let failure { return .failure(DomainFailure(failure)) }
            let text =
                hosts.isImplicit ? "has no MX or address record" : "has an MX host without an address: \(host)"
            return .failure(
                DomainFailure(
                    Reply(550, 5, hosts.isImplicit ? 1 : 4, hosts.isImplicit ? 2 : 4, "\(domain) \(text)")))
        }
        if let own = addresses.first(where: { isLocal($0, port: upstream.port) }) {
            var loop = MailHost.mailLoopFailure(domain)
            loop.remote = "\(host)[\(own)]:\(upstream.port)"
            return .failure(loop)
        }
        let tls: TLSPolicy
        switch await self.tlsPolicy(of: host, canonical, isSecure: isSecure, among: hosts, of: domain, upstream) {
        case .success(let found): tls = found
        case .failure(let failure): return .failure(failure)
        }
        return .success(
            addresses.map {
                let address = SocketAddress.ip($0, port: upstream.port)
                return UpstreamAddresses.Target(
                    address: address, host: host, displayName: "\(host)[\($0)]:\(upstream.port)", tls: tls)
            })
    }

    private func tlsPolicy(
        of host: String, _ canonical: String?, isSecure: Bool, among hosts: MailHosts, of domain: String,
        _ upstream: Upstream
    ) async -> Result<TLSPolicy, DomainFailure> {
        guard upstream.tls != .off, !domain.hasPrefix("[") else { return .success(TLSPolicy(mode: upstream.tls)) }
        if isSecure {
            // RFC 7672 §2.2.2: look for TLSA records at the CNAME target first, then at the original name.
            for base in [canonical, host].compactMap(\.self) {
                do throws(DNSError) {
                    let answer = try await lookUp("_\(upstream.port)._tcp.\(base)", .tlsa)
                    guard answer.outcome == .found, answer.isDNSSECValidated else { continue }
                    return .success(TLSPolicy(answer.tlsaRecords, base: base, domain: domain))
                } catch {
                    // RFC 7672 §2.1.2: defer, so that an attacker who blocks the lookup cannot force plaintext.
                    var failure = DomainFailure(error)
                    failure.reply.enhanced = EnhancedCode(4, 7, 5)
                    failure.isAboutTLS = true
                    return .failure(failure)
                }
            }
        }
        if let permitted = hosts.hostsPermittedByMTASTS {
            guard permitted.contains(host) else {
                var failure = DomainFailure(Reply(451, 4, 7, 5, "\(host) is not in the MTA-STS policy of \(domain)"))
                failure.isAboutTLS = true
                return .failure(failure)
            }
            return .success(TLSPolicy(mode: .required, verification: .full, serverName: host, requiredBy: "MTA-STS"))
        }
        return .success(
            TLSPolicy(
                mode: upstream.tls, verification: upstream.tls == .verify ? .full : .none, serverName: host,
                isMXAuthenticated: hosts.isDNSSECValidated))
    }

    /// Whether an MX host's address means a mail loop. A loopback address may be another server on a port other than 25.
    private func isLocal(_ address: IPAddress, port: UInt16) -> Bool {
        let forms = [address, address.ipv4MappedCounterpart].compactMap(\.self)
        return forms.contains {
            $0.isUnspecified || $0.isLoopback && (port == 25 || settings.wildcardPorts.contains(port))
        }
    }

    /// Whether a connection leads to one of this relay's own listeners.
    func isOwnListener(_ local: SocketAddress, _ target: SocketAddress) -> Bool {
        local.address == target.address && target.port.map(settings.ownPorts.contains) == true
    }

    // MARK: Diagnostics

    /// One line per MX host of the domain, in the order in which they are tried, or the reason why there is none.
    func describeMailHosts(_ domain: String, _ upstream: Upstream) async -> (first: String?, lines: [String]) {
        let (sorted, hosts): ([MailHost], MailHosts)
        do throws(DomainFailure) {
            sorted = try await mxRecords(of: domain).get().0
            hosts = try await self.hosts(of: domain, upstream).get()
        } catch {
            return (nil, [error.reply.description])
        }
        var lines: [String] = []
        for host in sorted.prefix(MXResolver.maximumAddressAttempts) {
            switch await targets(at: host.name, among: hosts, of: domain, upstream) {
            case .success(let targets):
                let addresses = targets.map { $0.address.host }.sorted().joined(separator: " ")
                let tls = targets.first?.tls?.displayText ?? ""
                lines.append("\(host.preference) \(host.name) [\(addresses)] TLS \(tls)")
            case .failure(let failure): lines.append("\(host.preference) \(host.name): \(failure.reply)")
            }
        }
        return (sorted.first?.name, lines)
    }
}

/// The TLS requirements for one MX host.
struct TLSPolicy: Hashable, Sendable {
    var mode: Upstream.TLSMode
    var verification = TLSVerification.none
    var serverName: String?
    /// The source of the requirement, `DANE` or `MTA-STS`; empty for the configuration.
    var requiredBy = ""
    /// DNSSEC or MTA-STS confirms that the host serves the domain, which REQUIRETLS needs (RFC 8689 §4.2.1).
    var isMXAuthenticated: Bool

    init(
        mode: Upstream.TLSMode, verification: TLSVerification = .none, serverName: String? = nil,
        requiredBy: String = "",
        isMXAuthenticated: Bool = true
    ) {
        self.isMXAuthenticated = isMXAuthenticated
        self.mode = mode
        self.verification = verification
        self.serverName = serverName
        self.requiredBy = requiredBy
    }

    /// DANE always requires encryption, and verification if any TLSA record is usable (RFC 7672 §2.2, §3.2.2).
    init(_ records: [TLSARecord], base: String, domain: String) {
        let isUsable = records.contains(where: \.isUsable)
        self.init(
            mode: .required,
            verification: isUsable
                ? TLSVerification(trust: .tlsaRecords(records), alternativeNames: [asciiDomain(domain) ?? domain])
                : .none,
            serverName: base, requiredBy: "DANE")
    }

    /// What a connection that meets this policy has shown.
    var hostVerification: HostTLSVerification {
        guard requiredBy == "DANE" else { return verification == .full ? .certificateAuthority : .unverified }
        // Usage 2 is DANE-TA (RFC 7218 §2.1).
        if case .tlsaRecords(let records) = verification.trust, records.contains(where: { $0.usage == 2 }) {
            return .daneForDomain
        }
        return .dane
    }

    var displayText: String { requiredBy.isEmpty ? mode.rawValue : "\(mode.rawValue) (\(requiredBy))" }
}

extension DNSAnswer {
    var tlsaRecords: [TLSARecord] {
        records.compactMap {
            guard case .tlsa(let usage, let selector, let matching, let data) = $0 else { return nil }
            return TLSARecord(usage: usage, selector: selector, matchingType: matching, data: data)
        }
    }
}

extension IPAddress {
    /// As a destination, the unspecified address reaches the local machine.
    fileprivate var isUnspecified: Bool {
        switch self {
        case .v4(0), .v6(high: 0, low: 0, scope: _): true
        default: false
        }
    }
}

extension DomainFailure {
    /// A DNS error is a transient failure.
    init(_ error: DNSError) {
        let isSilent = if case .bogus = error { false } else { true }
        self.init(Reply(451, 4, 4, 3, error.description), gotNoResponse: isSilent)
        isAboutTLS = !isSilent
    }
}

extension MXResolver.Settings {
    init(_ configuration: Configuration) {
        let names = [configuration.smtp.hostname] + configuration.upstreams.flatMap(\.heloNames)
        let listeners = configuration.smtp.listeners.map(\.address)
        self.init(
            dns: configuration.dns, ownHostNames: Set(names.map { $0.lowercased() }),
            ownPorts: Set(listeners.map(\.port)),
            wildcardPorts: Set(listeners.filter { IPAddress($0.host)?.isUnspecified == true }.map(\.port)))
    }
}
