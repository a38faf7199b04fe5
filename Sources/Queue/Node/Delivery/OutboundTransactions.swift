internal import Cluster
internal import Crashes
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// The life of a transaction.
extension Outbound {
    /// The remainder of a split job is divided into jobs of at most this many transactions, because each later split copies all of
    /// a job's remaining recipients.
    private static let transactionsPerJob = 32

    mutating func beginTransaction(
        _ key: JobKey, on id: ConnectionID, reportSender: Address?, _ queue: inout MessageQueue,
        _ journals: inout JournalTable, _ router: inout Router, _ turn: inout Turn
    ) {
        let lane = connections[id.key].lane
        if queue.jobs[key].recipients.count > 1 { splitExcessRecipients(key, for: id, &queue, &router, turn.now) }
        let (message, recipients) = (queue.jobs[key].message, queue.jobs[key].recipients)
        let journal = queue[message].journal
        let transaction = transactions.insert(TransactionState(connection: id, journal: journal)).number
        let upstream = lanes[lane].upstream.name
        let attempt = queue[message].beginAttempt(for: recipients, at: upstream)
        queue.jobs[key].begin(on: id)
        stallReviewTimer.recordActivity(at: turn.now.instant)
        if queue.jobs[key].isRetry { lanes[lane].countRetryInFlight() }
        let assignment = LaneConnection.AssignedTransaction(
            id: transaction, job: key, attempt: attempt, recipients: recipients, provider: queue.jobs[key].provider,
            isRetry: queue.jobs[key].isRetry, began: turn.now.instant, queued: queue.jobs[key].queued,
            isAwaitingStart: connections[id.key].currentAssignment?.isDotSent == false)
        if connections[id.key].currentAssignment == nil {
            connections[id.key].currentAssignment = assignment
        } else {
            connections[id.key].pipelinedAssignment = assignment
        }
        connections[id.key].transactionCount += 1
        let record = AttemptRecord(
            message: queue[message].id, number: attempt, time: turn.now.wall, upstream: upstream,
            recipientIndices: recipients
        )
        _ = journals.append(record, to: journal)
        let offset = queue[message].offset
        journals.withAnsweredOffsets(in: journal) { $0.record(upTo: offset &+ 1) }
        journals.followCommit(journal, by: .attempt(id, transaction: transaction))
        turn.emit(
            .transact(
                id,
                queue[message].transaction(
                    transaction, attempt: attempt, to: recipients, content: queue.content(of: queue[message]),
                    senderOfReports: reportSender)))
        if turn.isMutationEnabled(.dotWithoutAttempt) { turn.emit(.attemptCommitted(id, transaction: transaction)) }
    }

    /// Splits the recipients beyond the upstream's limits for one transaction into new jobs at the head of the queue.
    private mutating func splitExcessRecipients(
        _ key: JobKey, for id: ConnectionID, _ queue: inout MessageQueue, _ router: inout Router, _ now: Now
    ) {
        let lane = connections[id.key].lane
        guard let (first, limit) = firstRecipientBatch(of: key, queue, on: id) else { return }
        router.limits.reduceReservation(
            upstream: lane, provider: queue.jobs[key].provider,
            recipients: lanes[lane].nextRecipientCount(of: key, queue) - first.count,
            at: now.instant)
        let chosen = Set(first)
        let rest = queue.jobs[key].recipients.filter { !chosen.contains($0) }
        queue.jobs[key].restrict(to: first)
        let size = limit * Self.transactionsPerJob
        for start in stride(from: 0, to: rest.count, by: size).reversed() {
            let part = queue.splitOff(Array(rest[start...].prefix(size)), from: key)
            let job = queue.jobs[part]
            queue.jobs[part].move(to: .ready(upstream: lane))
            lanes[lane].adjustDemand(1, of: job.provider)
            if lanes[lane].isDirect {
                enqueueAtSite(part, lane, atHead: true, &queue, &router, now)
            } else {
                queue.jobs[part].wait(
                    at: lanes[lane].enqueueFirst(part, priority: job.priority, isRetry: job.isRetry))
            }
        }
    }

