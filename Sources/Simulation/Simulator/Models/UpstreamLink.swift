import Node
import Primitives
import Routing
import SMTP

/// Identifies a connection to an upstream among those of all machines.
struct UpstreamLinkID: Hashable, Comparable {
    var machine: Int
    var connection: ConnectionID

    static func < (a: UpstreamLinkID, b: UpstreamLinkID) -> Bool {
        (a.machine, a.connection.number) < (b.machine, b.connection.number)
    }
}

/// One connection to an upstream, between the real `ClientSession` and a simulated server.
final class UpstreamLink {
    let id: ConnectionID
    unowned let machine: Machine
    let upstreamIndex: Int
    let target: DirectTarget?
    /// With direct delivery, the MX host that has accepted the connection.
    var mxHost: String?
    /// In a `World`, the host or address that the link tries now, and those that come after it.
    var host: String?
    var untriedHosts: [String] = []
    /// The transactions whose `MAIL` has not reached the server, in order, and the last whose `MAIL` has.
    var unannouncedTransactions: [UInt64] = []
    private(set) var announcedTransaction: Transaction?
    let processNumber: Int
    var session: ClientSession
    var server = ServerSessionState()
    var isOpen = true
    var isReady = false
    /// Whether the node has closed the connection, or has been told that it ended.
    var isEndKnownToNode = false
    var transactions: [UInt64: Transaction] = [:]
    var epochsByTransaction: [UInt64: UInt64] = [:]
    var committedTransactions: Set<UInt64> = []
    var transactionsWithContentSent: Set<UInt64> = []
    /// The transactions that the node has aborted.
    var abortedTransactions: Set<UInt64> = []
    /// The latest arrival time in each direction, which keeps the data in order.
    var lastArrivalAtServer = Instant(nanoseconds: 0)
    var lastArrivalAtClient = Instant(nanoseconds: 0)
    /// The number of the current timeout. Timers with an earlier number are ignored.
    var timeoutGeneration = 0

    init(
        id: ConnectionID, machine: Machine, upstreamIndex: Int, target: DirectTarget?, session: consuming ClientSession
    ) {
        self.id = id
        self.machine = machine
        self.upstreamIndex = upstreamIndex
        self.target = target
        self.session = session
        processNumber = machine.processNumber
    }

    /// The same connection of the node, in a session with the next address.
    func successor(with session: consuming ClientSession) -> UpstreamLink {
        let next = UpstreamLink(
            id: id, machine: machine, upstreamIndex: upstreamIndex, target: target, session: session)
        next.untriedHosts = untriedHosts
        return next
    }

    /// Notes which transaction a `MAIL` command begins.
    func announceNextTransaction() {
        unannouncedTransactions.removeAll { transactions[$0] == nil }
        announcedTransaction =
            unannouncedTransactions.isEmpty ? nil : transactions[unannouncedTransactions.removeFirst()]
    }

    func remoteName(_ host: String) -> String { "\(host)[192.0.2.1]:25" }

    var announcedRecipients: [[UInt8]] { announcedTransaction?.request.recipients.map(\.bytes) ?? [] }
    var key: UpstreamLinkID { UpstreamLinkID(machine: machine.index, connection: id) }
    var sourceAddress: String? { target?.sourceAddresses.first }
    var name: String { "\(machine.name) connection \(id.number)" }
    /// Whether the client's end is open, and the process that opened it still runs.
    var isAlive: Bool { isOpen && machine.processNumber == processNumber && machine.node != nil }
}

