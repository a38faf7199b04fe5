internal import Configuration
internal import DNS
internal import EventLoop
internal import Node
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP

/// Where the mail of each recipient domain goes, and what its TLS has to prove: for upstreams of type `mx`.
///
/// A host with TLSA records must show a certificate that fits them (DANE, RFC 7672); else a domain's MTA-STS policy says what
/// its hosts must show (RFC 8461); else TLS is as the upstream's `tls` says. Confined to its loop.
final class MailExchangers {
    struct Settings: Sendable {
        var dns: Configuration.DNS
        /// This relay's names.
        var own: Set<String>
        /// Where it listens: a host of this machine with one of these is this relay.
        var ports: Set<UInt16>
    }

    /// Addresses that are tried for one connection: each may take the whole connect time.
    static let maximumAddresses = 8
    /// One that was silent comes after the others for so long.
    private static let silence = Duration.minutes(5)
    private static let maximumSilent = 10_000
    private static let fetchersAtOnce = 16

    private(set) var settings: Settings
    private let host: NodeHost
    private var resolver: DNSResolver
    private var check: Task<Void, Never>?
    private let policies: STSPolicies
    /// Wait for the web servers of other domains.
    private let fetchers = (0..<MailExchangers.fetchersAtOnce).map { _ in WorkThread("policies") }
    private var silent: [SocketAddress: Instant] = [:]

    init(_ settings: Settings, _ resolver: DNSResolver, host: NodeHost, directory: String) {
        self.settings = settings
        self.resolver = resolver
        self.host = host
        policies = STSPolicies(loop: host.loop, threads: fetchers, directory: directory)
        beginCheck()
    }

    /// - Parameter new: Asks the name servers that the settings name; nil if these are the same as before.
    func reload(_ settings: Settings, _ new: DNSResolver?) {
        self.settings = settings
        guard let new else { return }
        resolver = new
        beginCheck()
    }

    /// After the loop has ended.
    func stop() {
        for fetcher in fetchers { fetcher.abandon() }
    }

    private func beginCheck() {
        check = nil
        if settings.dns.settings.trustAnchorFile != nil, !settings.dns.isValidationDemanded {
            check = host.loop.spawnLocal { await self.checkSignatures() }
        }
    }

    /// Name servers that do not pass signatures on make every signed domain look forged. Unless the configuration insists on
    /// signatures, the mail then goes without their proof, and the log says so.
    private func checkSignatures() async {
        let validating = resolver
        do throws(DNSError) {
            if try await validating.lookUp(".", .mx).isSecure { return }
        } catch {
            // No answer at all is another matter, and says nothing of signatures.
            guard let plain = try? DNSResolver(DNSSettings(servers: settings.dns.settings.servers), on: host.loop),
                (try? await plain.lookUp(".", .mx)) != nil,
                // A reload may have named other servers meanwhile.
                resolver === validating
            else { return }
            resolver = plain
            host.log("dnssec-unavailable", .warning, [.init("reason", error.description), .init("effect", "no DANE")])
        }
    }

    func lookUp(_ name: String, _ type: DNSRecordType) async throws(DNSError) -> DNSAnswer {
        if let check { await check.value }
        return try await resolver.lookUp(name, type)
    }

    /// For `baton doctor`: whether names can be found, and whether signatures prove them.
    func examine() async -> Result<Bool, DNSError> {
        do throws(DNSError) {
            return .success(try await lookUp(".", .mx).isSecure)
        } catch {
            return .failure(error)
        }
    }

    // MARK: Hosts

    func hosts(of domain: String) async -> Result<[MailHost], DomainFailure> {
        if domain.hasPrefix("["), domain.hasSuffix("]") {
            let text = domain.dropFirst().dropLast()
            guard let address = IPAddress(String(text.hasPrefix("ipv6:") ? text.dropFirst(5) : text)) else {
                return .failure(DomainFailure(Reply(550, 5, 1, 2, "The domain \(domain) is not a valid IP address")))
            }
            return .success([MailHost(name: domain, literal: address)])
        }
        guard let name = asciiDomain(domain) else {
            return .failure(DomainFailure(Reply(550, 5, 1, 2, "\(domain) is not a valid domain name")))
        }
        do throws(DNSError) {
            var random = SystemRandomNumberGenerator()
            return MailHost.hosts(of: name, try await lookUp(name, .mx), own: settings.own, random: &random)
        } catch {
            return .failure(DomainFailure(error))
        }
    }

