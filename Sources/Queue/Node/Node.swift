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
    package static let inlineLimit = 256 << 10
    /// If opening a journal takes longer, the node gives up on it and opens another.
    static let openingTimeout = Duration.seconds(3)
    /// An accept that is not committed within this time is answered with 451 and cancelled.
    static let acceptTimeout = Duration.seconds(30)

    var configuration: NodeConfiguration
    var random: SeededRandom
    var identifiers: ULIDGenerator
    let began: Instant

    var state = NodeStatus.State.starting
    var draining = Draining()
    /// The time of the event that is being handled.
    var present: Now
    var clock: ClockState
    var nextTicket: UInt64 = 1

    // The node's components, in the order in which a message passes through them.
    package var inbound: Inbound
    var journals = JournalTable()
    var storage = Storage()
    var cluster: ClusterNode
    var peers = SeenPeers()
    var members = Members()
    var queue = MessageQueue()
    var kept = KeptMail()
    var waits: Waits
    var router: Router
    var outbound: Outbound
    var egress = Egress()
    var transfers = Transfers()
    var shared: SharedState
    var statistics = Statistics()
    var flow = RecentFlow()
    var droppedReports = DroppedReports()
    var checks = UpstreamChecks()

    /// Forces an address-only layout, without which this module takes more than twice as long to compile.
    private let layout = AddressOnly()

    package init(configuration: NodeConfiguration, at now: Now) {
        self.configuration = configuration
        random = SeededRandom(seed: configuration.seed)
        identifiers = ULIDGenerator(seed: configuration.seed ^ 0x5bd1_e995)
        began = now.instant
        present = now
        inbound = Inbound(repeats: WaitingRepeats(at: now.instant), keys: KeyLookups(me: configuration.replica))
        shared = SharedState(configuration, at: now.instant)
        cluster = ClusterNode(settings: ClusterSettings(configuration), at: now.instant)
        router = Router(
            upstreams: configuration.upstreams, routes: configuration.routes,
            bounceUpstreams: configuration.bounces.upstreams, settings: configuration.routing,
            classifier: configuration.classifier, me: configuration.replica.description,
            start: configuration.incarnation)
        outbound = Outbound(lanes: Lanes(configuration.upstreams))
        outbound.hasFeedback = configuration.upstreams.contains(where: \.isConfirmed)
        waits = Waits(
            stalled: StalledMessages(upstreams: configuration.upstreams.count),
            lifetimes: Lifetimes(configuration))
        clock = ClockState(at: now)
        divideLimits(among: [configuration.replica.node], now)
    }

    package mutating func handle(_ event: NodeEvent, at now: Now, into effects: inout [NodeEffect]) {
        present = now
        if let step = clock.observe(now) {
            waits.review.recordClockStep(queue)
            effects.append(.note(.clockStepped(by: step)))
            shared.records.noteClockStep()
            applyRecords(now, &effects)
        }
        switch event {
        case .cluster(.received(.recordsDigest(let digest), from: let peer, _)):
            recordsDigestReceived(digest, from: peer, now, &effects)
        case .cluster(.received(.recordsDelta(let delta), from: let peer, _)):
            recordsDeltaReceived(delta, from: peer, now, &effects)
        case .cluster(.received(.maybeTaken(let fingerprints, let accepter), from: let peer, _)):
            acceptsReported(fingerprints, by: accepter, from: peer, now, &effects)
        case .cluster(.received(.taken(let journal, let messages), _, _)):
            acceptsConfirmed(messages, in: journal, now, &effects)
        case .cluster(.received(.findKey(let key), from: let peer, _)): findKey(key, for: peer, now, &effects)
        case .cluster(.received(.unknownKey(let key), from: let peer, _)): keyNotFound(key, at: peer, now, &effects)
        case .cluster(.versionActive(let version)): versionHeard(version, now, &effects)
        case .cluster(.disconnected(let peer, let end)):
            inbound.accepts.doubt(peer)
            run(.disconnected(peer, end), now, &effects)
            lostConnection(to: peer, end, now, &effects)
            reviewKeyDirectory(now, &effects)
        case .cluster(.greeted(let peer, let incarnation)):
            // The peer's previous process may have died without closing its connection.
            if cluster.isRestart(peer, incarnation) { inbound.accepts.doubt(peer) }
            inbound.reports.recordReturn(of: peer)
            // Redivide the sending limits at the next tick, so that this peer gets its share.
            shared.routing.next = now.instant
            run(.greeted(peer, incarnation: incarnation), now, &effects)
        case .cluster(let event):
            if case .stored = event { storage.watch.hasProgressed = true }
            run(event, now, &effects)
            if case .received(.pulse, _, _) = event { checkReplicaSpace() }
            if case .received(.pulseReply, _, _) = event, !members.hasMajority || peers.alive.isEmpty {
                watchPeers(now, &effects)
            }
        case .scanned(let journal, let scan, let frames, let isLast):
            scanned(journal, scan, frames, isLast: isLast, now, &effects)
        case .compacted(let journal, let end, let failure):
            compacted(journal, upTo: end, failure: failure, now, &effects)
        case .eventsCollected(let journal, let end): eventsCollected(in: journal, upTo: end, now, &effects)
        case .compactJournals: compactPromptly(ownedOnly: false, now, &effects)
        case .compactOwnedJournals: compactPromptly(ownedOnly: true, now, &effects)
        case .recordsStored(let version): recordsStored(version, now, &effects)
        case .diskMarked(let version): diskMarked(version, now, &effects)
        case .diskFull:
            storage.watch.lastFull = now.instant
            setDiskLow(true, &effects)
        case .diskSpace(let free, let total): diskSpace(free: free, total: total, now, &effects)
        case .unreadable(let journal, let message, let reason):
            unreadable(journal, message, reason, now, &effects)
        case .contentRead(let ticket, let bytes): contentRead(ticket, bytes, now, &effects)
        case .submitted(let ticket, let submission): submitted(ticket, submission, now, &effects)
        case .streamed(let stream, let bytes): streamed(stream, bytes, now, &effects)
        case .streamAborted(let stream): streamAborted(stream, now, &effects)
        case .submitterGone(let id): submitterGone(id, now, &effects)
        case .producer(let ticket, let request): handle(request, ticket, now, &effects)
        case .connected(let connection, let capabilities, let remote, let tls, let facts):
            connected(connection, capabilities, remote: remote, tls: tls, facts, now, &effects)
        case .connectionFailed(let connection, let failure): connectionFailed(connection, failure, now, &effects)
        case .hostsFound(let upstream, let domain, let result): hostsFound(upstream, domain, result, now, &effects)
        case .domainFailed(let connection, let failure): domainFailed(connection, failure, now, &effects)
        case .dotSent(let connection): dotSent(connection, now, &effects)
        case .transactionEnded(let connection, let result): transactionEnded(connection, result, now, &effects)
        case .connectionClosed(let connection): connectionClosed(connection, now, &effects)
        case .connectionSilent(let connection): connectionSilent(connection, now, &effects)
        case .transactionProgressed(let connection): outbound.update(connection) { $0.lastProgress = now.instant }
        case .connectionExpired(let connection): retire(connection, now, &effects)
        case .feedback(let event): feedbackReceived(event, now, &effects)
        case .claim(let ticket, let claim): decide(claim, ticket, now, &effects)
        case .eraseKept(let id): eraseKept(id, now, &effects)
        case .suppressions(let event): handle(event, now, &effects)
        case .command(let ticket, let command): self.command(ticket, command, now, &effects)
        case .record(let ticket, let key, let value, let expiry):
            record(ticket, [RecordWrite(key: key, value: value, expiry: expiry)], by: "", now, &effects)
        case .records(let ticket, let writes, let by): record(ticket, writes, by: by, now, &effects)
        case .forget(let ticket, let node, let acceptsLoss):
            forget(ticket, node, acceptsLoss: acceptsLoss, now, &effects)
        case .giveUp(let ticket, let disks): giveUp(ticket, disks, now, &effects)
        case .finalize(let ticket, let version, let reason): finalize(ticket, version, reason: reason, now, &effects)
        case .describe(let key, let value): cluster.describe(key, value)
        case .resetTrust(let upstream, let provider): resetTrust(of: upstream, at: provider, now, &effects)
        case .reconfigured(let new): reconfigure(new, now, &effects)
        case .drain: drain(now, &effects)
        case .sessionsEnded: sessionsEnded(now, &effects)
        case .drainTimedOut: drainTimedOut(now, &effects)
        case .resume: resume(now, &effects)
        case .timeAgreed(let isAgreed): clock.isAgreed = isAgreed
        case .tick: tick(now, &effects)
        }
        if !waits.destinations.isEmpty || !waits.destinations.failedProbes.isEmpty { attendDestinations(now, &effects) }
        if inbound.repeats.beginReview(at: now.instant) { reviewRepeats(now, &effects) }
        switch state {
        case .draining, .drained, .stalled: handOver(now, &effects)
        case .serving where journals.current == nil && journals.upcoming == nil: moveOn(now, &effects)
        case .starting, .serving: break
        }
    }

    /// When the host must send the next `.tick`, at the latest. Like every query that runs in each turn, this is `mutating`,
    /// because a non-mutating call would copy the replica state.
    package mutating func nextDeadline() -> Instant? {
        var next: Instant?
        func consider(_ at: Instant?) {
            if let at, next.map({ at < $0 }) ?? true { next = at }
        }
        consider(inbound.arrivals.uncommitted.first?.deadline)
        consider(inbound.repeats.nextDeadline)
        consider(inbound.keys.nextDeadline)
        consider(inbound.reports.nextDeadline)
        guard storage.recovery.isOver else { return next }
        consider(cluster.deadline(at: present.instant))
        if draining.isPaused { consider(present.instant) }
        guard state == .serving else { return next }
        consider(queue.nextDue)
        consider(waits.upstreams.nextDeadline(at: present.instant))
        consider(kept.nextReview)
        consider(stallDeadline)
        if !waits.review.isDone || waits.stalled.left > 0 { consider(present.instant) }
        consider(waits.destinations.failedProbes.isEmpty ? waits.destinations.nextProbe : present.instant)
        for index in outbound.lanes.indices {
            consider(nextProbe(index))
            if outbound.lanes[index].isDirect { consider(directDeadline(index)) }
            consider(outbound.lanes[index].retriesPausedUntil)
            if outbound.lanes[index].isPaused { consider(present.instant) }
            if outbound.lanes[index].hasReady() { consider(router.monitor.health[index].holdOpeningUntil) }
            // A rate-limited job whose wait has already ended is waiting for a connection, so it needs no deadline.
            if let at = outbound.lanes[index].nextPaced(), at > present.instant { consider(at) }
            consider(outbound.nextIdleTimeout(index)?.at)
        }
        consider(sharingDeadline)
        consider(router.limits.nextDeadline(at: present.instant))
        return next
    }

    mutating func tick(_ now: Now, _ effects: inout [NodeEffect]) {
        draining.released = 0
        run(.tick, now, &effects)
        checkReplicaSpace()
        watchPeers(now, &effects)
        watchDisks(now, &effects)
        storage.pastCommits.sample(cluster, at: now.instant)
        exchangeRecords(now, &effects)
        shareRouting(now, &effects)
        reviewEgress(now, &effects)
        expireAccepts(now, &effects)
        doubtSilentPeers(now, &effects)
        inbound.reports.tick(at: now.instant)
        expireKeyLookups(now, &effects)
        if cluster.sweptAt == now.instant { reviewKeyDirectory(now, &effects) }
        reviewCompaction(now, &effects)
        reviewDuplicates(now, &effects)
        guard state == .serving else { return }
        moveOn(now, &effects)
        if cluster.sweptAt == now.instant { heal(now, &effects) }
        reviewJobs(now, &effects)
        reviewStalls(now, &effects)
        moveCongestedJobs(now, &effects)
        waits.review.reviewMessages(in: &queue, clock, now)
        reviewKeptMail(now, &effects)
        waits.upstreams.tick(&queue, now)
        attendStalled(now, &effects)
        beginDueTries(now, &effects)
        for lane in outbound.lanes.indices {
            outbound.lanes[lane].tick(at: now.instant)
            probe(lane, now, &effects)
            closeIdle(lane, now, &effects)
            pump(lane, now, &effects)
        }
    }

    /// Whether this safety check is disabled. Only tests and `ops/mutants` disable any.
    func has(_ mutation: Mutation) -> Bool { cluster.settings.has(mutation) }

    mutating func ticket() -> Ticket {
        nextTicket += 1
        // The highest bit distinguishes the node's own tickets from the host's, which count from 1.
        return Ticket(nextTicket | 1 << 63)
    }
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