/// Drives a `ClientSession` as the product's `UpstreamConnection` does.
extension Simulation {
    func connect(_ id: ConnectionID, _ name: String, _ target: DirectTarget?, _ machine: Machine) {
        guard let index = upstreams.firstIndex(where: { $0.name == name }) else { return fail("connect to \(name)?") }
        let settings = upstreams[index].settings
        let link = UpstreamLink(
            id: id, machine: machine, upstreamIndex: index, target: target, session: newSession(to: index))
        links[link.key] = link
        upstreams[index].connections.insert(link.key)
        onConnect?(name, scheduler.now)
        let count = upstreams[index].connections.count { $0.machine == machine.index }
        if count > settings.maximumConnections {
            fail("\(count) connections to \(name), which takes \(settings.maximumConnections)")
        }
        if (target == nil) != (settings.kind == .smtp) {
            fail("a connection to \(name) for \(target?.domain ?? "no domain")")
        }
        if world != nil { return connectInWorld(link) }
        if let (wait, failure) = barrierFailure(link) {
            return scheduleAfter(wait, link) { [unowned self] in failConnect(link, failure) }
        }
        if let target, let failure = rollDomainFailure(target.domain, index) {
            return scheduleAfter(randomUpstreamLatency() + randomUpstreamLatency(), link) { [unowned self] in
                failConnect(link, failure)
            }
        }
        if rollUpstreamFault(.refuseConnect, index) {
            return scheduleAfter(randomUpstreamLatency() + randomUpstreamLatency(), link) { [unowned self] in
                failConnect(link, "connection refused")
            }
        }
        if rollUpstreamFault(.hangConnect, index) {
            return scheduleAfter(settings.timeouts.connect, link) { [unowned self] in
                failConnect(link, "no answer in time")
            }
        }
        let timeouts = settings.timeouts.connect * chooseHost(for: link)
        scheduleAfter(timeouts + randomUpstreamLatency() + randomUpstreamLatency(), link) { [unowned self] in
            if target != nil, link.mxHost == nil { return failConnect(link, "no answer in time") }
            driveSession(link) { session, actions in session.start(&actions) }
            greet(link)
        }
    }

    func newSession(to upstream: Int) -> ClientSession {
        let settings = upstreams[upstream].settings
        return ClientSession(
            ClientSession.Configuration(
                helo: "relay.example.com", tls: .opportunistic, pipelining: settings.pipelining,
                chunking: settings.chunking, mechanisms: settings.login == nil ? [] : ["PLAIN"]))
    }

    private func failConnect(_ link: UpstreamLink, _ text: String) {
        failConnect(link, ConnectionSetupFailure(stage: .connect, text: text))
    }

    func failConnect(_ link: UpstreamLink, _ failure: ConnectionSetupFailure) {
        if link.target != nil { return failConnect(link, DomainFailure(failure, remote: link.mxHost ?? "mx")) }
        guard link.isOpen else { return }
        removeLink(link)
        if failure.stage == .connect { upstreams[link.upstreamIndex].unreachableFrom.insert(link.machine.index) }
        enqueueEvent(link.machine, .connectionFailed(link.id, failure))
    }

    private func failConnect(_ link: UpstreamLink, _ failure: DomainFailure) {
        guard link.isOpen else { return }
        removeLink(link)
        if failure.gotNoResponse { upstreams[link.upstreamIndex].unreachableFrom.insert(link.machine.index) }
        enqueueEvent(link.machine, .domainFailed(link.id, failure))
    }

    /// Injects a failure of direct delivery: the domain does not exist, or its hosts do not answer.
    private func rollDomainFailure(_ domain: String, _ upstream: Int) -> DomainFailure? {
        if rollUpstreamFault(.recipientPermanent, upstream) {
            upstreams[upstream].domainsReportedNonexistent.insert(domain)
            return DomainFailure(Reply(550, 5, 1, 2, "there is no domain \(domain)"))
        }
        let isUnreachable = upstreams[upstream].unreachableDomainDelays[domain] != nil
        guard isUnreachable || domain == "d0.example.net" && rollUpstreamFault(.domainDown, upstream) else {
            return nil
        }
        return DomainFailure(Reply(451, 4, 4, 1, "no answer from its hosts"), gotNoResponse: true)
    }

    func beginTransaction(_ id: ConnectionID, _ transaction: Transaction, _ machine: Machine) {
        guard let link = links[UpstreamLinkID(machine: machine.index, connection: id)], link.isReady else {
            // The connection has ended, but the node has not handled that event yet.
            if machine.inbox.contains(where: { $0.isEnd(of: id) }) { return }
            return fail("a transaction for connection \(id.number), not open")
        }
        checkTransaction(transaction, link)
        guard violation == nil else { return }
        link.transactions[transaction.request.id] = transaction
        link.unannouncedTransactions.append(transaction.request.id)
        link.epochsByTransaction[transaction.request.id] = machine.node?.owner(of: transaction.content.journal)?.epoch
        driveSession(link) { session, actions in session.handle(.begin(transaction.request), &actions) }
    }

    func attemptCommitted(_ id: ConnectionID, _ transaction: UInt64, _ machine: Machine) {
        guard let link = links[UpstreamLinkID(machine: machine.index, connection: id)] else { return }
        link.committedTransactions.insert(transaction)
        sendFinalDotIfReady(link, transaction)
    }