    func policy(of domain: String, _ upstream: Upstream) async -> STSPolicy? {
        guard upstream.tls != .off, let name = asciiDomain(domain) else { return nil }
        return await policies.policy(of: name, caFile: upstream.caFile) { [self] (name, type) async throws(DNSError) in
            try await lookUp(name, type)
        }
    }

    // MARK: Addresses

    /// The addresses of one host, and what its TLS must prove; why it can't be used.
    func targets(
        at host: MailHost, of direct: DirectDomain, _ policy: STSPolicy?, _ upstream: Upstream
    ) async -> Result<[UpstreamAddresses.Target], DomainFailure> {
        let domain = direct.name
        var addresses: [IPAddress] = host.literal.map { [$0] } ?? []
        var isProved = host.isProved
        var canonical: String?
        var failure: DNSError?
        for type in [DNSRecordType.a, .aaaa] where host.literal == nil {
            do throws(DNSError) {
                let answer = try await lookUp(host.name, type)
                addresses += answer.addresses.shuffled()
                isProved = isProved && answer.isSecure
                canonical = answer.canonicalName ?? canonical
            } catch {
                failure = error
            }
        }
        if addresses.isEmpty {
            if let failure { return .failure(DomainFailure(failure)) }
            let text =
                host.name == domain ? "has no MX or address record" : "has no MX host with an address: \(host.name)"
            return .failure(
                DomainFailure(
                    Reply(550, 5, host.name == domain ? 1 : 4, host.name == domain ? 2 : 4, "\(domain) \(text)")))
        }
        // This very machine: on another port than SMTP's it is a test, and there any address is as good as another.
        if upstream.port == 25, let own = addresses.first(where: \.isOwn) {
            var loop = MailHost.loop(domain)
            loop.remote = "\(host.name)[\(own)]:25"
            return .failure(loop)
        }
        let demand: TLSDemand
        switch await self.demand(of: host, canonical, isProved: isProved, direct, policy, upstream) {
        case .success(let found): demand = found
        case .failure(let failure): return .failure(failure)
        }
        return .success(
            addresses.map {
                let address = SocketAddress.ip($0, port: upstream.port)
                return UpstreamAddresses.Target(
                    address: address, host: host.name, remote: "\(host.name)[\($0)]:\(upstream.port)", demand: demand)
            })
    }

    private func demand(
        of host: MailHost, _ canonical: String?, isProved: Bool, _ domain: DirectDomain, _ policy: STSPolicy?,
        _ upstream: Upstream
    ) async -> Result<TLSDemand, DomainFailure> {
        guard upstream.tls != .off, host.literal == nil else { return .success(TLSDemand(mode: upstream.tls)) }
        if isProved, !domain.isTLSOptional {
            // RFC 7672 §2.2.2: where the CNAMEs lead first, then the name itself.
            for base in [canonical, host.name].compactMap(\.self) {
                do throws(DNSError) {
                    let answer = try await lookUp("_\(upstream.port)._tcp.\(base)", .tlsa)
                    guard answer.outcome == .found, answer.isSecure else { continue }
                    return .success(TLSDemand(answer.tlsaRecords, base: base, domain: domain.name))
                } catch {
                    // RFC 7672 §2.1.2: whoever suppresses the answer must not get the mail in the clear.
                    var failure = DomainFailure(error)
                    failure.reply.enhanced = EnhancedCode(4, 7, 5)
                    return .failure(failure)
                }
            }
        }
        if let policy, policy.mode == .enforce {
            guard policy.names(host.name) else {
                return .failure(
                    DomainFailure(Reply(451, 4, 7, 5, "\(host.name) is not in the MTA-STS policy of \(domain)")))
            }
            return .success(TLSDemand(mode: .required, verification: .full, serverName: host.name, reason: "MTA-STS"))
        }
        return .success(
            TLSDemand(
                mode: upstream.tls, verification: upstream.tls == .verify ? .full : .none, serverName: host.name,
                isProved: host.isProved))
    }

