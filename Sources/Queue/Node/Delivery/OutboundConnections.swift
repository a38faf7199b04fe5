internal import Primitives
internal import Routing
internal import SMTP

/// The life of a connection. These functions keep the connection, its lane's pool and its site consistent.
extension Outbound {
    /// Records what a new session offers.
    mutating func markReady(
        _ id: ConnectionID, _ capabilities: Capabilities, remote: String, _ facts: ConnectionFacts, _ now: Now
    ) {
        let lane = connections[id.key].lane
        var sizeLimit = capabilities.sizeLimit
        if let own = lanes[lane].upstream.maximumMessageSize?.bytes { sizeLimit = min(own, sizeLimit ?? own) }
        let messageLimit = min(
            lanes[lane].upstream.maximumMessagesPerConnection, capabilities.transactionsPerConnection ?? .max)
        if !connections[id.key].resultOrigin.isDirect {
            lanes[lane].record(recipientLimit: capabilities.recipientLimit)
        }
        let localAddress = lanes[lane].sourceIndex(of: facts.sourceAddress)
        update(id) {
            $0.resultOrigin.sourceAddressIndex = localAddress
            $0.isReady = true
            $0.resultOrigin.remote = remote
            $0.resultOrigin.upstreamSupportsDSN = capabilities.dsn
            $0.capabilities = capabilities
            $0.sizeLimit = sizeLimit
            $0.messageLimit = messageLimit
            $0.hasVerifiedCertificate = facts.hasVerifiedCertificate
            $0.idleSince = now.instant
        }
        lanes[lane].pool.endConnecting()
    }

    /// Records a direct connection's host and source address.
    mutating func markReady(
        _ id: ConnectionID, _ session: DirectSession, _ facts: ConnectionFacts, messageLimit: Int, _ now: Now
    ) {
        let lane = connections[id.key].lane
        var session = session
        session.source = facts.sourceAddress ?? session.source
        session.host = connections[id.key].resultOrigin.host
        session.tlsVerification = facts.tlsVerification
        session.since = now.instant
        connections[id.key].direct = session
        connections[id.key].resultOrigin.sourceAddressIndex = lanes[lane].sourceIndex(of: session.source)
        connections[id.key].messageLimit = min(connections[id.key].messageLimit, messageLimit)
        lanes[lane].sites.endOpening(id, to: session.site)
        lanes[lane].sites[health: session.site].connected(from: session.source)
        lanes[lane].sites.outageDetector.connected(to: session.hosts.site, for: session.domain)
    }

