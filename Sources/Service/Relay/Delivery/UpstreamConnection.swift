internal import Crashes
internal import Authentication
internal import EventLoop
internal import FeedbackRecording
internal import Node
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP

/// One connection to an upstream. It carries out the actions of its `ClientSession`. Confined to the loop.
///
/// Its task connects and logs in, and then only watches deadlines: replies and the node's effects are handled as they
/// arrive. A second task streams content that must be read from disk.
final class UpstreamConnection {
    /// How often the task checks `deadline`, which can change while the task waits.
    private static let pollInterval = Duration.seconds(1)
    /// Above this many recipients, each reply is reported as progress, so that a long envelope is not mistaken for a stall.
    private static let progressRecipientThreshold = 5

    let id: ConnectionID
    let route: UpstreamRoute
    let deliveries: Deliveries
    private let hostname: String
    /// Set if the upstream delivers directly to MX hosts.
    let directTarget: DirectTarget?
    /// Cancelling it ends a TCP handshake.
    var task: Task<Void, Never>?
    private var timeouts: ClientTimeouts
    /// Nil unless this connection is only a check.
    private(set) var sendersToCheck: [Address]?
    /// Set for a canary. It gets the events instead of the node, which so learns nothing from this connection.
    var observer: ((NodeEvent) -> Void)?
    var mxFailures = MXFailureCollector()
    /// The `sourceAddresses` entry that the node requested. `usedSourceAddress` is the entry that the last attempt actually used.
    var requestedSourceAddress: String?
    private(set) var usedSourceAddress: String?
    /// For the address that is being tried. See `ConnectionFacts`.
    var hasOtherAddress = false

    private(set) var session: ClientSession
    private(set) var connection: Connection?
    private var actions: [ClientSession.Action] = []
    private var currentActions: [ClientSession.Action] = []
    private var isPerformingActions = false
    var deadline = Instant.distantFuture
    private var isStartTLSPending = false
    var failure: ConnectionSetupFailure?
    private var saslExchange: SASLClientExchange?
    var secret: LoginSecrets.Secret?
    /// Describes the last connection that was established.
    private var connectionDetails: ConnectionDetails?
    /// Edits headers for this upstream. Each message gets its own copy of the editor.
    private(set) var headerEditor: HeaderEditor?
    private(set) var isReady = false
    private var hasEnded = false
    private var isDotWithheld = false
    /// The node already knows that this connection accepts no more transactions.
    private var isEndReported = false
    private(set) var isQuitting = false
    var assignedTransactions: [AssignedTransaction] = []
    var dialogueRecorder = DialogueRecorder()

    struct ConnectionDetails {
        var remote: String
        /// A description of the TLS session; empty for plaintext.
        var tlsDescription: String
        var facts: ConnectionFacts
    }

    /// A transaction that the node has assigned to this connection, and that has no result yet.
    struct AssignedTransaction {
        let transaction: Transaction
        /// The journal's `attempt` frame is committed.
        var isAttemptCommitted = false
        /// The upstream is ready for the content, which is held back until the attempt is committed.
        var isContentAwaitingCommit = false
        var isContentSent = false
    }

    init(
        _ id: ConnectionID, _ route: UpstreamRoute, _ deliveries: Deliveries, hostname: String, to direct: DirectTarget?
    ) {
        self.id = id
        self.route = route
        self.deliveries = deliveries
        self.hostname = hostname
        self.directTarget = direct
        timeouts = route.upstream.timeouts
        session = ClientSession(ClientSession.Configuration(helo: hostname))
    }

    var upstreamName: String { route.upstream.name }

    func report(_ event: NodeEvent) {
        if let observer { observer(event) } else { deliveries.host.feed(event) }
    }

    // MARK: Effects from the node

    func begin(_ transaction: Transaction) {
        let mark = Activity.begin("delivery", of: transaction.message)
        defer { mark.end() }
        injectTrap(at: "delivery", ifNamedIn: transaction.request.recipients.map(\.bytes))
        assignedTransactions.append(AssignedTransaction(transaction: transaction))
        var request = transaction.request
        request.downgrade(for: session.capabilities)
        request.size? += UInt64(feedbackHeader(of: transaction).count + (headerEditor?.maximumAddedBytes ?? 0))
        dialogueRecorder.begin(request.id)
        handle(.begin(request))
    }

