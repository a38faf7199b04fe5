internal import Configuration
internal import DNS
internal import DataDirectory
internal import EventLoop
internal import FeedbackRecording
internal import Node
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP

/// Owns the connections to upstreams, and carries out the node's delivery effects. Confined to the loop.
final class Deliveries: ProblemSource {
    let host: NodeHost
    let pool: LoopPool
    let readerThread: WorkThread
    let files: JournalFiles
    private var hostname: String
    private var routesByUpstream: [String: UpstreamRoute] = [:]
    private let resolver: Resolver
    /// The MX host resolver. Nil until an upstream of type `mx` is configured.
    private(set) var mxResolver: MXResolver?
    private var connections: [ConnectionID: UpstreamConnection] = [:]
    private var mailboxSecrets: [UpstreamLogin.Secret: LoginSecrets] = [:]
    var dialogues = RecentDialogues()

    init(
        host: NodeHost, upstreams: [Upstream], hostname: String, resolver: Resolver, pool: LoopPool,
        readerThread: WorkThread,
        files: JournalFiles
    ) throws(TLSConfigurationError) {
        self.host = host
        self.hostname = hostname
        self.pool = pool
        self.readerThread = readerThread
        self.files = files
        self.resolver = resolver
        reload(upstreams, try Deliveries.loadTLSSettings(upstreams), hostname: hostname)
    }

    /// Reads each upstream's certificate, key and CA files for `reload`. May be called from any thread.
    static func loadTLSSettings(_ upstreams: [Upstream]) throws(TLSConfigurationError) -> [String: UpstreamTLS] {
        var result: [String: UpstreamTLS] = [:]
        for upstream in upstreams { result[upstream.name] = try UpstreamTLS(upstream) }
        return result
    }

    /// Applies a new configuration to future connections. `tls` is keyed by upstream name.
    func reload(_ upstreams: [Upstream], _ tls: [String: UpstreamTLS], hostname: String) {
        self.hostname = hostname
        let before = routesByUpstream
        routesByUpstream = [:]
        for upstream in upstreams {
            guard let tls = tls[upstream.name] else { continue }
            if let same = before[upstream.name], same.upstream == upstream {
                same.tls = tls
                routesByUpstream[upstream.name] = same
            } else {
                routesByUpstream[upstream.name] = UpstreamRoute(upstream, resolver, tls, host)
            }
        }
        for (name, old) in before where routesByUpstream[name] !== old { old.accessTokens?.stop() }
    }

    /// Starts renewing the OAuth tokens of new upstreams. Call it on the loop.
    func startTokenRenewal() {
        for route in routesByUpstream.values { route.accessTokens?.start() }
    }

    func reportStatus(in status: inout NodeStatus) {
        status.problems += routesByUpstream.sorted { $0.key < $1.key }.compactMap { $0.value.accessTokens?.problem }
    }

    /// Validates the DNS settings for direct delivery and creates their resolver, without applying them yet.
    func prepareDNS(
        _ configuration: Configuration, _ directory: DataDirectory
    ) throws(DNSSettingsError) -> PreparedDNS? {
        let isDirect = configuration.upstreams.contains { $0.kind == .mx }
        guard isDirect || mxResolver != nil else { return nil }
        let settings = MXResolver.Settings(configuration)
        return PreparedDNS(
            settings: settings, resolver: try DNSResolver(settings.dns.settings, on: host.loop),
            directory: directory.path)
    }

    func adopt(_ names: PreparedDNS?) {
        guard let names else { return }
        if let mxResolver {
            mxResolver.reload(names.settings, names.resolver)
        } else {
            mxResolver = MXResolver(names.settings, names.resolver, host: host, directory: names.directory)
        }
    }

    struct PreparedDNS {
        let settings: MXResolver.Settings
        let resolver: DNSResolver
        let directory: String
    }

    /// The client certificates that are presented to upstreams.
    var certificates: [PresentedCertificate] {
        routesByUpstream.values.sorted { $0.upstream.name < $1.upstream.name }.compactMap { route in
            route.tls.clientContext?.certificate.map { PresentedCertificate(loaded: $0, upstream: route.upstream.name) }
        }
    }

    func upstreams(using files: CertificateFiles) -> [Upstream] {
        routesByUpstream.values.map(\.upstream).filter { $0.clientCertificateFiles == files }
    }

    /// Applies the result of `loadTLSSettings` to the upstreams that no reload has changed meanwhile.
    func replaceTLS(_ upstreams: [Upstream], _ tls: [String: UpstreamTLS]) {
        for (name, route) in routesByUpstream where upstreams.contains(route.upstream) {
            route.tls = tls[name] ?? route.tls
        }
    }

