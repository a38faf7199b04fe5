internal import Cluster
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// The life of a transaction.
extension Outbound {
    /// Gives a connection its next transaction, and returns that transaction's id.
    mutating func assign(
        _ key: JobKey, _ jobs: borrowing JobTable, attempt: UInt32, in journal: JournalID, to id: ConnectionID,
        at now: Instant
    ) -> UInt64 {
        assert(connections[id.key].pipelinedAssignment == nil)
        let transaction = transactions.insert(TransactionState(connection: id, journal: journal)).number
        let (recipients, provider, isRetry, queued) = jobs.read(key) {
            ($0.recipients, $0.provider, $0.isRetry, $0.queued)
        }
        let assignment = LaneConnection.AssignedTransaction(
            id: transaction, job: key, attempt: attempt, recipients: recipients, provider: provider,
            isRetry: isRetry, began: now, queued: queued,
            isAwaitingStart: connections[id.key].currentAssignment?.isDotSent == false)
        if connections[id.key].currentAssignment == nil {
            connections[id.key].currentAssignment = assignment
        } else {
            connections[id.key].pipelinedAssignment = assignment
        }
        connections[id.key].transactionCount += 1
        stallReviewTimer.recordActivity(at: now)
        return transaction
    }

    /// The current job of a connection to a relay host, if its attempt is not committed and another may be pipelined behind it.
    func jobAwaitingCommit(on id: ConnectionID) -> JobKey? {
        guard connections.contains(id.key), connections[id.key].mayPipeline,
            !connections[id.key].resultOrigin.isDirect, let current = connections[id.key].currentAssignment,
            !transactions[SlabKey(number: current.id)].isAttemptCommitted
        else { return nil }
        return current.job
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

    /// Starts the pipelined transaction after the current one has ended. If the connection has broken, returns it instead.
    mutating func advance(_ id: ConnectionID, isUsable: Bool, at now: Instant) -> LaneConnection.AssignedTransaction? {
        var next = connections[id.key].pipelinedAssignment.take()
        connections[id.key].lastProgress = now
        guard isUsable else { return next }
        next?.begin(at: now)
        connections[id.key].currentAssignment = next.take()
        connections[id.key].idleSince = now
        self[connections[id.key].lane].pool.removePipelinable(id)
        return nil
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

    mutating func endTransaction(_ id: UInt64) -> TransactionState? { transactions.remove(SlabKey(number: id)) }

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
