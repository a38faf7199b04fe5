internal import Authentication
internal import EventLoop
internal import Journal
internal import Node
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP

/// One connection to an upstream, from its name to its end: does what its `ClientSession` says. Confined to its loop.
///
/// A task of its own makes it ready for mail, and then sees to the time: replies are handled as they arrive, and between them the
/// node's effects (begin, may finish, interrupt, quit). Long content, which must be read from the disk piece by piece, has a second
/// task while it flows.
final class UpstreamConnection {
    /// Deadlines change while the task waits for input: it looks this often.
    private static let look = Duration.seconds(1)

    private let id: ConnectionID
    let route: UpstreamRoute
    let deliveries: Deliveries
    private let helo: String
    /// The recipient domain that it is for, at an upstream that delivers directly.
    private let domain: DirectDomain?
    var directFailure = DirectFailure()
    /// Entries of `sourceAddresses`: the one that the node asked for, and the one that the last attempt used.
    var requestedSource: String?
    private(set) var usedSource: String?

    private(set) var session: ClientSession
    private(set) var connection: Connection?
    private var actions: [ClientSession.Action] = []
    private var performing: [ClientSession.Action] = []
    private var isPerforming = false
    var deadline = Instant.distantFuture
    private var wantsTLS = false
    var failure: UpstreamFailure?
    private var login: ClientExchange?
    private var secret: UpstreamRoute.Secret?
    /// What is known of the connection once it is ready.
    private var opened: Opened?
    private(set) var isReady = false
    private var isOver = false
    private var isDotWithheld = false
    /// The node knows that this connection takes nothing more.
    private var nodeKnows = false
    private(set) var quits = false
    var handed: [Handed] = []
    var dialogue = DialogueRecorder()

    struct Opened {
        var remote: String
        /// For people; empty in the clear.
        var tls: String
        var facts: ConnectionFacts
    }

    /// A transaction that the node handed over, until its result went back.
    struct Handed {
        let transaction: Transaction
        /// Its attempt is committed.
        var isCommitted = false
        /// The upstream takes its content, which waits for that.
        var isContentDue = false
        var isContentSent = false
    }

    init(_ id: ConnectionID, _ route: UpstreamRoute, _ deliveries: Deliveries, helo: String, for domain: DirectDomain?)
    {
        self.id = id
        self.route = route
        self.deliveries = deliveries
        self.helo = helo
        self.domain = domain
        session = ClientSession(ClientSession.Configuration(helo: helo))
    }

    /// Its name.
    var upstream: String { route.upstream.name }

    // MARK: What the node says

    func begin(_ transaction: Transaction) {
        handed.append(Handed(transaction: transaction))
        var request = transaction.request
        request.downgrade(for: session.capabilities)
        request.size? += UInt64(head(of: transaction).count)
        dialogue.begin(request.id)
        handle(.begin(request))
    }

    func attemptCommitted(_ transaction: UInt64) {
        guard let index = index(transaction) else { return }
        handed[index].isCommitted = true
        if handed[index].isContentDue { sendContent(transaction) } else { finishIfPermitted(transaction) }
    }

    func interrupt(_ transaction: UInt64) { handle(.refuseFinalDot(transaction)) }

    func quit() {
        quits = true
        nodeKnows = true
        // While it is not ready yet, the task that makes it so sees the mark.
        if isReady { handle(.quit) } else { connection?.close() }
    }

    func breakOff() {
        quits = true
        connection?.close()
    }

    // MARK: The task

    func run() async {
        await open()
        guard isReady, let connection, let opened, !isOver else {
            connection?.close()
            guard !nodeKnows else { return }
            if domain != nil, let failure = directFailure.found {
                return deliveries.host.feed(.domainFailed(id, failure))
            }
            let failure = failure ?? UpstreamFailure(stage: .connect, text: "no address could be reached")
            return deliveries.host.feed(.connectionFailed(id, failure))
        }
        // What the upstream lacks of it is made up for here.
        var capabilities = session.capabilities
        capabilities.eightBitMIME = true
        deliveries.host.feed(.connected(id, capabilities, remote: opened.remote, tls: opened.tls, opened.facts))
        await converse(on: connection)
        connection.close()
        tellOfEnd()
    }

    private func tellOfEnd() {
        guard !nodeKnows else { return }
        nodeKnows = true
        deliveries.host.feed(.connectionClosed(id))
    }

    /// Opens a connection as for mail, and closes it: `baton doctor` wants to know whether it can.
    func examine() async -> Result<Opened, UpstreamFailure> {
        await open()
        defer { connection?.close() }
        guard isReady, let opened else {
            return .failure(failure ?? UpstreamFailure(stage: .connect, text: "no address could be reached"))
        }
        handle(.quit)
        return .success(opened)
    }

