internal import Crashes
internal import Cluster
internal import Journal
package import Primitives
internal import Routing
internal import SMTP

/// Assigns jobs to connections, and handles the end of their transactions.
extension Node {
    // MARK: Assigning jobs

    /// The most jobs that one call of `assignJob` moves to the retry queue.
    private static let maximumMovedToRetries = 1000
    /// The remainder of a split job is divided into jobs of at most this many transactions, because each later split copies all of
    /// a job's remaining recipients.
    private static let transactionsPerJob = 32

    /// Assigns ready jobs to connections: first to idle ones, then by opening new ones, then by pipelining.
    mutating func pump(_ lane: Int) {
        guard state == .serving else { return }
        // Check even if the lane is paused: it clears an expired hold, which would otherwise remain the node's next
        // deadline.
        let health = router.monitor.checkConnections(to: lane, at: now.instant)
        guard health.isUsable, !outbound.lanes[lane].isPaused else { return }
        if !outbound.lanes[lane].isDirect { releasePaced(lane) }
        let share = router.limits.connections(upstream: lane, at: now.instant)
        // Close connections beyond this node's share of the cluster's limit, but let a new connection send one message first. With
        // a slow greeting, the share could otherwise move to another node before any connection is ready, so no node delivers.
        while outbound.lanes[lane].pool.open > share, let spare = outbound.lanes[lane].pool.idle.first {
            if outbound.connection(spare)?.used == 0 {
                outbound.lanes[lane].pool.removeIdle(spare)
                assignJob(to: spare)
            }
            if let connection = outbound.connection(spare), connection.current == nil { close(spare) }
        }
        if outbound.lanes[lane].isDirect {
            let mayOpen = health.mayOpen || outbound.lanes[lane].pool.open == 0
            return pumpDirect(lane, allowed: mayOpen ? share : 0)
        }
        while outbound.lanes[lane].reusableCount > 0 || outbound.hasUnusedIdle(lane), !outbound.lanes[lane].isPaused,
            let connection = outbound.lanes[lane].pool.takeIdle()
        {
            assignJob(to: connection)
        }
        let allowed = min(health.connections, share)
        if share > 0, health.mayOpen || outbound.lanes[lane].pool.open == 0 {
            // Close a used connection to make room for a job that needs a new one.
            while outbound.lanes[lane].pool.open >= allowed,
                outbound.lanes[lane].freshCount > outbound.lanes[lane].pool.connecting,
                let used = outbound.lanes[lane].pool.idle.first
            {
                close(used)
            }
            while outbound.lanes[lane].pool.open < allowed,
                outbound.lanes[lane].pool.connecting < outbound.lanes[lane].reusableCount
                    + outbound.lanes[lane].freshCount
            {
                let job = outbound.lanes[lane].takeLastGreylisted()
                open(lane, job: job)
            }
        }
        // Do not pipeline above this node's share of connections: surplus connections can be closed only between transactions.
        guard (allowed...share).contains(outbound.lanes[lane].pool.open) else { return }
        while outbound.lanes[lane].reusableCount > 0, !outbound.lanes[lane].isPaused,
            let connection = outbound.lanes[lane].pool.takePipelinable()
        {
            assignJob(to: connection)
        }
    }

    /// Opens a connection. If `job` was greylisted at this upstream, the connection uses the same source address.
    @discardableResult
    mutating func open(_ lane: Int, to target: DirectTarget? = nil, job: JobKey? = nil) -> ConnectionID {
        let key = outbound.connections.insert(LaneConnection(lane: lane, isDirect: target != nil, at: now.instant))
        outbound.lanes[lane].pool.beginConnecting()
        reportConnections(lane)
        let source = outbound.lanes[lane].sourceAddress(at: job.flatMap { queue.requiredSource(of: $0, lane) })
        if source != nil { outbound.connections[key].openedFor = job }
        turn.emit(
            .connect(ConnectionID(key), upstream: outbound.lanes[lane].upstream.name, target: target, source: source))
        return ConnectionID(key)
    }