    func resolveMailHosts(of domain: String, by name: String) {
        host.loop.spawnLocal {
            var result = Result<MailHosts, DomainFailure>.failure(
                DomainFailure(Reply(451, 4, 4, 4, "no upstream is named \(name)")))
            if let exchangers = self.mxResolver, let upstream = self.routesByUpstream[name]?.upstream {
                result = await exchangers.hosts(of: domain, upstream)
            }
            self.host.feed(.hostsFound(upstream: name, domain: domain, result))
        }
    }

    func connect(_ id: ConnectionID, _ name: String, to target: DirectTarget?, from source: String?) {
        guard let route = routesByUpstream[name] else {
            host.feed(.connectionFailed(id, .init(stage: .connect, text: "no upstream is named \(name)")))
            return
        }
        let connection = UpstreamConnection(id, route, self, hostname: hostname, to: target)
        connection.requestedSourceAddress = source
        connections[id] = connection
        connection.task = host.loop.spawnLocal {
            await connection.run()
            connection.task = nil
            self.connections[id] = nil
        }
    }

    /// Tests whether the named upstream accepts a connection, the login and these senders.
    func check(_ name: String, senders: [Address], timeLimit: Duration) async -> Result<
        CheckedSession, ConnectionSetupFailure
    > {
        guard let route = routesByUpstream[name] else {
            return .failure(.init(stage: .connect, text: "no upstream is named \(name)"))
        }
        let connection = UpstreamConnection(ConnectionID(0), route, self, hostname: hostname, to: nil)
        return await connection.check(senders, timeLimit: timeLimit)
    }

    /// Tests the connection and the login of an upstream that is not in effect yet.
    func check(draft: Upstream, timeLimit: Duration) async -> Result<CheckedSession, ConnectionSetupFailure> {
        let route: UpstreamRoute
        do {
            route = UpstreamRoute(draft, resolver, try UpstreamTLS(draft), host)
        } catch {
            return .failure(.init(stage: .connect, text: "\(error)"))
        }
        let connection = UpstreamConnection(ConnectionID(0), route, self, hostname: hostname, to: nil)
        return await connection.check([], timeLimit: timeLimit)
    }

    /// Runs a canary's transaction on a connection of its own.
    func send(canary transaction: Transaction, by name: String, until deadline: Instant) async -> CanaryAttempt {
        guard let route = routesByUpstream[name] else { return CanaryAttempt(unsent: "the upstream was removed") }
        let target = DirectTarget(
            probing: transaction.request.recipients[0].domainKey, from: route.upstream.sourceAddresses.shuffled())
        let connection = UpstreamConnection(
            ConnectionID(0), route, self, hostname: hostname, to: route.upstream.kind == .mx ? target : nil)
        return await connection.send(canary: transaction, until: deadline)
    }

    /// A mailbox shares the tokens of an upstream with the same OAuth client, because a refresh token may be valid only once.
    func secrets(forMailbox login: UpstreamLogin) -> LoginSecrets {
        let shared = routesByUpstream.values.first { $0.upstream.login?.secret == login.secret }?.secrets
        if let known = shared ?? mailboxSecrets[login.secret] { return known }
        let secrets = LoginSecrets(login, of: login.user, host)
        mailboxSecrets[login.secret] = secrets
        return secrets
    }

    func beginTransaction(_ id: ConnectionID, _ transaction: Transaction) {
        guard let connection = connections[id] else { return }
        let sender = host.feedbackRecorder?.trackAndTagSender(for: transaction, at: connection.upstreamName)
        connection.begin(sender.map { transaction.sent(by: $0) } ?? transaction)
    }

    /// Describes the hosts to which an upstream of type `mx` would send a domain's mail; nil for other upstreams.
    func describeMailHosts(of domain: String, by name: String) async -> (first: String?, lines: [String])? {
        guard let mxResolver, let upstream = routesByUpstream[name]?.upstream, upstream.kind == .mx else { return nil }
        return await mxResolver.describeMailHosts(domain, upstream)
    }

    func markAttemptCommitted(_ id: ConnectionID, _ transaction: UInt64) {
        connections[id]?.markAttemptCommitted(transaction)
    }
    func interrupt(_ id: ConnectionID, _ transaction: UInt64) { connections[id]?.interrupt(transaction) }
    func close(_ id: ConnectionID) { connections[id]?.quit() }

    func abortAll() {
        for connection in connections.values { connection.abort() }
        for route in routesByUpstream.values { route.accessTokens?.stop() }
    }
}