    /// Whether to assign a connection's next message when its current transaction begins, instead of at the final dot.
    /// If the upstream is faster than a commit, two attempts then commit concurrently (`queue.md`, 'Uncertain').
    func mayAssignAhead(to id: ConnectionID, _ queue: borrowing MessageQueue, _ router: inout Router, _ now: Now)
        -> Bool
    {
        guard connections.contains(id.key), connections[id.key].mayPipeline,
            !connections[id.key].resultOrigin.isDirect, let current = connections[id.key].currentAssignment,
            !transactions[SlabKey(number: current.id)].isAttemptCommitted, queue.jobs.contains(current.job)
        else { return false }
        let lane = connections[id.key].lane
        // Only if no other connection would take the job sooner, and the current message is not large.
        return lanes[lane].reusedConnectionJobCount > lanes[lane].pool.openCount
            && lanes[lane].upstream.pipelining
            && queue[queue.jobs[current.job].message].contentByteCount <= Node.maximumInlineContentBytes
            && router.monitor.connectionAllowance(to: lane, at: now.instant).isUsable
            && !router.monitor.health[lane].isRefusing
            && lanes[lane].pool.openCount <= router.limits.allowedConnections(upstream: lane, at: now.instant)
    }

    func permitsFinalDot(transaction: UInt64, at now: Now, _ cluster: ClusterNode) -> Bool {
        let key = SlabKey(number: transaction)
        guard transactions.contains(key),
            transactions[key].isAttemptCommitted || cluster.settings.has(.dotWithoutAttempt)
        else { return false }
        if cluster.settings.has(.dotWithoutLease) { return true }
        let journal = transactions[key].journal
        return transactions[key].orphan == nil && cluster.isActiveOwner(journal)
            && cluster.holdsLease(journal, for: ClusterSettings.leaseSafetyMargin, at: now.instant)
    }

    /// Starts the next transaction, or idles or closes the connection. Returns the next one if the connection has broken.
    mutating func advanceConnection(
        from current: LaneConnection.AssignedTransaction, on id: ConnectionID, isUsable: Bool, mayIdle: Bool,
        _ queue: inout MessageQueue, _ router: inout Router, _ turn: inout Turn
    ) -> LaneConnection.AssignedTransaction? {
        let lane = connections[id.key].lane
        var next = connections[id.key].pipelinedAssignment.take()
        var response: Duration?
        if isUsable, current.isDotSent, queue.jobs.contains(current.job),
            queue[queue.jobs[current.job].message].contentByteCount <= Node.maximumInlineContentBytes,
            let since = waitingSince(current, lastProgress: connections[id.key].lastProgress)
        {
            response = turn.now.instant - since
        }
        connections[id.key].lastProgress = turn.now.instant
        if isUsable {
            next?.begin(at: turn.now.instant)
            connections[id.key].currentAssignment = next.take()
            connections[id.key].idleSince = turn.now.instant
            lanes[lane].pool.removePipelinable(id)
            if connections[id.key].currentAssignment == nil {
                if connections[id.key].transactionCount >= connections[id.key].messageLimit || !mayIdle
                    || router.monitor.health[lane].isDisabledOrRemoved
                    || router.monitor.health[lane].isRefusing && lanes[lane].pool.openCount > 1
                    || lanes[lane].pool.openCount
                        > router.limits.allowedConnections(upstream: lane, at: turn.now.instant)
                {
                    close(id, &queue, &router, &turn)
                } else {
                    lanes[lane].pool.addIdle(id)
                }
            }
        } else {
            remove(id, &queue, &router, turn.now)
        }
        router.monitor.record(
            .timing(
                total: turn.now.instant - current.began, response: response, isConnectionUsable: isUsable),
            of: lane, at: turn.now.instant)
        return next
    }

    /// Takes back a transaction that waits behind a final dot. The connection gets no other.
    mutating func takePipelined(_ transaction: UInt64, from id: ConnectionID) -> LaneConnection.AssignedTransaction? {
        guard let connection = connection(id), connection.currentAssignment?.isDotSent == true,
            var next = connection.pipelinedAssignment, next.id == transaction
        else { return nil }
        update(id) { ($0.pipelinedAssignment, $0.messageLimit) = (nil, 0) }
        next.isAwaitingStart = true
        return next
    }