    /// Starts the next ready job on a connection. If there is none, the connection becomes idle or pipelinable again.
    ///
    /// - Parameter reserved: A job that has left the queue to use this connection. It goes first.
    mutating func assignJob(to id: ConnectionID, reserved: JobKey? = nil) {
        guard outbound.connections.contains(id.key) else { return }
        let lane = outbound.connections[id.key].lane
        let isFresh = outbound.connections[id.key].used == 0
        let allowed = router.monitor.health[lane].allowedConnections
        var movedToRetries = 0
        var first = reserved
        while first != nil || !outbound.lanes[lane].isPaused,
            let key = first.take() ?? outbound.lanes[lane].dequeue(isFresh: isFresh, allowed: allowed)
        {
            let mark = Activity.begin("delivery", of: queue[queue.jobs[key].message].id)
            defer { mark.end() }
            if !router.monitor.refusedSenders.isEmpty, !outbound.lanes[lane].isDirect,
                movedToRetries < Node.maximumMovedToRetries,
                movesToRetries(key, lane)
            {
                movedToRetries += 1
                continue
            }
            if takeBackUnsendable(key, lane) {
                outbound.lanes[lane].countTakenBack()
                continue
            }
            if let lack = outbound.connections[id.key].lack(
                for: queue[queue.jobs[key].message], to: queue.jobs[key].recipients,
                mayDowngrade: queue.jobs[key].mayDowngrade)
            {
                queue.jobs[key].lacking |= isLackFinal(for: key, at: lane) ? .max : Router.Mask.only(lane)
                queue.jobs[key].lack = lack
                leaveLane(key, lane)
                place(key)
                continue
            }
            guard isGranted(key, lane) else { continue }
            if queue.jobs[key].greylisting != nil, key != reserved, let source = queue.requiredSource(of: key, lane),
                source != outbound.connections[id.key].source.localAddress
            {
                if startOnIdleConnection(key, from: source, insteadOf: id) { continue }
                return reconnect(id, for: key)
            }
            outbound.lanes[lane].count(-1, of: queue.jobs[key].provider)
            queue.jobs[key].hasToken = false
            return transact(key, on: id)
        }
        outbound.putBack(id)
    }

    /// Ends a job if, while it was queued, a rule has come to apply, its destination was backed off, or its window has closed.
    mutating func takeBackUnsendable(_ key: JobKey, _ lane: Int) -> Bool {
        if takeBackForRule(key, lane) { return true }
        guard !waits.destinations.isEmpty || router.hasWindows else { return false }
        let provider = queue.jobs[key].provider
        let reserved = queue.jobs[key].hasToken ? outbound.lanes[lane].nextRecipients(of: key, queue) : nil
        guard !waits.destinations.isEmpty && parkLimited(of: key) || router.hasWindows && takeBackLate(key)
        else { return false }
        outbound.lanes[lane].count(-1, of: provider)
        if let reserved {
            router.limits.giveBack(upstream: lane, provider: provider, recipients: reserved, at: now.instant)
        }
        return true
    }

    /// Moves a first try to the retry queue if this upstream recently rejected its sender, so that other senders do not
    /// wait behind a series of rejections. Returns true if it did.
    private mutating func movesToRetries(_ key: JobKey, _ lane: Int) -> Bool {
        guard !queue.jobs[key].isRetry, !queue.jobs[key].hasBegun,
            router.monitor.refusedSenders.contains(
                queue[queue.jobs[key].message].senderKey, at: .upstream(lane), now.instant)
        else { return false }
        queue.jobs[key].isRetry = true
        enterLane(key, lane)
        return true
    }

