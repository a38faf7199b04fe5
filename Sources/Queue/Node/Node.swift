internal import Cluster
internal import Journal
package import Primitives
internal import Routing
internal import SMTP

/// A node's complete state machine, as one value without I/O (`architecture.md`, 'A node is a value').
///
/// The *host* (`NodeHost` or the simulator) does the I/O. It passes events and the time to `handle`, and carries out the
/// resulting effects in order.
///
/// A submitted message is appended to a journal as an `accept` frame. When that is committed, the client gets its 250
/// and the first *try* begins. A try groups the recipients by route into *jobs*. A job waits in an upstream's *lane*
/// until a connection is free, and then becomes a *transaction*: an `attempt` frame is appended, the SMTP dialogue
/// begins, and the final dot may be sent once the frame is committed. The replies become an `outcome` frame, which
/// holds the retry time of deferred recipients and any bounce. A message leaves the index when all its recipients are
/// finished, and a sealed journal retires when all its messages are.
package struct Node: ~Copyable, Sendable {
    /// The largest content that is submitted in one piece, in bytes. Longer content is streamed.
    package static let maximumInlineContentBytes = 256 << 10
    /// If opening a journal takes longer, the node gives up on it and opens another.
    static let journalOpenTimeout = Duration.seconds(3)
    /// An accept that is not committed within this time is answered with 451 and cancelled.
    static let acceptTimeout = Duration.seconds(30)

    var configuration: NodeConfiguration
    var random: SeededRandom
    var identifiers: ULIDGenerator
    let began: Instant

    var state = NodeStatus.State.starting
    var draining = Draining()
    var turn: Turn
    /// The time of the event that is being handled. Queries run between events, so they take the time as a parameter.
    var now: Now { turn.now }
    var clock: ClockState

    // Acceptance.
    var arrivals = PendingAccepts()
    /// The end of the host's read lease (`store.md`).
    var admitsUntil = Instant.distantFuture
    var waitingClients = WaitingClients()
    var undecidedAccepts = UndecidedAccepts()
    var duplicates: Deduplicator
    /// Usage counters for client limits. The host updates and queries them.
    package var clients = ClientUsage()
    var senders: SenderWatch

    // Journals and their copies.
    var journals = JournalTable()
    /// The journals that may not retire before these times (`delayRetirement`).
    var delayedRetirements: [JournalID: Instant] = [:]
    var cluster: ClusterNode
    var peers = SeenPeers()
    var members = Members()
    var versions: ClusterVersionNegotiator
    var healer = Healer()
    var pastCommits = ReplicaLagDetector()

    // The disk.
    var recovery = Recovery()
    var damage = DiskDamage()
    var diskSpace = DiskSpace()
    var diskWatch = DiskWatch()
    var diskStalls = DiskStalls()
    var compactor = Compactor()

    // The queue, and delivery.
    var queue = MessageQueue()
    var jobs: JobTable
    var kept = KeptMail()
    var waits: WaitingMail
    var router: Router
    var outbound: Outbound
    var egress = EgressFailover()
    var transfers = JournalTransfers()

    // What all nodes share, and what this one derives from it.
    var records: ClusterRecords
    var recordsExchange: RecordsExchange
    var sharing: RoutingExchange
    var rules = MailRules()
    var quarantined = QuarantineState()
    var suppressions: SuppressionList
    var outages = ProviderOutages()

    // Health.
    var statistics = Statistics()
    var flow = RecentFlow()
    var droppedReports = DroppedReports()
    var checks = UpstreamChecks()

    /// Forces an address-only layout, without which this module takes more than twice as long to compile.
    private let layout = InPlaceAccessMarker()

    package init(configuration: NodeConfiguration, at now: Now) {
        self.configuration = configuration
        random = SeededRandom(seed: configuration.seed)
        identifiers = ULIDGenerator(seed: configuration.seed ^ 0x5bd1_e995)
        began = now.instant
        turn = Turn(at: now, mutations: configuration.mutations)
        duplicates = Deduplicator(me: configuration.replica, at: now.instant)
        senders = SenderWatch(at: now.instant)
        versions = ClusterVersionNegotiator(configuration.versions)
        records = ClusterRecords(me: configuration.replica)
        recordsExchange = RecordsExchange(at: now.instant)
        sharing = RoutingExchange(at: now.instant)
        suppressions = SuppressionList()
        cluster = ClusterNode(settings: ClusterSettings(configuration), at: now.instant)
        router = Router(
            upstreams: configuration.upstreams, routes: configuration.routes,
            bounceUpstreams: configuration.bounces.upstreams, settings: configuration.routing,
            classifier: configuration.classifier, me: configuration.replica.description,
            start: configuration.incarnation)
        jobs = JobTable(configuration.upstreams)
        outbound = Outbound(configuration.upstreams)
        waits = WaitingMail(
            stalled: StalledMessages(upstreams: configuration.upstreams.count),
            lifetimes: Lifetimes(configuration))
        clock = ClockState(at: now)
        divideLimits(among: [configuration.replica.node])
    }

    package mutating func handle(_ event: NodeEvent, at time: Now, into effects: inout [NodeEffect]) {
        turn.advance(to: time)
        turn.swapEffectBuffer(&effects)
        defer { turn.swapEffectBuffer(&effects) }
        if clock.detectSetback(now) { queue.recordClockSetback() }
        if let step = clock.detectStep(now) {
            waits.review.recordClockStep(queue)
            turn.log(.clockStepped(by: step))
            records.recordClockStep()
            applyRecords()
        }
        switch event {
        case .cluster(.received(.recordsDigest(let digest), from: let peer, _)):
            recordsExchange.digestReceived(digest, from: peer, cluster, &records, peers, members, &turn)
        case .cluster(.received(.recordsDelta(let delta), from: let peer, _)):
            recordsDeltaReceived(delta, from: peer)
        case .cluster(.received(.possibleAccepts(let fingerprints, let accepter), from: let peer, _)):
            duplicates.acceptsReported(fingerprints, by: accepter, from: peer, journals, cluster, &turn)
        case .cluster(.received(.taken(let journal, let messages), from: let peer, _)):
            acceptsConfirmed(messages, in: journal, by: peer)
        case .cluster(.received(.findKey(let key), from: let peer, _)):
            duplicates.findKey(key, for: peer, journals, cluster, &turn)
        case .cluster(.received(.unknownKey(let key), from: let peer, _)): keyNotFound(key, at: peer)
        case .cluster(.versionActive(let version)): recordPeerVersion(version)
        case .cluster(.disconnected(let peer, let end)):
            duplicates.expectResubmissions(toFailed: peer, journals, cluster, at: now.instant)
            run(.disconnected(peer, end))
            duplicates.lostConnection(to: peer, end, journals, cluster, &turn)
            reviewKeyDirectory()
        case .cluster(.peerConnected(let peer, let incarnation)):
            // The peer's previous process may have died without closing its connection.
            if cluster.isRestart(peer, incarnation) {
                duplicates.accepts.expectResubmission(peer, journals, at: now.instant)
            }
            duplicates.recordConnection(of: peer, at: now.instant)
            // Redivide the sending limits at the next tick, so that this peer gets its share.
            sharing.schedule(at: now.instant)
            if !cluster.isConnected(peer) || cluster.isRestart(peer, incarnation) {
                duplicates.confirmAccepts(to: peer, journals, cluster, &turn)
            }
            run(.peerConnected(peer, incarnation: incarnation))
        case .cluster(let event):
            if case .stored = event { diskWatch.recordWrite() }
            run(event)
            if case .received(.pulse, _, _) = event { journals.checkReplicaSpace(cluster) }
            if case .received(.pulseReply, _, _) = event, !members.hasMajority || peers.alive.isEmpty {
                updateLivePeers()
            }
        case .scanned(let journal, let scan, let frames, let isLast):
            applyScannedFrames(journal, scan, frames, isLast: isLast)
        case .compacted(let journal, let end, let failure):
            compactor.compacted(journal, upTo: end, failure: failure, &journals, cluster, diskSpace, &turn)
        case .eventsCollected(let journal, let end): eventsCollected(in: journal, upTo: end)
        case .compactJournals: compactPromptly(ownedOnly: false)
        case .compactOwnedJournals: compactPromptly(ownedOnly: true)
        case .recordsStored(let version):
            recordsExchange.recordsStored(version, cluster, &records, peers, members, &turn)
        case .diskVersionStored(let version): diskVersionStored(version)
        case .diskFull: diskFilled()
        case .diskSpace(let free, let total): diskMeasured(free: free, total: total)
        case .unreadable(let journal, let message, let reason):
            handleReadError(journal, message, reason)
        case .contentRead(let ticket, let bytes): contentRead(ticket, bytes)
        case .admissionRequested(let ticket, let need): requestAdmission(ticket, for: need)
        case .submitted(let ticket, let submission): handleSubmission(ticket, submission)
        case .streamed(let stream, let bytes): appendToStream(stream, bytes)
        case .streamAborted(let stream): streamAborted(stream)
        case .submitterGone(let id): submitterGone(id)
        case .producer(let ticket, let request): handle(request, ticket)
        case .note(let ticket, let note, let replicas): append(note, ticket, minimumReplicas: replicas)
        case .connected(let connection, let capabilities, let remote, let tls, let facts):
            connected(connection, capabilities, remote: remote, tls: tls, facts)
        case .connectionFailed(let connection, let failure): connectionFailed(connection, failure)
        case .hostsFound(let upstream, let domain, let result): hostsFound(upstream, domain, result)
        case .domainFailed(let connection, let failure): domainFailed(connection, failure)
        case .dotSent(let connection): dotSent(connection)
        case .transactionEnded(let connection, let result): transactionEnded(connection, result)
        case .connectionClosed(let connection): connectionClosed(connection)
        case .addressFailed(let upstream, let address, let failure): addressFailed(address, of: upstream, failure)
        case .connectionSilent(let connection): connectionSilent(connection)
        case .transactionProgressed(let connection): outbound.recordProgress(on: connection, at: now.instant)
        case .connectionTokenExpiring(let connection): retireConnection(connection)
        case .feedback(let event): feedbackReceived(event)
        case .report(let ticket, let report): decide(report, ticket)
        case .eraseKept(let id): eraseKept(id)
        case .suppressions(let event): handle(event)
        case .command(let ticket, let command): self.handleCommand(ticket, command)
        case .record(let ticket, let key, let value, let expiry):
            writeRecords(ticket, [RecordWrite(key: key, value: value, expiry: expiry)])
        case .writeRecords(let ticket, let writes): writeRecords(ticket, writes)
        case .forgetNode(let ticket, let node, let acceptsLoss):
            forget(ticket, node, acceptsLoss: acceptsLoss)
        case .declareDisksLost(let ticket, let disks): declareDisksLost(ticket, disks)
        case .finalizeVersion(let ticket, let version, let reason): finalize(ticket, version, reason: reason)
        case .publishGossip(let key, let value): cluster.publishGossip(key, value)
        case .resetTrust(let upstream, let provider): resetTrust(of: upstream, at: provider)
        case .reconfigured(let new): reconfigure(new)
        case .drain: drain()
        case .sessionsEnded: sessionsEnded()
        case .drainTimedOut: drainTimedOut()
        case .resume: cancelDrain()
        case .timeAgreed(let isAgreed): clock.setAgreed(isAgreed)
        case .recordsCopied(let copied): recordsCopied(copied)
        case .stopSourcesUnreadable(let sources): setUnreadable(sources)
        case .tick: tick()
        }
        if !waits.gates.isEmpty { releaseGatedMail() }
        if duplicates.waitingResubmissions.beginReview(at: now.instant) { resolveWaitingResubmissions() }
        if !undecidedAccepts.isEmpty { reviewUndecidedAccepts() }
        if hasWaitingClients { reviewWaitingClients() }
        switch state {
        case .draining, .drained, .stalled: handOverIdleJournals()
        case .serving where journals.current == nil && journals.upcoming == nil: ensureCurrentJournal()
        case .starting, .serving: break
        }
    }

    /// When the host must send the next `.tick`, at the latest. Like every query that runs in each turn, this is `mutating`,
    /// because a non-mutating call would copy the replica state.
    package mutating func nextDeadline() -> Instant? {
        var next: Instant?

        next.bringForward(to: arrivals.nextDeadline)
        next.bringForward(to: duplicates.nextDeadline)
        if hasWaitingClients || !undecidedAccepts.isEmpty {
            next.bringForward(to: now.instant + Node.waitingClientsReviewInterval)
        }
        guard recovery.isOver else { return next }
        next.bringForward(to: cluster.deadline(at: now.instant))
        if draining.hasSpentHandoverBudget { next.bringForward(to: now.instant) }
        guard state == .serving else { return next }
        next.bringForward(to: queue.nextDue)
        next.bringForward(to: waits.upstreams.nextDeadline(at: now.instant))
        next.bringForward(to: kept.nextReview)
        next.bringForward(to: nextStallReview)
        if !waits.review.isDone || waits.stalled.uncheckedCount > 0 { next.bringForward(to: now.instant) }
        next.bringForward(to: waits.gates.nextDeadline)
        next.bringForward(to: nextDeliveryDeadline())
        next.bringForward(to: sharing.nextDeadline(router, cluster))
        next.bringForward(to: router.limits.nextDeadline(at: now.instant))
        return next
    }

    mutating func tick() {
        draining.tick()
        run(.tick)
        journals.checkReplicaSpace(cluster)
        updateLivePeers()
        watchDisks()
        pastCommits.sample(cluster, at: now.instant)
        exchangeRecords()
        shareRouting()
        reviewEgress()
        expireAccepts()
        watchAbility()
        if !delayedRetirements.isEmpty { endRetirementDelays() }
        duplicates.tick(journals, cluster, &turn)
        expireKeyLookups()
        if cluster.lastTimerSweepAt == now.instant { reviewKeyDirectory() }
        reviewCompaction()
        reviewDuplicates()
        guard state == .serving else { return }
        ensureCurrentJournal()
        if cluster.lastTimerSweepAt == now.instant { healJournals() }
        restartOutdatedJobs()
        reviewStalls()
        moveCongestedJobs()
        waits.review.recomputeDueTimes(in: &queue, clock, now)
        waits.review.continueScheduling(in: &queue)
        reviewKeptMail()
        waits.upstreams.tick(&queue, now)
        reviewStalledMessages()
        beginDueTries()
        for lane in outbound.upstreamIDs {
            jobs.tick(lane, at: now.instant)
            probeIfDue(lane)
            closeTimedOutConnections(lane)
            dispatchJobs(lane)
        }
    }

    func isMutationEnabled(_ mutation: Mutation) -> Bool { turn.isMutationEnabled(mutation) }
}

extension ClusterSettings {
    init(_ configuration: NodeConfiguration) {
        self.init(me: configuration.replica, incarnation: configuration.incarnation)
        lease = configuration.lease
        isFastFailover = configuration.isFastFailover
        healRate = configuration.healRate.bytes
        mutations = configuration.mutations
    }
}
