package import EventLoop
internal import Node
internal import Primitives
internal import SMTP

/// The SMTP server in front: listeners, the limits on connections, and the sessions. Confined to its loop.
// Sendable: as for `NodeHost`, everything but `init` is called on the loop.
package final class SMTPServer: @unchecked Sendable {
    /// How often a reply with a code was given that refused something, for `/metrics`.
    package struct RefusalKey: Hashable, Sendable {
        package var code: Int
        package var reason: String
    }

    let host: NodeHost
    private(set) var settings: Configuration.SMTP
    private(set) var tls: ClientTLS?
    var handshakes = Handshakes()
    /// The field with the client's key for a message, in lower case; empty for none.
    private(set) var keyField: [UInt8] = []
    /// The names of the fields that nobody else needs to see, in lower case.
    private(set) var removedFields: [[UInt8]] = []
    /// Whose values sessions keep: those that routes look at, which change with a restart only, and the client's key.
    private(set) var headerFields: [[UInt8]] = []
    private var routeFields: [[UInt8]]
    /// What is changed in mail when it is taken.
    var rewrites: [Configuration.Rewrite] = []
    /// Connections for which there are descriptors. One more could be the one that a journal wants.
    private var room: Int
    private(set) var isDraining = false
    /// Its addresses are its own, and connections are refused until the node can take mail for the first time: balancers and
    /// clients then go to another one.
    private(set) var isToOpen = false
    private(set) var refusals: [RefusalKey: UInt64] = [:]
    private var places: [Place] = []
    /// Listeners to which some connect for others, by their address as configured.
    private var proxied: [SocketAddress: Configuration.Listener]
    private var sessions: [ObjectIdentifier: SMTPSession] = [:]
    /// From balancers, before their header is read.
    private var arriving: [ObjectIdentifier: Connection] = [:]
    private var emptyWaiter: UnsafeContinuation<Void, Never>?
    private var reliefTimer: TimerToken?
    /// Refused, and still to hear why.
    private var turnedAway = 0
    var memory = SessionMemory()
    let spool: ContentSpool
    var foreignAuthors = ForeignAuthors()

    /// Beyond it those that are refused may miss the reason: a flood of them is to cost nothing.
    private static let maximumTurnedAway = 1000
    /// A balancer sends its header with the first packet.
    private static let proxyHeaderTimeout = Duration.seconds(5)

    /// One address on which it listens. Connections that come later find what a reload has changed.
    final class Place {
        let configured: SocketAddress
        var settings: Configuration.Listener
        fileprivate(set) var listener: Listener

        fileprivate init(_ configured: SocketAddress, _ settings: Configuration.Listener, _ listener: Listener) {
            self.configured = configured
            self.settings = settings
            self.listener = listener
        }
    }

    init(
        host: NodeHost, settings: Configuration.SMTP, headerFields: [String], tls: ClientTLS?, room: Int,
        spool: ContentSpool
    ) {
        self.spool = spool
        self.host = host
        self.room = room
        routeFields = headerFields.map { Array($0.utf8) }
        self.settings = settings
        self.tls = tls
        proxied = settings.proxied
        nameFields()
    }

    private func nameFields() {
        keyField = Array(settings.idempotencyHeader.lowercased().utf8)
        headerFields = keyField.isEmpty ? routeFields : routeFields + [keyField]
        removedFields = keyField.isEmpty ? [] : [keyField]
        if !settings.keepBcc { removedFields += Recognition.blindCopies }
    }

    /// Takes the addresses that a new configuration adds, for `reload`. Throws, and has taken none, when one can't be had.
    func newPlaces(_ settings: Configuration.SMTP) throws(ListenError) -> [Place] {
        let wanted = SMTPServer.addresses(settings)
        var new: [Place] = []
        do throws(ListenError) {
            for (address, listener) in wanted where !places.contains(where: { $0.configured == address }) {
                let predecessors = places.filter { place in
                    place.listener.boundAddress.overlaps(address) && !wanted.contains { $0.address == place.configured }
                }
                let socket = try Listener(
                    address: address, on: host.loop, listens: false, after: predecessors.map(\.listener))
                new.append(Place(address, listener, socket))
            }
        } catch {
            close(new)
            throw error
        }
        return new
    }

    /// Gives back what `newPlaces` took.
    private func close(_ new: [Place]) {
        for place in new { place.listener.close() }
        for place in places { place.listener.sharePort(false) }
    }

    private static func addresses(
        _ settings: Configuration.SMTP
    ) -> [(address: SocketAddress, settings: Configuration.Listener)] {
        settings.listeners.compactMap { listener in
            SocketAddress(listener.address.description).map { ($0, listener) }
        }
    }

    /// What may change while it runs; sessions that are open keep what they began with.
    func reload(_ settings: Configuration.SMTP, headerFields: [String], tls: ClientTLS?, room: Int, new: [Place]) {
        self.room = room
        let wanted = SMTPServer.addresses(settings)
        for place in places {
            if let same = wanted.first(where: { $0.address == place.configured }) {
                place.settings = same.settings
            } else {
                place.listener.close()
            }
        }
        places = places.filter { place in wanted.contains { $0.address == place.configured } } + new
        if isDraining { close(new) } else if !new.isEmpty { isToOpen = true }
        routeFields = headerFields.map { Array($0.utf8) }
        self.settings = settings
        self.tls = tls
        proxied = settings.proxied
        nameFields()
    }

    /// Where it listens; real ports where 0 was configured.
    package var boundAddresses: [SocketAddress] { places.map(\.listener.boundAddress) }
    package var isAccepting: Bool { !isDraining && !isToOpen && !places.isEmpty }
    package var connectionCount: Int { sessions.count + arriving.count }
    var maximumConnections: Int { min(settings.maximumConnections, room) }

    /// Takes an address, on which `open` listens.
    func bind(to address: SocketAddress, _ settings: Configuration.Listener) throws(ListenError) {
        let listener = try Listener(address: address, on: host.loop, listens: false)
        places.append(Place(address, settings, listener))
        // A node that starts drained knows the place, and listens there once it is resumed.
        if isDraining { listener.close() } else { isToOpen = true }
    }

    /// Listens on all addresses where it does not yet, and serves what comes.
    func open() throws(ListenError) {
        isToOpen = false
        for place in places where !place.listener.isListening {
            try place.listener.listen()
            host.loop.spawnLocal {
                await place.listener.serve { connection in await self.serve(connection, at: place) }
            }
        }
    }

    private func serve(_ connection: Connection, at place: Place) async {
        guard let identity = await identity(of: connection, at: place) else { return wakeIfEmpty() }
        if let refusal = banReply(for: identity, at: place) ?? connectionLimitReply(for: identity) {
            wakeIfEmpty()
            return await turnAway(connection, identity.address, at: place, stage: "connect", refusal)
        }
        let session = SMTPSession(connection, from: identity, self, place.settings)
        sessions[ObjectIdentifier(session)] = session
        relieve()
        await session.run()
        sessions[ObjectIdentifier(session)] = nil
        leave(session.identity)
        wakeIfEmpty()
    }

    private func identity(_ address: SocketAddress, at place: Place) -> ClientIdentity {
        if proxied[place.configured]?.xclient.contains(address.address) == true {
            return ClientIdentity(address, .proxy)
        }
        return ClientIdentity(address, mayRelay(address.address) ? .trusted : .untrusted)
    }

    /// Who is at the other end: the peer, or the client whom a balancer names; nil when that one is gone or was turned away.
    private func identity(of connection: Connection, at place: Place) async -> ClientIdentity? {
        let peer = connection.peer
        guard let address = peer.address,
            proxied[place.configured]?.proxyProtocol.contains(address) == true,
            // One connection too many is refused as the balancer's own, without waiting for its header.
            connectionCount < maximumConnections
        else { return identity(peer, at: place) }
        arriving[ObjectIdentifier(connection)] = connection
        defer { arriving[ObjectIdentifier(connection)] = nil }
        switch await connection.takeProxyHeader(deadline: Clock.instant() + SMTPServer.proxyHeaderTimeout) {
        case .client(let client):
            host.log.log("connected", .debug, [.init("client", client.description), .init("via", peer.description)])
            return identity(client, at: place)
        case .balancerItself: return ClientIdentity(peer, .balancer)
        case .refused(let reply):
            await turnAway(connection, peer, at: place, stage: "proxy", reply)
            return nil
        case .gone: return nil
        }
    }

    private func turnAway(
        _ connection: Connection, _ client: SocketAddress, at place: Place, stage: StaticString, _ reply: Reply
    ) async {
        note(Rejection(client: client.host, stage: stage, reply), reply)
        // A client that waits for a handshake reads no words.
        if place.settings.tls == .implicit { return connection.close() }
        var bytes: [UInt8] = []
        reply.append(to: &bytes)
        connection.write(bytes)
        guard turnedAway < SMTPServer.maximumTurnedAway else { return connection.close() }
        turnedAway += 1
        defer { turnedAway -= 1 }
        // Reads a little of what a client that speaks first has sent, lest the close reset our reply away.
        await connection.finish(deadline: Clock.instant() + .seconds(1))
    }

    /// While places run out, once a second those are sent away who only sit in them.
    private func relieve() {
        guard isCrowded, reliefTimer == nil else { return }
        reliefTimer = host.loop.timer(at: Clock.instant() + .seconds(1)) { [weak self] in
            guard let self else { return }
            reliefTimer = nil
            let now = Clock.instant()
            for session in sessions.values { session.endIfTooSlowForCrowd(at: now) }
            relieve()
        }
    }

    /// Where nothing goes without a login, one who may not log in costs no handshake.
    private func banReply(for identity: ClientIdentity, at place: Place) -> Reply? {
        guard place.settings.authentication == .required, let address = identity.address.address else { return nil }
        return host.logins?.banReply(for: address)
    }

    func mayRelay(_ address: IPAddress?) -> Bool {
        guard let address else { return false }
        return settings.relayFrom.contains { $0.contains(address) }
    }

    func note(_ rejection: Rejection, _ reply: Reply) {
        // The reason is of a bounded kind: the enhanced code, never the text.
        let reason = reply.enhanced?.description ?? "none"
        refusals[RefusalKey(code: reply.code, reason: reason), default: 0] += 1
        host.logRejection(rejection)
    }

    // MARK: The end

    /// Takes no new connection, says 421 to sessions that are idle, and to each other one after its transaction.
    func drain() {
        isDraining = true
        isToOpen = false
        for place in places { place.listener.close() }
        for session in sessions.values { session.endIfIdle(.shuttingDown) }
    }

    /// Undoes `drain`: takes the same addresses again. Throws, and stays drained, when another process has one.
    func resume() throws(ListenError) {
        guard isDraining else { return }
        var bound: [Listener] = []
        do throws(ListenError) {
            for place in places {
                bound.append(try Listener(address: place.listener.boundAddress, on: host.loop, listens: false))
            }
        } catch {
            for listener in bound { listener.close() }
            throw error
        }
        isDraining = false
        for (place, listener) in zip(places, bound) { place.listener = listener }
        isToOpen = !places.isEmpty
    }

    /// Waits until the last session has ended, for at most so long.
    func untilEmpty(within limit: Duration) async {
        guard connectionCount > 0 else { return }
        let timer = host.loop.timer(at: Clock.instant() + limit) { [weak self] in self?.wakeEmptyWaiter() }
        await withUnsafeContinuation { emptyWaiter = $0 }
        host.loop.cancel(timer)
    }

    private func wakeIfEmpty() {
        if connectionCount == 0 { wakeEmptyWaiter() }
    }

    private func wakeEmptyWaiter() {
        let continuation = emptyWaiter
        emptyWaiter = nil
        continuation?.resume()
    }

    /// Breaks off what is left.
    func closeAll() {
        for session in sessions.values { session.breakOff() }
        for connection in arriving.values { connection.close() }
    }
}

extension Configuration.SMTP {
    fileprivate var proxied: [SocketAddress: Configuration.Listener] {
        var result: [SocketAddress: Configuration.Listener] = [:]
        for listener in listeners where !listener.proxyProtocol.isEmpty || !listener.xclient.isEmpty {
            if let address = SocketAddress(listener.address.description) { result[address] = listener }
        }
        return result
    }
}

extension [AddressRange] {
    func contains(_ address: IPAddress?) -> Bool {
        guard let address else { return false }
        return contains { $0.contains(address) }
    }
}

extension Reply {
    static let shuttingDown = Reply(421, 4, 3, 2, "Shutting down, try again later or another server")
}