    private mutating func transact(_ key: JobKey, on id: ConnectionID) {
        let lane = outbound.connections[id.key].lane
        if queue.jobs[key].recipients.count > 1 { splitIfLong(key, for: id) }
        let (message, recipients) = (queue.jobs[key].message, queue.jobs[key].recipients)
        let journal = queue[message].journal
        let transaction = outbound.transactions.insert(TransactionState(connection: id, journal: journal)).number
        let upstream = outbound.lanes[lane].upstream.name
        let attempt = queue[message].beginAttempt(for: recipients, at: upstream)
        queue.jobs[key].place = .running(id)
        outbound.stalls.recordActivity(at: now.instant)
        queue.jobs[key].hasBegun = true
        queue.jobs[key].needsFreshConnection = false
        if queue.jobs[key].isRetry { outbound.lanes[lane].beginRetry() }
        let handed = LaneConnection.Handed(
            id: transaction, job: key, attempt: attempt, recipients: recipients, provider: queue.jobs[key].provider,
            isRetry: queue.jobs[key].isRetry, began: now.instant, queued: queue.jobs[key].queued,
            isAhead: outbound.connections[id.key].current?.isDotSent == false)
        if outbound.connections[id.key].current == nil {
            outbound.connections[id.key].current = handed
        } else {
            outbound.connections[id.key].next = handed
        }
        outbound.connections[id.key].used += 1
        let record = AttemptRecord(
            message: queue[message].id, number: attempt, time: now.wall, upstream: upstream, recipients: recipients)
        _ = journals.append(record, to: journal)
        let offset = queue[message].offset
        journals.withAnswered(in: journal) { $0.record(upTo: offset &+ 1) }
        journals.follow(journal, by: .attempt(id, transaction: transaction))
        let senderOfReports = outbound.lanes[lane].replacesNullSender ? senderOfReports : nil
        turn.emit(
            .transact(
                id,
                queue[message].transaction(
                    transaction, attempt: attempt, to: recipients, content: queue.content(of: queue[message]),
                    senderOfReports: senderOfReports)))
        if has(.dotWithoutAttempt) { turn.emit(.attemptCommitted(id, transaction: transaction)) }
    }

    /// Splits the recipients beyond the upstream's limits for one transaction into new jobs at the head of the queue.
    private mutating func splitIfLong(_ key: JobKey, for id: ConnectionID) {
        let lane = outbound.connections[id.key].lane
        guard let (first, limit) = outbound.firstTransaction(of: key, queue, on: id) else { return }
        router.limits.reduce(
            upstream: lane, provider: queue.jobs[key].provider,
            recipients: outbound.lanes[lane].nextRecipients(of: key, queue) - first.count,
            at: now.instant)
        let chosen = Set(first)
        let rest = queue.jobs[key].recipients.filter { !chosen.contains($0) }
        queue.jobs[key].recipients = first
        let size = limit * Node.transactionsPerJob
        for start in stride(from: 0, to: rest.count, by: size).reversed() {
            let part = queue.splitOff(Array(rest[start...].prefix(size)), from: key)
            let job = queue.jobs[part]
            queue.jobs[part].place = .ready(upstream: lane)
            outbound.lanes[lane].count(1, of: job.provider)
            if outbound.lanes[lane].isDirect {
                enterSite(part, lane, atHead: true)
            } else {
                queue.jobs[part].standing = outbound.lanes[lane].enqueueFirst(
                    part, priority: job.priority, isRetry: job.isRetry)
            }
        }
    }

    /// Queues a job in a lane. A job that has already had a transaction goes to the head.
    mutating func enterLane(_ key: JobKey, _ lane: Int, atHead: Bool = false) {
        let isFirst = atHead || queue.jobs[key].hasBegun
        if outbound.lanes[lane].isDirect { return enterSite(key, lane, atHead: isFirst) }
        outbound.lanes[lane].enter(key, &queue.jobs[key], atHead: isFirst)
    }

    /// Whether a message that the upstream cannot carry may use no other: a large message must not bypass a scanner. The operator's
    /// own `maximumMessageSize` does send mail elsewhere.
    private func isLackFinal(for key: JobKey, at lane: Int) -> Bool {
        let limit = outbound.lanes[lane].upstream.maximumMessageSize?.bytes ?? .max
        return router.monitor.authoritative.has(upstream: lane) && queue[queue.jobs[key].message].contentCount <= limit
    }

    /// Bounces a job that no upstream of its route can carry without altering the message.
    mutating func refuseForLack(_ key: JobKey) {
        let reply = queue.jobs[key].lack ?? Reply(550, 5, 6, 3, "No next server can accept this message")
        let verdict: Verdict = configuration.softBounce ? .deferred(reply) : .failed(reply)
        end(key, with: queue.jobs[key].recipients.map { ($0, verdict) })
    }

    // MARK: Ending