    /// Removes a transaction, and settles its account with the limits.
    mutating func endTransaction(
        _ assignment: LaneConnection.AssignedTransaction, _ source: LaneConnection.ResultOrigin,
        results: [SMTP.RecipientResult],
        isStale: Bool, _ router: inout Router, _ now: Now
    ) -> TransactionState? {
        let lane = source.lane
        if assignment.isRetry { lanes[lane].countRetryEnded() }
        if isStale {
            router.limits.giveBack(
                upstream: lane, provider: assignment.provider, recipients: assignment.recipients.count, at: now.instant)
        } else {
            router.limits.finishTransaction(upstream: lane, provider: assignment.provider, at: now.instant)
            router.limits.refundBudget(
                upstream: lane, recipients: assignment.recipients.count, accepted: results.count(where: \.isDelivered))
        }
        // The transaction's place in a provider's `maximumConnections` is free.
        if source.isDirect { lanes[lane].recheckLimits(at: now.instant) }
        return transactions.remove(SlabKey(number: assignment.id))
    }

    /// The reason to repeat the transaction at once at the same upstream: it had too many recipients, or the null
    /// reverse-path was rejected. Nil if neither applies.
    mutating func reasonToRepeat(
        _ results: [SMTP.RecipientResult], _ assignment: LaneConnection.AssignedTransaction, _ lane: UpstreamID,
        _ queue: borrowing MessageQueue
    ) -> String? {
        if results.count > 1, results.allSatisfy({ $0.reply?.rejectsRecipientCount == true }) {
            if let name = queue.jobs[assignment.job].direct?.hosts.site {
                let site = lanes[lane].sites.markForDispatch(.hosts(name))
                lanes[lane].sites[health: site].recordTooManyRecipients(results.count)
            } else {
                lanes[lane].recordTooManyRecipients(results.count)
            }
            return "too many recipients for one transaction"
        }
        let isReport = queue[queue.jobs[assignment.job].message].reversePath == nil
        guard isReport, lanes[lane].upstream.nullSender, !lanes[lane].isDirect,
            results.allSatisfy({ $0.refusesSender })
        else { return nil }
        return lanes[lane].switchReportSender() ? "the upstream rejects the null sender" : nil
    }

    /// Whether a journal has work in flight and, if `isOverdue`, which of its transactions hang on dead connections.
    func inFlightWork(in id: JournalID, isOverdue: Bool, _ queue: borrowing MessageQueue, _ router: Router) -> (
        isBusy: Bool, hanging: [(ConnectionID, transaction: UInt64)]
    ) {
        var isBusy = suspendedSettlements.values.contains { queue[$0.message].journal == id }
        var hanging: [(ConnectionID, transaction: UInt64)] = []
        transactions.forEach { key, transaction in
            guard transaction.journal == id, transaction.orphan == nil else { return }
            let lane = connection(transaction.connection)?.lane
            let isDead = isOverdue && lane.map { router.monitor.health[$0].failingStage == .connect } == true
            if isDead, isDotSent(transaction, key) { return }
            if isDead { hanging.append((transaction.connection, key.number)) }
            isBusy = true
        }
        return (isBusy, hanging)
    }

    /// Returns false if the transaction has ended.
    mutating func recordAttemptCommit(of transaction: UInt64, at now: Instant) -> Bool {
        let key = SlabKey(number: transaction)
        guard transactions.contains(key) else { return false }
        transactions[key].attemptCommittedAt = now
        return true
    }

    mutating func recordProgress(on id: ConnectionID, at now: Instant) { update(id) { $0.lastProgress = now } }
}

extension SMTP.RecipientResult {
    var isDelivered: Bool { if case .delivered = outcome { true } else { false } }

    /// Whether MAIL was rejected permanently.
    fileprivate var refusesSender: Bool {
        if case .failed = outcome { stage == .mail } else { false }
    }
}