    func markAttemptCommitted(_ transaction: UInt64) {
        guard let index = transactionIndex(transaction) else { return }
        assignedTransactions[index].isAttemptCommitted = true
        if assignedTransactions[index].isContentAwaitingCommit {
            sendContent(transaction)
        } else {
            sendFinalDotIfPermitted(transaction)
        }
    }

    func interrupt(_ transaction: UInt64) { handle(.refuseFinalDot(transaction)) }

    func quit() {
        isQuitting = true
        isEndReported = true
        if isReady { return handle(.quit) }
        task?.cancel()
        connection?.close()
    }

    func abort() {
        isQuitting = true
        connection?.close()
    }

    // MARK: The task

    func run() async {
        await open()
        guard isReady, let connection, let connectionDetails, !hasEnded else {
            connection?.close()
            guard !isEndReported else { return }
            if directTarget != nil, let failure = mxFailures.reportableFailure {
                return report(.domainFailed(id, failure))
            }
            let failure = failure ?? ConnectionSetupFailure(stage: .connect, text: "no address could be reached")
            return report(.connectionFailed(id, failure))
        }
        headerEditor = route.headerEditor(greeting: session.greeting)
        // Always report 8BITMIME: content is converted to 7 bits here if the upstream lacks it.
        var capabilities = session.capabilities
        capabilities.eightBitMIME = true
        report(
            .connected(
                id, capabilities, remote: connectionDetails.remote, tls: connectionDetails.tlsDescription,
                connectionDetails.facts)
        )
        await runSession(on: connection)
        connection.close()
        reportEnd()
    }

    private func reportEnd() {
        guard !isEndReported else { return }
        isEndReported = true
        report(.connectionClosed(id))
    }

    /// Opens a connection, logs in, names each sender and quits.
    func check(_ senders: [Address], timeLimit: Duration) async -> Result<CheckedSession, ConnectionSetupFailure> {
        sendersToCheck = senders
        for limit in [\ClientTimeouts.connect, \.greeting, \.command] {
            timeouts[keyPath: limit] = min(timeouts[keyPath: limit], timeLimit)
        }
        await open()
        defer { connection?.close() }
        // Some servers hang up after they have rejected a sender.
        guard isReady || session.senderReplies.last?.isPermanent == true, let connectionDetails else {
            return .failure(failure ?? ConnectionSetupFailure(stage: .connect, text: "no address could be reached"))
        }
        handle(.quit)
        return .success(
            CheckedSession(
                remote: connectionDetails.remote, tls: connectionDetails.tlsDescription, facts: connectionDetails.facts,
                mailFromReplies: session.senderReplies))
    }

    enum OpenResult { case ready, failed, tlsFailed }

    func open(_ target: UpstreamAddresses.Target, tls: Upstream.TLSMode) async -> OpenResult {
        saslExchange = nil
        let upstream = route.upstream
        let opened: Connection
        let began = Clock.instant()
        let source = route.addresses.source(
            for: target.address, preferring: directTarget?.sourceAddresses ?? requestedSourceAddress.map { [$0] } ?? [])
        usedSourceAddress = source?.configuredText
        do throws(ConnectionError) {
            opened = try await Connection.connect(
                to: target.address, from: source?.address, on: deliveries.host.loop,
                deadline: Clock.instant() + timeouts.connect)
            opened.honoursCancellation = false
            opened.workerPool = deliveries.pool
            connection = opened
            if isQuitting { throw .cancelled }
            if upstream.implicitTLS { try await performTLSHandshake(opened, target) }
        } catch {
            connection?.close()
            failure = ConnectionSetupFailure(stage: .connect, text: "\(target.displayName): \(error)")
            mxFailures.connectionError = error
            return .failed
        }
        if directTarget != nil, deliveries.mxResolver?.isOwnListener(opened.localAddress, target.address) == true {
            opened.close()
            failure = ConnectionSetupFailure(
                stage: .connect, reply: MailHost.mailLoopFailure(directTarget?.domain ?? "").reply,
                text: target.displayName)
            return .failed
        }
        let stood = Clock.instant()
        let mode: ClientSession.TLS =
            upstream.implicitTLS || tls == .off ? .off : tls == .opportunistic ? .opportunistic : .required
        session = ClientSession(
            ClientSession.Configuration(
                helo: upstream.helo(from: usedSourceAddress) ?? hostname, tls: mode, pipelining: upstream.pipelining,
                chunking: upstream.chunking,
                mechanisms: route.saslMechanisms, sendersToCheck: sendersToCheck ?? []))
        hasEnded = false
        failure = nil
        dialogueRecorder = DialogueRecorder()
        if upstream.implicitTLS { dialogueRecorder.annotate(UpstreamTLS.displayText(opened.tls)) }
        session.start(&actions)
        perform()
        while !isReady, !hasEnded {
            if isStartTLSPending {
                isStartTLSPending = false
                do throws(ConnectionError) {
                    try await performTLSHandshake(opened, target)
                    dialogueRecorder.annotate(UpstreamTLS.displayText(opened.tls))
                    handle(.tlsStarted)
                } catch {
                    opened.close()
                    failure = ConnectionSetupFailure(stage: .startTLS, text: "\(target.displayName): \(error)")
                    return .tlsFailed
                }
            }
            await readOnce(opened)
        }
        var facts = ConnectionFacts(
            connectDuration: stood - began, sessionSetupDuration: Clock.instant() - stood,
            certificateExpiry: opened.tls?.peerCertificate?.expiry,
            certificateWarningPeriod: opened.tls?.peerCertificate?.expiryWarningPeriod ?? .zero,
            hasVerifiedCertificate: opened.tls?.verified ?? false && target.tls?.isMXAuthenticated ?? true,
            sourceAddress: usedSourceAddress)
        facts.tlsVerification = target.tls?.hostVerification ?? .unverified
        facts.hasOtherAddress = hasOtherAddress
        self.connectionDetails = ConnectionDetails(
            remote: target.displayName, tlsDescription: UpstreamTLS.displayText(opened.tls), facts: facts)
        guard isReady else {
            opened.close()
            let text = failure?.text ?? ""
            failure?.text = "\(target.displayName): \(text)"
            return .failed
        }
        return .ready
    }