    /// Once the content is sent and the attempt committed, asks the node whether to send the final dot, as the product
    /// does.
    private func sendFinalDotIfReady(_ link: UpstreamLink, _ transaction: UInt64) {
        guard link.committedTransactions.contains(transaction), link.transactionsWithContentSent.contains(transaction),
            link.isAlive
        else { return }
        let now = link.machine.now(scheduler.now)
        let may = link.machine.node?.permitsFinalDot(transaction: transaction, at: now) == true
        driveSession(link) { session, actions in
            session.handle(may ? .permitFinalDot(transaction) : .refuseFinalDot(transaction), &actions)
        }
    }

    func interrupt(_ id: ConnectionID, _ transaction: UInt64, _ machine: Machine) {
        guard let link = links[UpstreamLinkID(machine: machine.index, connection: id)] else { return }
        if !link.transactionsWithContentSent.contains(transaction) { link.abortedTransactions.insert(transaction) }
        driveSession(link) { session, actions in session.handle(.refuseFinalDot(transaction), &actions) }
    }

    func close(_ id: ConnectionID, _ machine: Machine) {
        guard let link = links[UpstreamLinkID(machine: machine.index, connection: id)] else { return }
        link.isEndKnownToNode = true
        if !link.isReady { return removeLink(link) }
        driveSession(link) { session, actions in session.handle(.quit, &actions) }
    }

    /// Ends a connection whose process died. Data in flight to the upstream may or may not still arrive.
    func closeAfterProcessDeath(_ id: UpstreamLinkID) {
        guard let link = links.removeValue(forKey: id) else { return }
        link.isOpen = false
        upstreams[link.upstreamIndex].connections.remove(id)
        if random.chance(0.3) { link.server.phase = .closed } else { send(.end, link) }
    }

    private func removeLink(_ link: UpstreamLink) {
        guard link.isOpen else { return }
        link.isOpen = false
        links[link.key] = nil
        upstreams[link.upstreamIndex].connections.remove(link.key)
        send(.end, link)
    }

    // MARK: The session's actions

    func driveSession(_ link: UpstreamLink, _ body: (inout ClientSession, inout [ClientSession.Action]) -> Void) {
        guard link.isAlive, violation == nil else { return }
        var actions: [ClientSession.Action] = []
        body(&link.session, &actions)
        for action in actions { carryOut(action, link) }
    }

    private func carryOut(_ action: ClientSession.Action, _ link: UpstreamLink) {
        switch action {
        case .write(let bytes): send(.bytes(bytes), link)
        case .sendContent(let id):
            guard let transaction = link.transactions[id] else { return fail("content of an unknown transaction") }
            if link.machine.node?.hasStored(transaction.content) == true,
                !link.machine.disk.hasWritten(transaction.content)
            {
                return fail("\(link.machine.name) would read content that its disk has not written")
            }
            guard let content = link.machine.disk.content(transaction.content) else {
                return fail("the content of \(transaction.message) is in no file")
            }
            let isChunk = link.session.sendsChunks
            send(isChunk ? .chunk(content, transaction) : .content(content, transaction), link)
            // Sending the content takes longer on a slow network.
            scheduleAfter(random.duration(.zero...max(.milliseconds(2), plan.upstreamLatency.upperBound)), link) {
                [unowned self] in
                link.transactionsWithContentSent.insert(id)
                driveSession(link) { session, actions in
                    session.handle(.contentSent(id, chunks: isChunk ? 1 : 0), &actions)
                }
                sendFinalDotIfReady(link, id)
            }
        case .writeDot(let id):
            guard let transaction = link.transactions[id] else { return fail("the dot of an unknown transaction") }
            checkFinalDot(transaction, link)
            guard violation == nil else { return }
            send(.dot(transaction), link)
            enqueueEvent(link.machine, .dotSent(link.id))
        case .startTLS: send(.handshake, link)
        case .authenticate:
            driveSession(link) { session, actions in
                session.handle(.authenticate("AGEAYg==", isComplete: true), &actions)
            }
        case .ready(let capabilities):
            link.isReady = true
            let name = upstreams[link.upstreamIndex].name
            let remote = link.remoteName(link.host ?? link.mxHost ?? name + ".example")
            var facts = ConnectionFacts(hasVerifiedCertificate: capabilities.requireTLS)
            facts.hasOtherAddress = hasOtherAddress(link)
            enqueueEvent(link.machine, .connected(link.id, capabilities, remote: remote, tls: "", facts))
        case .wait(let kind): armTimeout(link, kind)
        case .finished(let result):
            link.transactions[result.id] = nil
            if !result.connectionUsable { link.isEndKnownToNode = true }
            enqueueEvent(link.machine, .transactionEnded(link.id, result))
        case .failed(let failure):
            link.isEndKnownToNode = true
            if continueAtNextHost(link, after: failure, isSilent: link.server.phase == .silent) { return }
            enqueueEvent(
                link.machine,
                link.target == nil
                    ? .connectionFailed(link.id, failure)
                    : .domainFailed(link.id, DomainFailure(failure, remote: link.mxHost ?? "mx")))
        case .close:
            if !link.isEndKnownToNode { enqueueEvent(link.machine, .connectionClosed(link.id)) }
            link.isEndKnownToNode = true
            removeLink(link)
        }
    }