    /// Tries the addresses until one is ready for mail.
    private func open() async {
        if let domain, let exchangers = deliveries.exchangers { return await open(for: domain, exchangers) }
        let targets: [UpstreamAddresses.Target]
        switch await route.addresses.targets() {
        case .success(let found): targets = found
        case .failure(let error):
            failure = UpstreamFailure(stage: .connect, text: error.description)
            return
        }
        do throws(UpstreamFailure) {
            secret = try await route.secret()
            await open(targets)
            guard !isReady, !quits, let rejected = secret, failure?.stage == .login, failure?.reply != nil else {
                return
            }
            // A rejected token may have been revoked, or its file replaced.
            secret = try await route.secret(replacing: rejected)
            if secret?.text != rejected.text { await open(targets) }
        } catch {
            failure = error
        }
    }

    private func open(_ targets: [UpstreamAddresses.Target]) async {
        let mode = route.tls.mode
        for target in route.addresses.ordered(targets, for: requestedSource) where !quits {
            login = nil
            switch await open(target, tls: mode) {
            case .tlsFailed where mode == .opportunistic:
                // Encrypted or not, the mail goes: that is what opportunistic means (RFC 7435).
                _ = await open(target, tls: .off)
            default: break
            }
            if isReady || quits { return }
        }
    }

    enum Opening { case ready, failed, tlsFailed }

    func open(_ target: UpstreamAddresses.Target, tls: Upstream.TLSMode) async -> Opening {
        let upstream = route.upstream
        let opened: Connection
        let began = Clock.instant()
        let source = route.addresses.source(for: target.address, preferring: requestedSource)
        usedSource = source?.entry
        do throws(ConnectionError) {
            opened = try await Connection.connect(
                to: target.address, from: source?.address, on: deliveries.host.loop,
                deadline: Clock.instant() + upstream.timeouts.connect)
            opened.heedsCancellation = false
            opened.pool = deliveries.pool
            connection = opened
            if upstream.implicitTLS { try await encrypt(opened, target) }
        } catch {
            connection?.close()
            failure = UpstreamFailure(stage: .connect, text: "\(target.remote): \(error)")
            directFailure.connecting = error
            return .failed
        }
        if domain != nil, deliveries.exchangers?.isRelay(opened.local, target.address) == true {
            opened.close()
            failure = UpstreamFailure(
                stage: .connect, reply: MailHost.loop(domain?.name ?? "").reply, text: target.remote)
            return .failed
        }
        let stood = Clock.instant()
        let mode: ClientSession.TLS =
            upstream.implicitTLS || tls == .off ? .off : tls == .opportunistic ? .opportunistic : .required
        session = ClientSession(
            ClientSession.Configuration(
                helo: helo, tls: mode, pipelining: upstream.pipelining, chunking: upstream.chunking,
                mechanisms: route.mechanisms))
        isOver = false
        failure = nil
        dialogue = DialogueRecorder()
        if upstream.implicitTLS { dialogue.note(UpstreamTLS.words(opened.tls)) }
        session.start(&actions)
        perform()
        while !isReady, !isOver {
            if wantsTLS {
                wantsTLS = false
                do throws(ConnectionError) {
                    try await encrypt(opened, target)
                    dialogue.note(UpstreamTLS.words(opened.tls))
                    handle(.tlsStarted)
                } catch {
                    opened.close()
                    failure = UpstreamFailure(stage: .startTLS, text: "\(target.remote): \(error)")
                    return .tlsFailed
                }
            }
            await readOnce(opened)
        }
        guard isReady else {
            opened.close()
            let text = failure?.text ?? ""
            failure?.text = "\(target.remote): \(text)"
            return .failed
        }
        let facts = ConnectionFacts(
            connect: stood - began, greeting: Clock.instant() - stood,
            certificateExpiry: opened.tls?.peerCertificate?.expiry,
            isVerified: opened.tls?.verified ?? false && target.demand?.isProved ?? true, source: usedSource)
        self.opened = Opened(remote: target.remote, tls: UpstreamTLS.words(opened.tls), facts: facts)
        return .ready
    }

    private func encrypt(_ connection: Connection, _ target: UpstreamAddresses.Target) async throws(ConnectionError) {
        guard let client = route.tls.client else { throw .tls("TLS is disabled for this upstream") }
        try await connection.startTLS(
            client: client, serverName: target.demand?.serverName ?? route.tls.serverName ?? target.host,
            verify: target.demand?.verification ?? route.tls.verification,
            deadline: Clock.instant() + route.upstream.timeouts.command)
    }

    /// What comes is answered at once; the task only sees to the time.
    private func converse(on connection: Connection) async {
        connection.whenReadable = { [unowned self] in receive(connection) }
        defer { connection.whenReadable = nil }
        receive(connection)
        // With direct delivery, one silent host says nothing about the upstream.
        var watchesSilence = domain == nil
        if watchesSilence { connection.probeWhileIdle() }
        while !isOver {
            let expiry = secret?.expiry ?? .distantFuture
            await connection.untilClosed(orAt: min(deadline, expiry, Clock.instant() + UpstreamConnection.look))
            if !connection.isOpen { receive(connection) }
            if !isOver, Clock.instant() >= deadline { endWait() }
            if !isOver, Clock.instant() >= expiry {
                // An upstream may reject the commands of a session whose access token has expired.
                secret = nil
                deliveries.host.feed(.connectionExpired(id))
            }
            if watchesSilence, !handed.isEmpty, connection.isSilent(for: route.upstream.timeouts.connect) {
                watchesSilence = false
                deliveries.host.feed(.connectionSilent(id))
            }
        }
    }