    private func performTLSHandshake(_ connection: Connection, _ target: UpstreamAddresses.Target)
        async throws(ConnectionError)
    {
        guard let client = route.tls.clientContext else { throw .tls("TLS is disabled for this upstream") }
        try await connection.startTLS(
            client: client, serverName: target.tls?.serverName ?? route.tls.serverName ?? target.host,
            verify: target.tls?.verification ?? route.tls.verification,
            deadline: Clock.instant() + timeouts.command)
    }

    /// Watches deadlines until the session ends. Replies are handled in the `whenReadable` callback.
    private func runSession(on connection: Connection) async {
        connection.whenReadable = { [unowned self] in receive(connection) }
        defer { connection.whenReadable = nil }
        receive(connection)
        // Report an unresponsive peer only for a fixed upstream: with direct delivery, it is just one domain's MX host.
        var watchesSilence = directTarget == nil
        if watchesSilence { connection.enableKeepalive() }
        while !hasEnded {
            let expiry = secret?.expiry ?? .distantFuture
            await connection.waitUntilClosed(
                orAt: min(deadline, expiry, Clock.instant() + UpstreamConnection.pollInterval))
            if !connection.isOpen { receive(connection) }
            if !hasEnded, Clock.instant() >= deadline { handleDeadline() }
            if !hasEnded, Clock.instant() >= expiry {
                // An upstream may reject the commands of a session whose access token has expired.
                secret = nil
                report(.connectionTokenExpiring(id))
            }
            if watchesSilence, !assignedTransactions.isEmpty, connection.isPeerUnresponsive(for: timeouts.connect) {
                watchesSilence = false
                report(.connectionSilent(id))
            }
        }
    }

    /// Handles an expired deadline: sends the content if it was held back for a commit, and otherwise times out.
    private func handleDeadline() {
        guard let due = assignedTransactions.first(where: \.isContentAwaitingCommit) else { return handle(.timedOut) }
        sendContent(due.transaction.request.id, waitsForDisk: false)
    }

    private func receive(_ connection: Connection) {
        while !hasEnded {
            switch connection.receiveAvailable() {
            case .transferred: processInput(connection)
            case .wouldBlock: return
            case _ where isDotWithheld: handle(.connectionEnded("the lease ended before the final dot was sent"))
            case .endOfStream: handle(.connectionEnded("closed by the upstream"))
            case .failed(let error): handle(.connectionEnded(error.description))
            }
        }
        // Report the end now, or the node might assign another message before the task resumes.
        reportEnd()
    }