    /// Offers a connection that got no job to the next one.
    mutating func returnToPool(_ id: ConnectionID) {
        let lane = connections[id.key].lane
        if let site = connections[id.key].direct?.site { lanes[lane].sites.markForDispatch(site) }
        if connections[id.key].currentAssignment == nil {
            lanes[lane].pool.addIdle(id)
        } else if connections[id.key].currentAssignment?.isDotSent == true {
            lanes[lane].pool.addPipelinable(id)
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
        guard connections[id.key].mayPipeline, lanes[lane].upstream.pipelining else { return nil }
        if let site = connections[id.key].direct?.site {
            lanes[lane].sites.markForDispatch(site)
        } else {
            lanes[lane].pool.addPipelinable(id)
        }
        return lane
    }

    /// Gives a busy connection no further transaction.
    mutating func stopReusing(_ id: ConnectionID) {
        connections[id.key].messageLimit = 0
        lanes[connections[id.key].lane].pool.removePipelinable(id)
    }

    /// The connection that has been idle longest, and when to close it.
    func nextIdleTimeout(_ lane: UpstreamID) -> (id: ConnectionID, at: Instant)? {
        guard let id = lanes[lane].pool.idle.first, connections.contains(id.key) else { return nil }
        return (id, connections[id.key].idleSince + lanes[lane].upstream.idleTimeout)
    }

    /// The recipients of a job that fit one transaction on this connection, and the most that may. Nil if all fit.
    func firstRecipientBatch(of key: JobKey, _ queue: borrowing MessageQueue, on id: ConnectionID) -> (
        recipients: [UInt32], limit: Int
    )? {
        let lane = connections[id.key].lane
        let domainLimit = connections[id.key].capabilities.recipientDomainLimit
        var limit = lanes[lane].maximumRecipients
        if let site = connections[id.key].direct?.site {
            let announced = connections[id.key].capabilities.recipientLimit ?? .max
            limit = max(1, min(limit, announced, lanes[lane].sites[health: site].recipientCountRefusedAsTooMany / 2))
        }
        let all = queue.jobs[key].recipients
        guard all.count > limit || domainLimit != nil else { return nil }
        var first = Array(all.prefix(limit))
        if let domainLimit {
            let message = queue.jobs[key].message
            var domains: Set<String> = []
            first = first.filter { recipient in
                let domain = queue[message].recipients[Int(recipient)].address.domainKey
                if domains.count < domainLimit { domains.insert(domain) }
                return domains.contains(domain)
            }
            guard first.count < all.count else { return nil }
        }
        return (first, limit)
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
    mutating func orphanTransaction(
        _ job: JobKey, of message: MessageID, in journal: JournalID, epoch: UInt64, on id: ConnectionID
    ) {
        for assignment in connection(id)?.assignments ?? [] where assignment.job == job {
            transactions[SlabKey(number: assignment.id)].orphan = OrphanedTransaction(
                journal: journal, epoch: epoch, message: message, attempt: assignment.attempt,
                recipients: assignment.recipients)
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

    /// How long a connection has been waiting for its relay host; nil unless that exceeds `stallLimit`.
    func stalledTime(of connection: LaneConnection, stallLimit: Duration, _ queue: borrowing MessageQueue, _ now: Now)
        -> Duration?
    {
        guard !connection.resultOrigin.isDirect else { return nil }
        var limit = stallLimit
        var since = connection.isReady ? nil : connection.idleSince
        if let assignment = connection.currentAssignment {
            since = waitingSince(assignment, lastProgress: connection.lastProgress)
            guard let since, now.instant - since >= limit else { return nil }
            limit += Self.stallAllowancePerRecipient * assignment.recipients.count
            if assignment.isDotSent, queue.jobs.contains(assignment.job) {
                limit +=
                    Self.stallAllowancePerByte
                    * min(Int(queue[queue.jobs[assignment.job].message].contentByteCount), 4 << 20)
            }
        }
        return since.flatMap { now.instant - $0 >= limit ? now.instant - $0 : nil }
    }

    // MARK: Direct connections

    /// - Parameter share: How many connections this node may have.
    func candidateConnections(
        for key: JobKey, _ mail: DirectTry, at site: SiteKey, _ lane: UpstreamID, share: Int,
        _ queue: borrowing MessageQueue,
        at now: Instant
    ) -> [SiteConnectionChooser.Candidate] {
        let requiresTLS = queue[queue.jobs[key].message].options.tls == .required
        let verifiesAll = lanes[lane].upstream.tls == .verify
        // A connection can make way only between transactions.
        let mayPipeline =
            lanes[lane].upstream.pipelining
            && lanes[lane].sites.first(at: site, isAtNextHost: true) == nil
            && lanes[lane].pool.openCount <= share
        return lanes[lane].sites.connections(to: site).compactMap { id in
            guard let connection = connection(id), let session = connection.direct else { return nil }
            let state: SiteConnectionChooser.Candidate.State =
                switch connection.currentAssignment?.isDotSent {
                case nil: connection.isReady ? .idle : .opening
                case true? where mayPipeline && connection.mayPipeline: .pipelinable
                default: .busy
                }
            let isSuitable =
                state != .busy && (connection.transactionCount == 0 || !queue.jobs[key].needsFreshConnection)
                && session.canCarry(mail, requiresTLS: requiresTLS, verifiesAll: verifiesAll, at: now)
            return SiteConnectionChooser.Candidate(id: id, session: session, state: state, isSuitable: isSuitable)
        }
    }

    /// Limits the source address to its other connections at the job's site. Returns false if it has none.
    mutating func reduceSiteConnections(
        for mail: DirectTry?, without id: ConnectionID, _ source: LaneConnection.ResultOrigin, _ now: Now
    ) -> Bool {
        guard let name = mail?.hosts.site else { return false }
        let lane = source.lane
        let site = lanes[lane].sites.markForDispatch(.hosts(name))
        let address = lanes[lane].sourceAddress(at: source.sourceAddressIndex) ?? ""
        let others = lanes[lane].sites.connections(to: site).count {
            $0 != id && connections[$0.key].direct?.source == address
        }
        guard others > 0 else { return false }
        lanes[lane].sites[health: site].limitConnections(of: address, to: others, at: now.instant)
        return true
    }
}
