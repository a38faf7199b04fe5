internal import Primitives
internal import Routing
internal import SMTP

/// The life of a connection. These functions keep the connection and its upstream's pool consistent.
extension Outbound {
    /// - Parameter source: The source address that `job` needs, as an index into `sourceAddresses`.
    mutating func open(
        _ lane: UpstreamID, to target: DirectTarget?, from source: Int?, for job: JobKey?, _ turn: inout Turn
    ) -> ConnectionID {
        let key = connections.insert(LaneConnection(lane: lane, isDirect: target != nil, at: turn.now.instant))
        self[lane].pool.beginConnecting()
        self[lane].lastOpenedAt = turn.now.instant
        let source = self[lane].sourceAddress(at: source)
        if source != nil { connections[key].greylistedJob = job }
        turn.emit(.connect(ConnectionID(key), upstream: self[lane].upstream.name, target: target, source: source))
        return ConnectionID(key)
    }

    mutating func remove(_ id: ConnectionID) -> LaneConnection? {
        guard let connection = connections.remove(id.key) else { return nil }
        self[connection.lane].pool.remove(id, wasReady: connection.isReady)
        if let domain = connection.probedDomain { self[connection.lane].outageDetector.abandonProbe(of: domain) }
        return connection
    }

    /// Counts this node's connections against the cluster's limit. Connections that hang because packets are dropped do not count:
    /// they would use up the limit and block the nodes that can reach the upstream.
    func updateConnectionUsage(_ lane: UpstreamID, _ router: inout Router, _ now: Now) {
        let areHanging = router.monitor.health[lane].failingStage == .connect && !hasRecentContact(lane, router, now)
        router.limits.connectionsChanged(
            upstream: lane, open: areHanging ? 0 : self[lane].pool.openCount, at: now.instant)
    }

    /// Records what a new session offers.
    mutating func markReady(
        _ id: ConnectionID, _ capabilities: Capabilities, remote: String, _ facts: ConnectionFacts, _ now: Now
    ) {
        let lane = connections[id.key].lane
        var sizeLimit = capabilities.sizeLimit
        if let own = self[lane].upstream.maximumMessageSize?.bytes { sizeLimit = min(own, sizeLimit ?? own) }
        let messageLimit = min(
            self[lane].upstream.maximumMessagesPerConnection, capabilities.transactionsPerConnection ?? .max)
        let localAddress = self[lane].sourceIndex(of: facts.sourceAddress)
        update(id) {
            $0.resultOrigin.sourceAddressIndex = localAddress
            $0.isReady = true
            $0.resultOrigin.remote = remote
            $0.resultOrigin.hasOtherAddress = facts.hasOtherAddress
            $0.resultOrigin.upstreamSupportsDSN = capabilities.dsn
            $0.capabilities = capabilities
            $0.sizeLimit = sizeLimit
            $0.messageLimit = messageLimit
            $0.hasVerifiedCertificate = facts.hasVerifiedCertificate
            $0.idleSince = now.instant
        }
        self[lane].pool.endConnecting()
        self[lane].lastReadyAt = now.instant
        self[lane].failingAddresses.recordSession(with: remote)
    }

    /// Records a direct connection's host and source address, and returns its session with those.
    mutating func markReady(
        _ id: ConnectionID, _ session: DirectSession, _ facts: ConnectionFacts, messageLimit: Int, _ now: Now
    ) -> DirectSession {
        let lane = connections[id.key].lane
        var session = session
        session.source = facts.sourceAddress ?? session.source
        session.host = connections[id.key].resultOrigin.host
        session.tlsVerification = facts.tlsVerification
        session.since = now.instant
        connections[id.key].direct = session
        connections[id.key].resultOrigin.sourceAddressIndex = self[lane].sourceIndex(of: session.source)
        connections[id.key].messageLimit = min(connections[id.key].messageLimit, messageLimit)
        self[lane].outageDetector.connected(to: session.hosts.site, for: session.domain)
        return session
    }

    /// Offers a connection that got no job to the next one.
    mutating func returnToPool(_ id: ConnectionID) {
        let lane = connections[id.key].lane
        if connections[id.key].currentAssignment == nil {
            self[lane].pool.addIdle(id)
        } else if connections[id.key].currentAssignment?.isDotSent == true {
            self[lane].pool.addPipelinable(id)
        }
    }