    private func armTimeout(_ link: UpstreamLink, _ kind: ClientSession.TimeoutKind) {
        link.timeoutGeneration += 1
        let mine = link.timeoutGeneration
        guard let limit = upstreams[link.upstreamIndex].settings.timeouts.limit(kind) else { return }
        scheduleAfter(limit, link) { [unowned self] in
            guard link.timeoutGeneration == mine else { return }
            logTrace("\(link.name): no answer within \(limit)")
            driveSession(link) { session, actions in session.handle(.timedOut, &actions) }
        }
    }

    // MARK: The wire

    func randomUpstreamLatency() -> Duration { random.duration(acrossOrdersOf: plan.upstreamLatency) }

    /// Runs `body` after `wait`, unless the process or the connection has ended by then.
    func scheduleAfter(_ wait: Duration, _ link: UpstreamLink, _ body: @escaping () -> Void) {
        scheduler.after(wait) { [unowned self] in whenAlive(link, body) }
    }

    /// Runs `body` now, or when the link's paused process resumes, provided that the link is still alive.
    private func whenAlive(_ link: UpstreamLink, _ body: @escaping () -> Void) {
        guard link.isAlive else { return }
        link.machine.runWhenUnpaused { if link.isAlive { body() } }
    }

    func send(_ item: ClientTransmission, _ link: UpstreamLink) {
        let arrival = max(scheduler.now + randomUpstreamLatency(), link.lastArrivalAtServer)
        link.lastArrivalAtServer = arrival
        scheduler.at(arrival) { [unowned self] in receiveAtServer(item, link) }
    }

    func reply(_ reply: Reply, _ link: UpstreamLink, after work: Duration = .zero) {
        let arrival = max(scheduler.now + work + randomUpstreamLatency(), link.lastArrivalAtClient)
        link.lastArrivalAtClient = arrival
        scheduler.at(arrival) { [unowned self] in
            whenAlive(link) { [unowned self] in
                if barrier(link) == .blackHole { return dropPacket(link) }
                logTrace("\(link.name) ⇐ \(reply)")
                driveSession(link) { session, actions in session.handle(.reply(reply), &actions) }
            }
        }
    }

    /// Closes the connection from the upstream's end.
    func hangUp(_ link: UpstreamLink) {
        link.server.phase = .closed
        let arrival = max(scheduler.now + randomUpstreamLatency(), link.lastArrivalAtClient)
        link.lastArrivalAtClient = arrival
        scheduler.at(arrival) { [unowned self] in
            whenAlive(link) { [unowned self] in
                logTrace("\(link.name) is closed by the upstream")
                driveSession(link) { session, actions in
                    session.handle(.connectionEnded("closed by the upstream"), &actions)
                }
            }
        }
    }

    /// Decides at random, by the upstream's current fault probabilities, whether this fault occurs now. Counts it if so.
    func rollUpstreamFault(_ fault: Fault, _ upstream: Int) -> Bool {
        guard let probability = upstreams[upstream].faultProfile.faults[fault], random.chance(probability) else {
            return false
        }
        countFault(fault)
        return true
    }
}

extension NodeEvent {
    fileprivate func isEnd(of id: ConnectionID) -> Bool {
        switch self {
        case .connectionClosed(id): true
        case .transactionEnded(id, let result): !result.connectionUsable
        default: false
        }
    }
}