    mutating func transactionEnded(_ id: ConnectionID, _ result: TransactionResult) {
        guard outbound.connections.contains(id.key) else { return }
        let source = outbound.connections[id.key].source
        let lane = source.lane
        if let site = outbound.connections[id.key].direct?.site { outbound.lanes[lane].sites.touch(site) }
        if outbound.connections[id.key].next?.id == result.id, let next = outbound.connections[id.key].next.take() {
            // The pipelined transaction was aborted before any of it was sent. The current one continues.
            return settle(next, source, results: result.recipients, isStale: result.staleConnection)
        }
        guard outbound.connections[id.key].current?.id == result.id,
            let current = outbound.connections[id.key].current.take()
        else {
            return
        }
        var next = outbound.connections[id.key].next.take()
        let wasPipelined = next?.isAhead == false
        var response: Duration?
        if result.connectionUsable, current.isDotSent, queue.jobs.contains(current.job),
            queue[queue.jobs[current.job].message].contentCount <= Node.inlineLimit,
            let since = outbound.waitingSince(current, lastProgress: outbound.connections[id.key].lastProgress)
        {
            response = now.instant - since
        }
        outbound.connections[id.key].lastProgress = now.instant
        if result.connectionUsable {
            next?.begin(at: now.instant)
            outbound.connections[id.key].current = next.take()
            outbound.connections[id.key].idleSince = now.instant
            outbound.lanes[lane].pool.removePipelinable(id)
            if outbound.connections[id.key].current == nil {
                if outbound.connections[id.key].used >= outbound.connections[id.key].messageLimit || state != .serving
                    || router.monitor.health[lane].isOff
                    || router.monitor.health[lane].isRefusing && outbound.lanes[lane].pool.open > 1
                    || outbound.lanes[lane].pool.open > router.limits.connections(upstream: lane, at: now.instant)
                {
                    close(id)
                } else {
                    outbound.lanes[lane].pool.addIdle(id)
                }
            }
        } else {
            remove(id)
        }
        router.monitor.record(
            .timing(
                total: now.instant - current.began, response: response, isConnectionUsable: result.connectionUsable),
            of: lane, at: now.instant)
        settle(current, source, results: result.recipients, isStale: result.staleConnection)
        if var next {
            // If a concurrency limit closed the connection, do not count that as a failure of the pipelined message.
            if router.monitor.health[lane].isConcurrencyLimited { next.isAhead = true }
            endStale(next, source, "the connection ended before this transaction started")
        }
        pump(lane)
        if wasPipelined, mayAssignAhead(to: id) { assignJob(to: id) }
    }

    /// Whether to assign a connection's next message when its current transaction begins, instead of at the final dot.
    /// If the upstream is faster than a commit, two attempts then commit concurrently (`queue.md`, 'Uncertain').
    private mutating func mayAssignAhead(to id: ConnectionID) -> Bool {
        guard state == .serving, outbound.connections.contains(id.key), outbound.connections[id.key].mayPipeline,
            !outbound.connections[id.key].source.isDirect, let current = outbound.connections[id.key].current,
            !outbound.transactions[SlabKey(number: current.id)].isAttemptCommitted, queue.jobs.contains(current.job)
        else { return false }
        let lane = outbound.connections[id.key].lane
        // Only if no other connection would take the job sooner, and the current message is not large.
        return outbound.lanes[lane].reusableCount > outbound.lanes[lane].pool.open
            && outbound.lanes[lane].upstream.pipelining
            && queue[queue.jobs[current.job].message].contentCount <= Node.inlineLimit
            && router.monitor.checkConnections(to: lane, at: now.instant).isUsable
            && !router.monitor.health[lane].isRefusing
            && outbound.lanes[lane].pool.open <= router.limits.connections(upstream: lane, at: now.instant)
    }

    package mutating func permitsFinalDot(transaction: UInt64, at now: Now) -> Bool {
        let key = SlabKey(number: transaction)
        guard outbound.transactions.contains(key),
            outbound.transactions[key].isAttemptCommitted || has(.dotWithoutAttempt)
        else { return false }
        if has(.dotWithoutLease) { return true }
        let journal = outbound.transactions[key].journal
        return outbound.transactions[key].orphan == nil && isActive(journal)
            && cluster.holdsLease(journal, for: ClusterSettings.leaseGuard, at: now.instant)
    }
}