    /// Waits for input or the deadline, and passes the result to the session.
    private func readOnce(_ connection: Connection) async {
        do throws(ConnectionError) {
            let wait = min(deadline, Clock.instant() + UpstreamConnection.pollInterval)
            guard try await connection.readMore(deadline: wait) else {
                return handle(.connectionEnded("closed by the upstream"))
            }
        } catch .timedOut {
            if Clock.instant() >= deadline { handle(.timedOut) }
            return
        } catch {
            return handle(.connectionEnded(error.description))
        }
        processInput(connection)
    }

    /// Passes the received bytes to the session, and carries out the resulting actions.
    private func processInput(_ connection: Connection) {
        let mark = assignedTransactions.first.map { Activity.begin("delivery", of: $0.transaction.message) }
        defer { mark?.end() }
        connection.input.withUnreadBytes { bytes in
            dialogueRecorder.add(.upstream, bytes)
            session.receive(bytes, &actions)
        }
        connection.input.consumeAll()
        perform()
        if let current = assignedTransactions.first, !current.isContentSent,
            current.transaction.request.recipients.count > UpstreamConnection.progressRecipientThreshold
        {
            report(.transactionProgressed(id))
        }
    }

    // MARK: Actions

    func handle(_ event: ClientSession.Event) {
        session.handle(event, &actions)
        perform()
    }

    /// Carries out the session's actions in order. Any new actions that result are appended to the queue.
    private func perform() {
        guard !isPerformingActions else { return }
        isPerformingActions = true
        while !actions.isEmpty {
            swap(&actions, &currentActions)
            for index in currentActions.indices {
                // Swap the action out for a small placeholder, because reading it in place would copy it.
                var action = ClientSession.Action.close
                swap(&action, &currentActions[index])
                perform(action)
            }
            currentActions.removeAll(keepingCapacity: true)
        }
        isPerformingActions = false
    }

    private func perform(_ action: consuming ClientSession.Action) {
        switch action {
        case .write(let bytes):
            dialogueRecorder.add(bytes, isLogin: session.stage == .login)
            connection?.write(bytes)
        case .sendContent(let transaction): sendContent(transaction)
        case .writeDot(let transaction):
            dialogueRecorder.add(session.endOfContent, isLogin: false)
            dialogueRecorder.markFinalDot()
            // Check the journal's lease just before the socket write, which may be delayed by the loop turn or by queued content.
            connection?.sendCondition = { [unowned self] instant in
                isDotWithheld = observer == nil && !deliveries.host.permitsFinalDot(transaction, at: instant)
                return !isDotWithheld
            }
            connection?.write(session.endOfContent)
            report(.dotSent(id))
        case .startTLS: isStartTLSPending = true
        case .authenticate(let mechanism, let challenge): answerChallenge(challenge, by: mechanism)
        case .ready: isReady = true
        case .wait(let kind):
            deadline = timeouts.limit(kind).map { Clock.instant() + $0 } ?? .distantFuture
        case .finished(let result):
            if let index = transactionIndex(result.id) {
                let transaction = assignedTransactions.remove(at: index).transaction
                saveDialogue(of: transaction, result)
                deliveries.host.feedbackRecorder?.endTransaction(transaction, result)
            }
            if !result.connectionUsable { isEndReported = true }
            report(.transactionEnded(id, result))
        case .failed(let failure): self.failure = failure
        case .close:
            hasEnded = true
            // Closing the connection wakes the task, which then ends.
            connection?.close()
        }
    }

    private func saveDialogue(of transaction: Transaction, _ result: TransactionResult) {
        guard let words = dialogueRecorder.end(result.id) else { return }
        deliveries.dialogues.keep(
            words, of: transaction.message, attempt: transaction.attempt, at: upstreamName,
            connectionDetails?.remote ?? "",
            isSmooth: result.recipients.allSatisfy { if case .delivered = $0.outcome { true } else { false } })
    }

    /// Computes the SASL response off the loop, because with SCRAM the upstream chooses the iteration count.
    private func answerChallenge(_ challenge: String?, by mechanism: String) {
        let exchange = saslExchange ?? route.makeSASLExchange(mechanism, secret)
        saslExchange = exchange
        deliveries.host.loop.spawnLocal {
            let (answer, isComplete) = await self.deliveries.host.loginWorker.run {
                guard let exchange, challenge != nil || exchange.hasInitialResponse else {
                    return (nil as String?, false)
                }
                return (exchange.respond(challenge), exchange.isComplete)
            }
            self.handle(.authenticate(answer, isComplete: isComplete))
        }
    }

    func transactionIndex(_ transaction: UInt64) -> Int? {
        assignedTransactions.firstIndex { $0.transaction.request.id == transaction }
    }
}
