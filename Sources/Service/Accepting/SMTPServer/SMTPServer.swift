internal import Crashes
package import Configuration
package import EventLoop
internal import Logging
package import Platform
package import Primitives
internal import SMTP
package import Submission

/// The SMTP server for clients: listeners, connection limits and sessions.
// Sendable: everything but `init` is called on the pipeline's loop.
package final class SMTPServer: @unchecked Sendable {
    /// The labels of the rejection counters in `/metrics`.
    package struct RefusalKey: Hashable, Sendable {
        package var code: Int
        package var reason: String
    }

    package let pipeline: Pipeline
    let node: any NodeGateway
    let pool: LoopPool
    var log: LogWriter { pipeline.log }
    var settings: Configuration.SMTP { pipeline.settings }
    package internal(set) var drainStage = DrainStage.serving
    package var isDraining: Bool { drainStage > .serving }
    /// When a client last sent a message.
    package internal(set) var lastMessageAt: Instant?
    package var tls: InboundTLS?
    package internal(set) var handshakeLimiter = TLSHandshakeLimiter()
    let logins: LoginAuthenticator
    /// The number of connections that the file descriptor limit allows. More could leave no descriptor for a journal.
    private var descriptorConnectionLimit: Int
    /// Whether some addresses are bound but not listening yet. They refuse connections until the node first becomes ready, so that
    /// load balancers and clients use another node.
    package private(set) var listensWhenNodeIsReady = false
    package private(set) var refusalCounts: [RefusalKey: UInt64] = [:]
    private var boundListeners: [BoundListener] = []
    /// Listeners that accept PROXY or XCLIENT, by configured address.
    private var proxyListeners: [SocketAddress: Configuration.Listener]
    private(set) var sessions: [ObjectIdentifier: SMTPSession] = [:]
    /// Connections from balancers whose PROXY header has not been read yet.
    private var awaitingProxyHeader: [ObjectIdentifier: Connection] = [:]
    private var evictionTimer: TimerToken?
    /// Rejected connections whose reply is still being sent.
    private var pendingRejectionCount = 0
    private var lastRelayClient: (address: IPAddress, until: Instant)?
    var sessionMemory = SessionMemory()

    /// The most rejected connections that stay open for the client to read the reply. In a flood, the others close at once.
    private static let maximumPendingRejections = 1000
    /// The timeout for a PROXY header. It is short, because a load balancer sends the header in its first packet.
    private static let proxyHeaderTimeout = Duration.seconds(5)

    /// One listening address. A reload changes its settings for later connections.
    package final class BoundListener {
        let configuredAddress: SocketAddress
        var settings: Configuration.Listener
        fileprivate(set) var listener: Listener

        fileprivate init(_ configured: SocketAddress, _ settings: Configuration.Listener, _ listener: Listener) {
            self.configuredAddress = configured
            self.settings = settings
            self.listener = listener
        }
    }

    /// - Parameter room: How many connections the file descriptor limit allows.
    package init(
        _ pipeline: Pipeline, pool: LoopPool, tls: InboundTLS?, room: Int, loginSecret: [UInt8], loginWorker: WorkThread
    ) {
        self.pipeline = pipeline
        self.pool = pool
        node = pipeline.node
        self.descriptorConnectionLimit = room
        self.tls = tls
        proxyListeners = pipeline.settings.proxyListeners
        logins = LoginAuthenticator(decoySecret: loginSecret, node: node, worker: loginWorker)
    }

    /// Replaces all users and keys. The change also applies to sessions that have already logged in.
    package func replaceUsers(
        with fileUsers: [String: User], stored: [Login], keys: [Login], keysWithoutSMTP: [SendingKey]
    ) {
        logins.reload(fileUsers, users: stored, keys: keys, keysWithoutSMTP: keysWithoutSMTP)
    }

    /// Binds the addresses that a new configuration adds, for `reload`. If one fails, none stays bound.
    package func bindNewListeners(_ settings: Configuration.SMTP) throws(ListenError) -> [BoundListener] {
        let wanted = SMTPServer.addresses(settings)
        var new: [BoundListener] = []
        do throws(ListenError) {
            for (address, listener) in wanted where !boundListeners.contains(where: { $0.configuredAddress == address })
            {
                let predecessors = boundListeners.filter { place in
                    place.listener.boundAddress.overlaps(address)
                        && !wanted.contains { $0.address == place.configuredAddress }
                }
                let socket = try Listener(
                    address: address, on: pipeline.loop, listens: false, after: predecessors.map(\.listener))
                new.append(BoundListener(address, listener, socket))
            }
        } catch {
            close(new)
            throw error
        }
        return new
    }

    /// Undoes `bindNewListeners`.
    package func close(_ new: [BoundListener]) {
        for place in new { place.listener.close() }
        for place in boundListeners { place.listener.sharePort(false) }
    }

    private static func addresses(
        _ settings: Configuration.SMTP
    ) -> [(address: SocketAddress, settings: Configuration.Listener)] {
        settings.listeners.compactMap { listener in
            SocketAddress(listener.address.description).map { ($0, listener) }
        }
    }

    /// Call it after the pipeline's reload. Open sessions keep the policy that they started with.
    package func reload(tls: InboundTLS?, room: Int, new: [BoundListener]) {
        self.descriptorConnectionLimit = room
        let wanted = SMTPServer.addresses(settings)
        for place in boundListeners {
            if let same = wanted.first(where: { $0.address == place.configuredAddress }) {
                place.settings = same.settings
            } else {
                place.listener.close()
            }
        }
        boundListeners =
            boundListeners.filter { place in wanted.contains { $0.address == place.configuredAddress } } + new
        if isDraining { close(new) } else if !new.isEmpty { listensWhenNodeIsReady = true }
        self.tls = tls
        proxyListeners = settings.proxyListeners
    }

    package var hasUserLimits: Bool { logins.hasHourlyLimits }

    /// The bound addresses, with the actual port where port 0 was configured.
    package var boundAddresses: [SocketAddress] { boundListeners.map(\.listener.boundAddress) }
    package var isAccepting: Bool { !isDraining && !listensWhenNodeIsReady && !boundListeners.isEmpty }
    package var connectionCount: Int { sessions.count + awaitingProxyHeader.count }
    var isReadingProxyHeaders: Bool { !awaitingProxyHeader.isEmpty }
    var maximumConnections: Int { min(settings.maximumConnections, descriptorConnectionLimit) }

    /// Binds an address; `startListening` starts listening on it.
    package func bind(to address: SocketAddress, _ settings: Configuration.Listener) throws(ListenError) {
        let listener = try Listener(address: address, on: pipeline.loop, listens: false)
        boundListeners.append(BoundListener(address, settings, listener))
        // A node that starts drained listens only once it is resumed.
        if isDraining { listener.close() } else { listensWhenNodeIsReady = true }
    }

    /// Starts listening and serving connections on every address that is not listening yet.
    package func startListening() throws(ListenError) {
        listensWhenNodeIsReady = false
        for place in boundListeners where !place.listener.isListening {
            try place.listener.listen()
            pipeline.loop.spawnLocal {
                await place.listener.serve { connection in await self.serve(connection, at: place) }
            }
        }
    }

    private func serve(_ connection: Connection, at place: BoundListener) async {
        guard let identity = await identity(of: connection, at: place) else { return }
        if let refusal = banReply(for: identity, at: place) ?? connectionLimitReply(for: identity) {
            return await reject(connection, identity.address, at: place, stage: "connect", refusal)
        }
        let session = SMTPSession(connection, from: identity, self, place.settings)
        sessions[ObjectIdentifier(session)] = session
        scheduleSlowSessionEviction()
        await session.quarantine.activityScope.run { await session.run() }
        sessions[ObjectIdentifier(session)] = nil
        releaseConnectionSlot(session.identity, isUntrusted: session.isUntrusted)
    }

    private func identity(_ address: SocketAddress, at place: BoundListener) -> ClientIdentity {
        if proxyListeners[place.configuredAddress]?.xclient.contains(address.address) == true {
            return ClientIdentity(address, .proxy)
        }
        return ClientIdentity(address, mayRelay(address.address) ? .trusted : .untrusted)
    }

    /// Identifies the client, from the peer address or a balancer's PROXY header; nil if the connection closed or was rejected.
    private func identity(of connection: Connection, at place: BoundListener) async -> ClientIdentity? {
        let peer = connection.peer
        guard let address = peer.address,
            proxyListeners[place.configuredAddress]?.proxyProtocol.contains(address) == true,
            // At the connection limit, do not wait for the PROXY header: the connection is refused under the balancer's address.
            connectionCount < maximumConnections
        else { return identity(peer, at: place) }
        awaitingProxyHeader[ObjectIdentifier(connection)] = connection
        defer { awaitingProxyHeader[ObjectIdentifier(connection)] = nil }
        switch await connection.readProxyHeader(deadline: Clock.instant() + SMTPServer.proxyHeaderTimeout) {
        case .client(let client):
            log.log("connected", .debug, [.init("client", client.description), .init("via", peer.description)])
            return identity(client, at: place)
        case .balancerItself: return ClientIdentity(peer, .balancer)
        case .refused(let reply):
            await reject(connection, peer, at: place, stage: "proxy", reply)
            return nil
        case .closedWithoutData: return nil
        }
    }

    private func reject(
        _ connection: Connection, _ client: SocketAddress, at place: BoundListener, stage: StaticString, _ reply: Reply
    ) async {
        let rejection = Rejection(client: client.host, stage: stage, reply)
        logRejection(rejection, reply)
        if pipeline.senderActivity.knowsClient(rejection.client, user: "") {
            pipeline.senderActivity.recordRejection(
                rejection, reply.isSecurityOrPolicyStatus ? .accessDenied : .other, at: Clock.now())
        }
        // A client that expects a TLS handshake cannot read a reply.
        if place.settings.tls == .implicit { return connection.close() }
        var bytes: [UInt8] = []
        reply.append(to: &bytes)
        connection.write(bytes)
        guard pendingRejectionCount < SMTPServer.maximumPendingRejections else { return connection.close() }
        pendingRejectionCount += 1
        defer { pendingRejectionCount -= 1 }
        // Drain input that the client sent early. Closing with unread input would reset the connection and lose the reply.
        await connection.closeGracefully(deadline: Clock.instant() + .seconds(1))
    }

    /// Near the connection limit, closes idle untrusted sessions once a second.
    private func scheduleSlowSessionEviction() {
        guard isNearConnectionLimit, evictionTimer == nil else { return }
        evictionTimer = pipeline.loop.scheduleTimer(at: Clock.instant() + .seconds(1)) { [weak self] in
            guard let self else { return }
            evictionTimer = nil
            let now = Clock.instant()
            for session in sessions.values { session.closeIfSlowDuringOverload(at: now) }
            scheduleSlowSessionEviction()
        }
    }

    /// Where a login is required, a banned client is rejected before the TLS handshake.
    private func banReply(for identity: ClientIdentity, at place: BoundListener) -> Reply? {
        guard place.settings.authentication == .required, let address = identity.address.address else { return nil }
        return logins.banReply(for: address)
    }

    func mayRelay(_ address: IPAddress?) -> Bool {
        guard let address else { return false }
        return settings.relayFrom.contains { $0.contains(address) }
    }

    /// Records a client that relays without a login. Repeats within a minute are skipped, as many clients connect per message.
    func recordRelayClient(_ client: SocketAddress) {
        guard let address = client.address, let now = lastMessageAt else { return }
        if let lastRelayClient, lastRelayClient.address == address, now < lastRelayClient.until { return }
        lastRelayClient = (address, now + .minutes(1))
        pipeline.senderActivity.recordClient(client.host, user: "")
    }

    func logRejection(_ rejection: Rejection, _ reply: Reply) {
        // The label is the enhanced code and never the text, which keeps the number of metrics bounded.
        let reason = reply.enhanced?.description ?? "none"
        refusalCounts[RefusalKey(code: reply.code, reason: reason), default: 0] += 1
        log.log(.refused(rejection, Clock.wall()))
    }

    // MARK: Draining

    /// Refuses new connections until `resume`.
    package func stopListening() {
        listensWhenNodeIsReady = false
        for place in boundListeners { place.listener.close() }
    }

    /// Undoes `drain`. Throws, and stays drained, if another process has bound one of the addresses.
    package func resume() throws(ListenError) {
        guard isDraining else { return }
        let closed = boundListeners.filter(\.listener.isClosed)
        var bound: [Listener] = []
        do throws(ListenError) {
            for place in closed {
                bound.append(try Listener(address: place.listener.boundAddress, on: pipeline.loop, listens: false))
            }
        } catch {
            for listener in bound { listener.close() }
            throw error
        }
        (drainStage, pipeline.isDraining) = (.serving, false)
        for (place, listener) in zip(closed, bound) { place.listener = listener }
        listensWhenNodeIsReady = !boundListeners.isEmpty
    }

    package func closeAll() {
        for session in sessions.values { session.abort() }
        for connection in awaitingProxyHeader.values { connection.close() }
    }
}

extension Configuration.SMTP {
    fileprivate var proxyListeners: [SocketAddress: Configuration.Listener] {
        var result: [SocketAddress: Configuration.Listener] = [:]
        for listener in listeners where !listener.proxyProtocol.isEmpty || !listener.xclient.isEmpty {
            if let address = SocketAddress(listener.address.description) { result[address] = listener }
        }
        return result
    }
}