    /// Returns the connection's lane if another transaction can now be pipelined.
    mutating func recordFinalDotSent(on id: ConnectionID, _ now: Now) -> UpstreamID? {
        guard connections.contains(id.key), connections[id.key].currentAssignment?.isDotSent == false else {
            return nil
        }
        let lane = connections[id.key].lane
        connections[id.key].currentAssignment?.isDotSent = true
        connections[id.key].pipelinedAssignment?.begin(at: now.instant)
        guard connections[id.key].mayPipeline, self[lane].upstream.pipelining else { return nil }
        if connections[id.key].direct == nil { self[lane].pool.addPipelinable(id) }
        return lane
    }

    /// Gives a busy connection no further transaction.
    mutating func stopReusing(_ id: ConnectionID) {
        connections[id.key].messageLimit = 0
        self[connections[id.key].lane].pool.removePipelinable(id)
    }

    /// The connection that has been idle longest, and when to close it.
    func nextIdleTimeout(_ lane: UpstreamID) -> (id: ConnectionID, at: Instant)? {
        guard let id = self[lane].pool.idle.first, connections.contains(id.key) else { return nil }
        return (id, connections[id.key].idleSince + self[lane].upstream.idleTimeout)
    }

    // MARK: Interrupting

    func interruptBeforeDot(_ turn: inout Turn) {
        connections.forEach { key, connection in
            for assignment in connection.assignments where !assignment.isDotSent {
                turn.emit(.interrupt(ConnectionID(key), transaction: assignment.id))
            }
        }
    }

    /// Aborts a job's transaction, unless its final dot is sent.
    func interrupt(_ job: JobKey, on id: ConnectionID, _ turn: inout Turn) {
        for assignment in connection(id)?.assignments ?? [] where assignment.job == job && !assignment.isDotSent {
            turn.emit(.interrupt(id, transaction: assignment.id))
        }
    }

    /// Marks a job's transaction as belonging to a journal that this node has lost.
    mutating func orphanTransaction(_ job: JobKey, of message: borrowing Message, epoch: UInt64, on id: ConnectionID) {
        for assignment in connection(id)?.assignments ?? [] where assignment.job == job {
            var addresses: [UInt32: Address] = [:]
            for index in assignment.recipients { addresses[index] = message.recipients[Int(index)].address }
            transactions[SlabKey(number: assignment.id)].orphan = OrphanedTransaction(
                journal: message.journal, epoch: epoch, message: message.id, attempt: assignment.attempt,
                recipients: assignment.recipients, loggedMessage: LoggedMessage(message, epoch: epoch),
                addresses: addresses, isReport: message.isOwnReport)
        }
    }

    /// The journals with a transaction or an unwritten outcome.
    func busyJournals(_ queue: borrowing MessageQueue, ignoringSentDots: Bool) -> Set<JournalID> {
        var busy: Set<JournalID> = []
        transactions.forEach { key, transaction in
            if transaction.orphan == nil, !(ignoringSentDots && isDotSent(transaction, key)) {
                busy.insert(transaction.journal)
            }
        }
        for settlement in suspendedSettlements.values { busy.insert(queue[settlement.message].journal) }
        return busy
    }

    // MARK: Stalls

    /// Time added to the stall limit. `stallAllowancePerByte` applies after the final dot, when content may still be in
    /// a socket buffer.
    private static let stallAllowancePerRecipient = Duration.milliseconds(20)
    private static let stallAllowancePerByte = Duration.microseconds(10)

    /// When the connection's current transaction began to wait for the upstream. Nil while it waits for this node's commit.
    func waitingSince(_ assignment: LaneConnection.AssignedTransaction, lastProgress: Instant) -> Instant? {
        transactions[SlabKey(number: assignment.id)].attemptCommittedAt.map { max($0, assignment.began, lastProgress) }
    }

    /// How long a connection has been waiting for its server; nil unless that exceeds `stallLimit`.
    func stalledTime(
        of connection: LaneConnection, stallLimit: Duration, _ jobs: borrowing JobTable,
        _ queue: borrowing MessageQueue,
        _ now: Now
    ) -> Duration? {
        var limit = stallLimit
        var since = connection.isReady ? nil : connection.idleSince
        if let assignment = connection.currentAssignment {
            since = waitingSince(assignment, lastProgress: connection.lastProgress)
            guard let since, now.instant - since >= limit else { return nil }
            limit += Self.stallAllowancePerRecipient * assignment.recipients.count
            if assignment.isDotSent, jobs.contains(assignment.job) {
                let size = queue[jobs.message(of: assignment.job)].contentByteCount
                limit += Self.stallAllowancePerByte * min(Int(size), 4 << 20)
            }
        }
        return since.flatMap { now.instant - $0 >= limit ? now.instant - $0 : nil }
    }

}