    /// Whether a connection has led back to where this relay itself listens.
    func isRelay(_ local: SocketAddress, _ target: SocketAddress) -> Bool {
        local.address == target.address && target.port.map(settings.ports.contains) == true
    }

    // MARK: Silence

    func isSilent(_ address: SocketAddress) -> Bool {
        silent[address].map { Clock.instant() - $0 < MailExchangers.silence } ?? false
    }

    func wasSilent(_ address: SocketAddress) {
        if silent.count >= MailExchangers.maximumSilent {
            let now = Clock.instant()
            silent = silent.filter { now - $0.value < MailExchangers.silence }
            if silent.count >= MailExchangers.maximumSilent { silent = [:] }
        }
        silent[address] = Clock.instant()
    }

    func wasHeard(_ address: SocketAddress) { if !silent.isEmpty { silent[address] = nil } }

    // MARK: For people

    /// A line for each host of a domain, in the order in which they are tried; or why there is none.
    func describe(_ domain: String, _ upstream: Upstream) async -> [String] {
        let hosts: [MailHost]
        switch await self.hosts(of: domain) {
        case .success(let found): hosts = found
        case .failure(let failure): return [failure.reply.description]
        }
        let policy = await policy(of: domain, upstream)
        var lines: [String] = []
        for host in hosts.prefix(MailExchangers.maximumAddresses) {
            switch await targets(at: host, of: DirectDomain(domain), policy, upstream) {
            case .success(let targets):
                let addresses = targets.map { $0.address.host }.sorted().joined(separator: " ")
                let tls = targets.first?.demand?.words ?? ""
                lines.append("\(host.preference) \(host.name) [\(addresses)] TLS \(tls)")
            case .failure(let failure): lines.append("\(host.preference) \(host.name): \(failure.reply)")
            }
        }
        return lines
    }
}

/// What one host's TLS has to be.
struct TLSDemand: Hashable, Sendable {
    var mode: Upstream.TLSMode
    var verification = TLSVerification.none
    var serverName: String?
    /// Who demands it, if not the configuration.
    var reason = ""
    /// Somebody else than the name servers on the way says that the host is the domain's: signatures, or the domain's policy.
    /// Without that a certificate proves nothing to mail that requires TLS (RFC 8689 §4.2.1).
    var isProved: Bool

    init(
        mode: Upstream.TLSMode, verification: TLSVerification = .none, serverName: String? = nil, reason: String = "",
        isProved: Bool = true
    ) {
        self.isProved = isProved
        self.mode = mode
        self.verification = verification
        self.serverName = serverName
        self.reason = reason
    }

    /// By DANE: encrypted in any case, and proved where a record can be used (RFC 7672 §2.2, §3.2.2).
    init(_ records: [TLSARecord], base: String, domain: String) {
        let isUsable = records.contains(where: \.isUsable)
        self.init(
            mode: .required,
            verification: isUsable
                ? TLSVerification(trust: .records(records), names: [asciiDomain(domain) ?? domain]) : .none,
            serverName: base, reason: "DANE")
    }

    var words: String { reason.isEmpty ? mode.rawValue : "\(mode.rawValue) (\(reason))" }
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
    /// The machine itself, whatever else it is called.
    fileprivate var isOwn: Bool {
        switch self {
        case .v4(0), .v6(high: 0, low: 0, scope: _): true
        default: isLoopback
        }
    }
}

extension DomainFailure {
    /// The DNS did not say: the mail waits.
    init(_ error: DNSError) {
        let isSilent = if case .bogus = error { false } else { true }
        self.init(Reply(451, 4, 4, 3, error.description), isSilent: isSilent)
    }
}

extension MailExchangers.Settings {
    init(_ configuration: Configuration) {
        let names = [configuration.smtp.hostname] + configuration.upstreams.compactMap(\.helo)
        self.init(
            dns: configuration.dns, own: Set(names.map { $0.lowercased() }),
            ports: Set(configuration.smtp.listeners.map(\.address.port)))
    }
}