    /// The upstream has let us wait for too long, or waits itself: for content that waits for our disk, which then goes before its dot.
    private func endWait() {
        guard let due = handed.first(where: \.isContentDue) else { return handle(.timedOut) }
        sendContent(due.transaction.request.id, waitsForDisk: false)
    }

    private func receive(_ connection: Connection) {
        while !isOver {
            switch connection.receivePresent() {
            case .moved: take(connection)
            case .wouldBlock: return
            case _ where isDotWithheld: handle(.connectionEnded("the lease ended before the final dot was sent"))
            case .end: handle(.connectionEnded("closed by the upstream"))
            case .failed(let error): handle(.connectionEnded(error.description))
            }
        }
        // At once: before the task goes on, the node might hand it another message.
        tellOfEnd()
    }

    /// Waits for input, or for the deadline to pass, and lets the session know.
    private func readOnce(_ connection: Connection) async {
        do throws(ConnectionError) {
            let wait = min(deadline, Clock.instant() + UpstreamConnection.look)
            guard try await connection.readMore(deadline: wait) else {
                return handle(.connectionEnded("closed by the upstream"))
            }
        } catch .timedOut {
            if Clock.instant() >= deadline { handle(.timedOut) }
            return
        } catch {
            return handle(.connectionEnded(error.description))
        }
        take(connection)
    }

    /// Gives the session what has arrived.
    private func take(_ connection: Connection) {
        connection.input.withUnreadBytes { bytes in
            dialogue.add(.upstream, bytes)
            session.receive(bytes, &actions)
        }
        connection.input.consumeAll()
        perform()
    }

    // MARK: Actions

    func handle(_ event: ClientSession.Event) {
        session.handle(event, &actions)
        perform()
    }

    /// Carries out actions in order; those that are caused meanwhile come behind.
    private func perform() {
        guard !isPerforming else { return }
        isPerforming = true
        while !actions.isEmpty {
            swap(&actions, &performing)
            for index in performing.indices {
                // Taken out, and something small left in its place: what is read where it stands is copied.
                var action = ClientSession.Action.close
                swap(&action, &performing[index])
                perform(action)
            }
            performing.removeAll(keepingCapacity: true)
        }
        isPerforming = false
    }

    private func perform(_ action: consuming ClientSession.Action) {
        switch action {
        case .write(let bytes):
            dialogue.add(bytes, isLogin: session.stage == .login)
            connection?.write(bytes)
        case .sendContent(let transaction): sendContent(transaction)
        case .writeDot(let transaction):
            dialogue.add(session.endOfContent, isLogin: false)
            dialogue.dotWritten()
            // The dot leaves at the end of the turn, or later behind slow content. The lease must still be valid then.
            connection?.sendCondition = { [unowned self] instant in
                isDotWithheld = !deliveries.host.permitsFinalDot(transaction, at: instant)
                return !isDotWithheld
            }
            connection?.write(session.endOfContent)
            deliveries.host.feed(.dotSent(id))
        case .startTLS: wantsTLS = true
        case .authenticate(let mechanism, let challenge): answer(challenge, by: mechanism)
        case .ready: isReady = true
        case .wait(let kind):
            deadline = route.upstream.timeouts.limit(kind).map { Clock.instant() + $0 } ?? .distantFuture
        case .finished(let result):
            if let index = index(result.id) { keepDialogue(of: handed.remove(at: index).transaction, result) }
            if !result.connectionUsable { nodeKnows = true }
            deliveries.host.feed(.transactionEnded(id, result))
        case .failed(let failure): self.failure = failure
        case .close:
            isOver = true
            // The task sees that it is closed, and ends.
            connection?.close()
        }
    }

    private func keepDialogue(of transaction: Transaction, _ result: TransactionResult) {
        guard let words = dialogue.end(result.id) else { return }
        deliveries.dialogues.keep(
            words, of: transaction.message, attempt: transaction.attempt, at: upstream, opened?.remote ?? "",
            isSmooth: result.recipients.allSatisfy { if case .delivered = $0.outcome { true } else { false } })
    }

    /// Off the loop: with SCRAM the upstream decides how long it takes.
    private func answer(_ challenge: String?, by mechanism: String) {
        let exchange = login ?? route.exchange(mechanism, secret)
        login = exchange
        deliveries.host.loop.spawnLocal {
            let (answer, isComplete) = await self.deliveries.host.loginWorker.run {
                guard let exchange, challenge != nil || exchange.hasInitialResponse else {
                    return (nil as String?, false)
                }
                return (exchange.answer(challenge), exchange.isComplete)
            }
            self.handle(.authenticate(answer, isComplete: isComplete))
        }
    }

    func index(_ transaction: UInt64) -> Int? {
        handed.firstIndex { $0.transaction.request.id == transaction }
    }
}
