package import Cluster
package import EventLoop
package import Logging
package import Primitives

/// This node's connections to the other nodes (`protocol.md`, 'Addressed' and 'Process death'). Confined to the loop.
///
/// Every node dials every other, and sends on the connection that it dialed. If only one direction can connect, that
/// connection serves both. Each begins with a TLS 1.3 handshake and a `Hello` each way (`PeerGreeting.swift`). A new
/// connection replaces the older one in its direction, and one from a restarted peer replaces both.
///
/// Messages to a disconnected peer are dropped. A slow or silent peer is disconnected and redialed.
package final class Peers {
    package typealias LogHandler = (StaticString, LogWriter.Level, [LogWriter.Field]) -> Void

    let loop: Loop
    private(set) var settings: Settings
    var limits: Limits { settings.limits }
    private let resolver: Resolver
    private(set) var secrets: ClusterSecrets
    private let logHandler: LogHandler
    private let eventHandler: (ClusterEvent) -> Void
    private let liveReplicas: () -> [ReplicaID]
    private let isForgotten: (ReplicaID) -> Bool
    /// Called if the listener fails. The process must then exit, because peers that probe it would conclude that it is dead.
    package var onListenerFailure: ((String) -> Void)?
    /// Called when a peer has reported its wall clock.
    var onPeerClock: () -> Void = {}
    /// See `VersionGate.isNewCluster`.
    package var isNewCluster: () -> Bool = { true }
    var joinResponder: JoinProtocol.Responder?

    private(set) var helloValidator: HelloValidator
    private(set) var peers: [ReplicaID: Peer] = [:]
    private(set) var dialers: [HostPort: PeerDialer] = [:]
    private var listener: Listener?
    /// Incoming connections that are still in the handshake, oldest first.
    private var handshakingConnections: [Connection] = []
    private var activeProbes: Set<ReplicaID> = []
    private var warnings = PeerWarnings()
    /// Clock offset warnings. They are separate from `warnings`, which `status` reports as refusals.
    private var clockWarnings = PeerWarnings()
    private var random: SeededRandom
    private(set) var isStopped = false

    /// `liveReplicas` returns the peers that are confirmed to be alive. `isForgotten` tests for `baton node forget`.
    package init(
        loop: Loop, settings: Settings, secrets: ClusterSecrets, resolver: Resolver, seed: UInt64,
        logHandler: @escaping LogHandler,
        feed: @escaping (ClusterEvent) -> Void, live: @escaping () -> [ReplicaID],
        isForgotten: @escaping (ReplicaID) -> Bool
    ) {
        self.loop = loop
        self.settings = settings
        self.secrets = secrets
        self.resolver = resolver
        self.logHandler = logHandler
        eventHandler = feed
        self.liveReplicas = live
        self.isForgotten = isForgotten
        random = SeededRandom(seed: seed)
        helloValidator = HelloValidator(
            me: settings.localReplica, cluster: settings.cluster, protocols: settings.protocolVersions)
    }

    // MARK: Lifecycle

    /// Starts listening, then dials the seeds.
    package func start() throws(ListenError) {
        let listener = try Listener(address: settings.listen, on: loop)
        self.listener = listener
        loop.spawnLocal {
            await listener.serve { connection in await self.accept(connection) }
            if !self.isStopped { self.onListenerFailure?("\(listener.boundAddress): the cluster listener failed") }
        }
        for seed in settings.seeds { dial(seed, of: nil) }
        scheduleHelloRefresh()
        schedulePacketLossSampling()
    }

    /// The listening address, with the actual port if port 0 was configured.
    package var boundAddress: SocketAddress? { listener?.boundAddress }

    /// The address that peers are told to dial.
    package var advertisedAddress: String { settings.advertise ?? listener?.boundAddress.description ?? "" }

    /// Dials new seeds, drops removed ones at which no peer has answered, and adapts the timeouts to the lease.
    func reload(seeds: [HostPort], lease: Duration) {
        settings.seeds = seeds
        settings.limits.adaptToLease(lease)
        for (address, link) in dialers where link.isSeed && !seeds.contains(address) {
            link.isSeed = false
            guard link.lastPeer == nil else { continue }
            link.stop()
            dialers[address] = nil
        }
        for seed in seeds { dial(seed, of: nil) }
    }

    /// Waits at most `limit` until all queued messages have been passed to the kernel.
    package func flushOutput(within limit: Duration) async {
        let deadline = Clock.instant() + limit
        for peer in peers.values { await peer.sendingConnection?.flushOutput(deadline: deadline) }
    }

    /// Closes all connections, then the listener. Release leases first: without a listener this process counts as dead.
    package func stop() {
        guard !isStopped else { return }
        isStopped = true
        for link in dialers.values { link.stop() }
        dialers = [:]
        for peer in peers.values {
            peer.outgoingConnection?.discard()
            peer.incomingConnection?.discard()
            peer.resumeWaiters()
        }
        peers = [:]
        for connection in handshakingConnections { connection.abort() }
        handshakingConnections = []
        listener?.close()
    }

    // MARK: Effects from the node

    /// Drops the message if the peer is not connected.
    package func send(_ message: Message, to peer: ReplicaID) { peers[peer]?.sendingConnection?.send(message) }

    /// Adds and dials a peer that is known from gossip or from disk. `incarnation` is its last known one, or 0.
    package func addKnownPeer(_ peer: ReplicaID, address: String, incarnation: UInt64 = 0) {
        helloValidator.restorePeer(peer, incarnation: incarnation)
        guard peer != settings.localReplica, peers.count < Limits.maximumDialers, let target = HostPort(text: address)
        else {
            return
        }
        if peers[peer] == nil { peers[peer] = Peer(peer, address: address) }
        dial(target, of: peer)
    }

    /// Disconnects from a peer that was removed permanently (`baton node forget`), and stops dialing it.
    package func forget(_ id: ReplicaID) {
        for (address, link) in dialers where link.lastPeer == id && !link.isSeed {
            link.stop()
            dialers[address] = nil
        }
        guard let peer = peers.removeValue(forKey: id) else { return }
        peer.outgoingConnection?.discard()
        peer.incomingConnection?.discard()
        peer.resumeWaiters()
    }

    /// Switches to new cluster versions. Peers in `ready` get a new `Hello` at once; the others must reconnect.
    package func switchVersions(_ versions: ClosedRange<UInt32>, with ready: Set<ReplicaID>) {
        helloValidator.protocols = versions
        for peer in peers.values {
            for connection in [peer.outgoingConnection, peer.incomingConnection].compactMap(\.self) {
                if ready.contains(peer.id) { connection.send(hello(to: peer.id)) } else { connection.end(.closedByUs) }
            }
        }
    }

    /// Switches to new secrets. Connections that use a removed secret are redialed, and closed after a grace period.
    package func replaceSecrets(_ new: ClusterSecrets) {
        secrets = new
        for peer in peers.values where peer.outgoingConnection.map(usesRemovedSecret) == true {
            guard let endpoint = peer.verifiedEndpoint, let address = HostPort(text: endpoint.description) else {
                continue
            }
            loop.spawnLocal { _ = await self.dial(address, for: peer.id, limits: self.limits.dialTimeouts) }
        }
        loop.scheduleTimer(at: Clock.instant() + limits.removedSecretGracePeriod) { [weak self] in
            self?.closeConnectionsWithRemovedSecret()
        }
    }

    private func usesRemovedSecret(_ connection: PeerConnection) -> Bool {
        !secrets.fingerprints.contains(connection.secretFingerprint)
    }

    private func closeConnectionsWithRemovedSecret() {
        for peer in peers.values {
            for connection in [peer.outgoingConnection, peer.incomingConnection].compactMap(\.self)
            where usesRemovedSecret(connection) {
                warn(
                    "peer-refused", about: "\(peer.id.node) (\(connection.connection.peer.host))",
                    "the peer still uses a secret that is no longer in cluster.secretFiles",
                    remedy: Peers.secretMismatchRemedy)
                connection.end(.closedByUs)
            }
        }
    }

    /// Probes whether a peer's process is alive by connecting to it, and reports the result. The connection is kept.
    package func probeLiveness(_ id: ReplicaID) {
        guard !isStopped, activeProbes.insert(id).inserted else { return }
        loop.spawnLocal {
            let result = await self.probe(id)
            self.activeProbes.remove(id)
            self.feed(.portProbed(id, result))
        }
    }

    private func probe(_ id: ReplicaID) async -> PeerDeathDetector.PortProbeResult {
        guard let known = peers[id]?.verifiedEndpoint, let address = HostPort(text: known.description) else {
            return .inconclusive
        }
        switch await dial(address, for: id, limits: .livenessProbe) {
        case .greeted(let peer): return peer == id ? .helloReceived : .inconclusive
        case .connectionRefused: return .refused
        case .closedBeforeHello: return .closedBeforeHello
        case .unreachable, .rejected, .connectedToSelf: return .inconclusive
        }
    }

    // MARK: Links

    /// Creates a link that keeps redialing the address. `peer` is nil for a seed.
    func dial(_ address: HostPort, of peer: ReplicaID?) {
        guard !isStopped, dialers[address] == nil, address.description != advertisedAddress else { return }
        guard dialers.count < Limits.maximumDialers else {
            return warn("peer-refused", about: address.description, "too many peer addresses are already in use")
        }
        let link = PeerDialer(address, of: peer, self)
        dialers[address] = link
        link.start()
    }

    /// A random time between half and all of `pause`, so that nodes that disconnected together do not redial together.
    func jitter(_ pause: Duration) -> Duration { pause / 2 + pause * random.fraction() / 2 }

    func shuffled(_ addresses: [SocketAddress]) -> [SocketAddress] { addresses.shuffled(using: &random) }

    func resolve(_ address: HostPort) async throws(ResolveError) -> [SocketAddress] {
        try await resolver.resolve(host: address.host, port: address.port)
    }

    // MARK: Greetings

    /// Validates a peer's `Hello`, and throws the reason if the peer must be refused.
    func validate(_ hello: Hello, acceptedOn connection: Connection? = nil) throws(HelloValidator.Refusal) {
        if isClone(hello, connection) { throw .clone }
        if hello.cluster == settings.cluster, isForgotten(hello.from) { throw .forgotten }
        try helloValidator.accept(hello, live: liveReplicas().filter { $0 != settings.localReplica })
    }

    /// Detects a copied data directory: a newer incarnation connects from another address while the older one is still active.
    private func isClone(_ hello: Hello, _ connection: Connection?) -> Bool {
        guard let peer = peers[hello.from], hello.incarnation > peer.incarnation, peer.isConnected,
            !isSilentPastRedialTimeout(peer)
        else {
            return false
        }
        guard let connection, let accepted = peer.incomingConnection else { return hello.address != peer.address }
        return hello.address != peer.address || connection.peer.address != accepted.connection.peer.address
    }

    /// Attaches a connection to its peer after the handshake, replacing any older one in the same direction.
    func adopt(_ greeted: GreetedConnection, _ origin: PeerConnection.Origin) -> PeerConnection {
        let (now, hello) = (Clock.now(), greeted.hello)
        let peer = peers[hello.from] ?? Peer(hello.from, address: hello.address)
        peers[hello.from] = peer
        let isNew = !peer.isConnected
        closeSuperseded(peer, hello.incarnation, origin, now.instant)
        if let endpoint = endpoint(greeted, origin) {
            peer.verifiedEndpoint = endpoint
        } else if hello.incarnation > peer.incarnation {
            peer.verifiedEndpoint = nil
        }
        peer.incarnation = hello.incarnation
        peer.address = hello.address
        peer.lastReceivedAt = now.instant
        let adopted = PeerConnection(greeted, with: peer, self)
        switch origin {
        case .dialed: peer.outgoingConnection = adopted
        case .accepted: peer.incomingConnection = adopted
        }
        if isNew {
            logHandler("peer-connected", .info, [.init("peer", peer.id.node), .init("address", peer.address)])
        }
        compareClocks(peer, hello)
        feed(.peerConnected(peer.id, incarnation: hello.incarnation))
        if let address = HostPort(text: hello.address) { dial(address, of: peer.id) }
        return adopted
    }

    /// The peer's verified listening address: the dialed address, or the advertised one if the connection came from the same IP.
    private func endpoint(_ greeted: GreetedConnection, _ origin: PeerConnection.Origin) -> SocketAddress? {
        let remote = greeted.connection.peer
        if origin == .dialed { return remote }
        guard let claimed = SocketAddress(greeted.hello.address), claimed.address == remote.address else { return nil }
        return claimed
    }

    /// Closes the connections that a new one supersedes: the older one in the same direction, and those of the peer's earlier
    /// process. After a partition (the peer reconnects, or had gone quiet), also closes the connection in the other direction,
    /// which TCP's retransmission backoff may stall for as long as the partition lasted.
    private func closeSuperseded(
        _ peer: Peer, _ incarnation: UInt64, _ origin: PeerConnection.Origin, _ now: Instant
    ) {
        let isLater = incarnation > peer.incarnation
        let wasCut = isSilentPastRedialTimeout(peer) || origin == .accepted && peer.incomingConnection != nil
        func endsToo(_ other: PeerConnection) -> Bool {
            isLater || wasCut && now - other.connectedAt >= limits.idleRedialTimeout
        }
        if let dialed = peer.outgoingConnection, origin == .dialed || endsToo(dialed) {
            dialed.discard()
            peer.outgoingConnection = nil
            if origin != .dialed { peer.resumeWaiters() }
        }
        if let accepted = peer.incomingConnection, origin == .accepted || endsToo(accepted) {
            accepted.discard()
            peer.incomingConnection = nil
        }
    }

    func isSilentPastRedialTimeout(_ peer: Peer) -> Bool {
        Clock.instant() >= peer.lastReceivedAt + limits.idleRedialTimeout
    }

    /// Repeats the `Hello` periodically to keep the clock offsets current, because clocks can be set at any time.
    private func scheduleHelloRefresh() {
        loop.scheduleTimer(at: Clock.instant() + Limits.helloInterval) { [weak self] in
            guard let self, !isStopped else { return }
            sendHelloToAllPeers()
            scheduleHelloRefresh()
        }
    }

    private func schedulePacketLossSampling() {
        loop.scheduleTimer(at: Clock.instant() + .seconds(5)) { [weak self] in
            guard let self, !isStopped else { return }
            for peer in peers.values { peer.sendingConnection?.samplePacketLoss() }
            schedulePacketLossSampling()
        }
    }

    func sendHelloToAllPeers() {
        for peer in peers.values { peer.sendingConnection?.send(hello(to: peer.id)) }
    }

    func handleRepeatedHello(_ peer: Peer, _ hello: Hello) {
        guard hello.from == peer.id, hello.incarnation == peer.incarnation else { return }
        adoptPeerClusterVersion(hello)
        compareClocks(peer, hello)
    }

    /// The `Now.monotonicOrigin` of each connected peer's wall clock, relative to this node's monotonic clock.
    var clockOrigins: [WallTime] { peers.values.filter(\.isConnected).compactMap(\.clockOrigin) }

    private func compareClocks(_ peer: Peer, _ hello: Hello) {
        let now = Clock.systemNow()
        peer.clockOrigin = Now(instant: now.instant, wall: hello.systemTime).monotonicOrigin
        onPeerClock()
        let offset = hello.systemTime - now.wall
        let ahead = offset.milliseconds
        guard abs(ahead) > Limits.clockTolerance.milliseconds,
            clockWarnings.recordOccurrence(about: peer.id.node, "clock", "", remedy: "", .other, now)
        else { return }
        let reason =
            "the peer's wall clock is \((ahead < 0 ? Duration.zero - offset : offset).shortDescription) "
            + "\(ahead < 0 ? "behind" : "ahead of") this node's: synchronize both with NTP"
        logHandler("clock-apart", .warning, [.init("peer", peer.id.node), .init("reason", reason)])
    }

    // MARK: Closed connections

    func handleDisconnect(_ ended: PeerConnection, _ end: PeerDeathDetector.DisconnectReason) {
        let peer = ended.peer
        if peer.outgoingConnection === ended {
            peer.outgoingConnection = nil
            peer.resumeWaiters()
        } else if peer.incomingConnection === ended {
            peer.incomingConnection = nil
        } else {
            return  // already replaced or detached
        }
        guard !peer.isConnected, !isStopped else { return }
        logHandler("peer-lost", .warning, [.init("peer", peer.id.node), .init("reason", end.displayText)])
        feed(.disconnected(peer.id, end))
    }

    func feed(_ event: ClusterEvent) { if !isStopped { eventHandler(event) } }

    // MARK: Connections in the handshake

    /// Tracks a new connection. At the limit it aborts the oldest, since a real peer's handshake takes milliseconds.
    func addHandshaking(_ connection: Connection) {
        if handshakingConnections.count >= limits.maximumConcurrentHandshakes {
            handshakingConnections.removeFirst().abort()
            warn(
                "peer-refused", about: connection.peer.host, "too many connections that have not identified themselves")
        }
        handshakingConnections.append(connection)
    }

    func removeHandshaking(_ connection: Connection) { handshakingConnections.removeAll { $0 === connection } }

    var handshakingCount: Int { handshakingConnections.count }

    // MARK: Warnings and status

    /// Logs a warning about a peer, at most once a minute. The deduplication key is `once`, or `reason` if `once` is nil.
    func warn(
        _ event: StaticString, about: String, once: String? = nil, _ reason: String, remedy: String = "",
        cause: Hello.RefusalCause = .other
    ) {
        guard warnings.recordOccurrence(about: about, once ?? reason, reason, remedy: remedy, cause, Clock.now()) else {
            return
        }
        logHandler(event, .warning, [.init("peer", about), .init("reason", reason)])
    }

    /// Logs that a peer refused this node.
    func warnRefused(
        by about: String, _ reason: String, remedy: String = "", cause: Hello.RefusalCause = .other
    ) {
        warn(
            "refused-by-peer", about: about, reason.isEmpty ? "no reason given" : reason, remedy: remedy,
            cause: cause)
    }

    /// Recent refusals by either side, newest first.
    package var refusals: [PeerRefusal] { warnings.recentRefusals }

    package var status: [PeerStatus] {
        var shown = peers.values.map { peer in
            PeerStatus(
                id: peer.id, address: peer.address, hasOutgoingConnection: peer.outgoingConnection != nil,
                hasIncomingConnection: peer.incomingConnection != nil,
                incarnation: peer.incarnation == 0 ? nil : peer.incarnation,
                clockOffset: peer.clockOrigin.map { $0 - Clock.systemNow().monotonicOrigin },
                dialFailure: peer.outgoingConnection != nil
                    ? nil : HostPort(text: peer.address).flatMap { dialers[$0]?.lastDialFailure },
                queuedBytes: (peer.outgoingConnection?.queuedBytes ?? 0) + (peer.incomingConnection?.queuedBytes ?? 0),
                packetLossRatio: peer.sendingConnection?.packetLoss.lossRatio ?? 0)
        }
        for link in dialers.values where link.lastPeer == nil && !link.isOwnAddress {
            let address = link.address.description
            guard !shown.contains(where: { $0.address == address }) else { continue }
            shown.append(
                PeerStatus(
                    address: address, hasOutgoingConnection: false, hasIncomingConnection: false,
                    dialFailure: link.lastDialFailure,
                    queuedBytes: 0))
        }
        return shown.sorted { ($0.id?.node ?? "~", $0.address) < ($1.id?.node ?? "~", $1.address) }
    }
}
