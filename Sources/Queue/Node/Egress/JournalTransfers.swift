internal import Cluster
internal import Primitives
internal import Routing

/// The journals that change owners because their mail is stranded (`protocol.md`, 'Egress failover').
struct JournalTransfers: Sendable {
    /// A journal that is being handed over.
    struct Transfer: Sendable {
        let successor: ReplicaID
        /// When new deliveries from the journal were paused; nil while it is still being sealed or copied to the successor.
        var pausedSince: Instant?
    }

    struct FormerOwner: Sendable {
        let lostAt: Instant
        /// Whether a later owner has delivered some of the journal's mail.
        var hasDeliverySince = false
    }

    /// Every replica derives this from the frames.
    private struct TakeoverHistory: Sendable {
        /// The takeovers since the journal's last delivery.
        var takeovers = 0
        /// By node name.
        var formerOwners: [String: FormerOwner] = [:]
    }

    /// Limits the size of the gossip record.
    private static let maximumTransfers = 16
    /// The minimum *tenure*, the time for which an owner keeps a journal before transferring it. It makes mail move in batches.
    private static let minimumOwnershipTime = Duration.seconds(3)
    /// Transferring the current journal opens a new one, and one deferred message can keep a journal alive for days. To limit the
    /// number of journals, the current journal's tenure grows by this much for each journal that this node holds.
    private static let extraTenurePerHeldJournal = Duration.milliseconds(100)
    /// The tenure of a journal that has delivered nothing since its takeover. Repeated takeovers double it, up to four times.
    private static let tenureWithoutDelivery = Duration.seconds(8)
    /// How long a nomination stays in the report after the release. Gossip keeps only the latest report, which a busy peer
    /// may miss.
    private static let nominationLifetime = Duration.seconds(10)

    private var running: [JournalID: Transfer] = [:]
    private var takeoverHistories: [JournalID: TakeoverHistory] = [:]
    /// The nominations for journals that this node has just released.
    private var released: [(nomination: EgressReport.SuccessorNomination, at: Instant)] = []
    /// The latest nomination for each journal, kept until this node has taken the journal over and retried its stranded mail.
    private(set) var pendingNominations: [JournalID: EgressReport.SuccessorNomination] = [:]
    /// The epoch of the last nomination whose mail this node retried.
    private var retriedEpochs: [JournalID: UInt64] = [:]

    var rescueWatch = RescueWatch()

    var isEmpty: Bool { running.isEmpty }
    var all: [(key: JournalID, value: Transfer)] { running.sorted { $0.key < $1.key } }

    func contains(_ id: JournalID) -> Bool { running[id] != nil }
    func successor(of id: JournalID) -> ReplicaID? { running[id]?.successor }

    /// Whether the journal starts no deliveries, because it is about to be released.
    func isPaused(_ id: JournalID) -> Bool { !running.isEmpty && running[id]?.pausedSince != nil }

    mutating func recordTakeover(of id: JournalID, from owner: String, at now: Instant) {
        takeoverHistories[id, default: TakeoverHistory()].takeovers += 1
        takeoverHistories[id]?.formerOwners[owner] = FormerOwner(lostAt: now)
    }

    mutating func forget(_ id: JournalID) {
        takeoverHistories[id] = nil
        pendingNominations[id] = nil
        retriedEpochs[id] = nil
    }

    // MARK: Tenure

    var hasTakeoverHistory: Bool { !takeoverHistories.isEmpty }

    mutating func resetTakeoverHistory(of id: JournalID) { takeoverHistories[id] = nil }

    mutating func recordDelivery(from id: JournalID) {
        guard let history = takeoverHistories[id], history.takeovers > 0 else { return }
        takeoverHistories[id] = TakeoverHistory(
            formerOwners: history.formerOwners.mapValues { FormerOwner(lostAt: $0.lostAt, hasDeliverySince: true) })
    }

    func formerOwners(of id: JournalID) -> [String: FormerOwner] { takeoverHistories[id]?.formerOwners ?? [:] }

    /// - Parameter heldJournals: For the journal that takes new mail, how many this node holds; otherwise 0.
    func hasOwnedLongEnough(
        _ id: JournalID, ownedFor time: Duration, heldJournals: Int, hasUncertainMail: @autoclosure () -> Bool
    ) -> Bool {
        guard let takeovers = takeoverHistories[id]?.takeovers, takeovers > 0 else {
            return time >= max(Self.minimumOwnershipTime, Self.extraTenurePerHeldJournal * heldJournals)
        }
        // A rolling restart during an outage causes a few takeovers, which should not delay the handover further.
        guard time >= Self.tenureWithoutDelivery * (1 << min(max(takeovers - 3, 0), 4)) else { return false }
        // Each takeover restarts the wait for late outcomes, so a journal that kept moving would never retry uncertain mail.
        return takeovers <= 7 || time >= Node.lateOutcomeTimeout + .minutes(1) || !hasUncertainMail()
    }

    // MARK: Handing over

    func mayBegin(_ id: JournalID) -> Bool { running.count < Self.maximumTransfers && !contains(id) }

    mutating func begin(_ id: JournalID, to successor: ReplicaID) {
        assert(mayBegin(id))
        running[id] = Transfer(successor: successor)
    }

    mutating func pause(_ id: JournalID, at now: Instant) { running[id]?.pausedSince = now }
    mutating func end(_ id: JournalID) -> Transfer? { running.removeValue(forKey: id) }
    mutating func endAll() { running = [:] }

    var recentReleases: [EgressReport.SuccessorNomination] { released.map(\.nomination) }

    mutating func recordRelease(_ nomination: EgressReport.SuccessorNomination, at now: Instant) {
        released = released.suffix(Self.maximumTransfers - 1) + [(nomination, now)]
    }

    mutating func expireReleases(at now: Instant) { released.removeAll { now - $0.at >= Self.nominationLifetime } }

    // MARK: Taking over

    /// Returns false if the nomination is outdated.
    mutating func add(offer: EgressReport.SuccessorNomination) -> Bool {
        let id = offer.journal
        guard offer.epoch >= pendingNominations[id]?.epoch ?? 0, offer.epoch > retriedEpochs[id] ?? 0 else {
            return false
        }
        pendingNominations[id] = offer
        return true
    }

    mutating func complete(_ offer: EgressReport.SuccessorNomination) {
        pendingNominations[offer.journal] = nil
        retriedEpochs[offer.journal] = offer.epoch
    }

    func hasOwnedLongEnough(
        _ id: JournalID, _ queue: borrowing MessageQueue, _ journals: JournalTable, _ cluster: ClusterNode, _ now: Now
    ) -> Bool {
        guard cluster.isActiveOwner(id), let wonAt = journals[id]?.ownedSince else { return false }
        return hasOwnedLongEnough(
            id, ownedFor: now.instant - wonAt, heldJournals: id == journals.current ? journals.all.count : 0,
            hasUncertainMail: journals.unfinished(in: id, queue).contains { queue[$0].isUncertain })
    }

    mutating func cancel(_ id: JournalID, _ queue: inout MessageQueue, _ journals: JournalTable) {
        guard end(id)?.pausedSince != nil else { return }
        for key in journals.unfinished(in: id, queue) { queue.schedule(key) }
    }

    func nominations(_ journals: JournalTable, _ router: Router, _ egress: EgressFailover) -> [EgressReport
        .SuccessorNomination]
    {
        let paused = all.filter { $0.value.pausedSince != nil }
        return recentReleases + paused.map { nomination(of: $1.successor, for: $0, journals, router, egress) }
    }

    func nomination(
        of successor: ReplicaID, for id: JournalID, _ journals: JournalTable, _ router: Router, _ egress: EgressFailover
    ) -> EgressReport.SuccessorNomination {
        EgressReport.SuccessorNomination(
            journal: id, epoch: journals.epoch(of: id), successor: successor.node,
            upstreamsToRetry: egress.deferringUpstreams(of: id).map { router.upstreams[$0].name })
    }

    mutating func adopt(_ nomination: EgressReport.SuccessorNomination, _ cluster: inout ClusterNode) {
        let id = nomination.journal
        guard let successor = cluster.journals[id]?.replicas.first(where: { $0.node == nomination.successor }),
            add(offer: nomination)
        else { return }
        cluster.nominate(successor, for: id, after: nomination.epoch)
    }

    /// Retries at once the recipients that were deferred because an upstream was faulty on the former owner. This applies whichever
    /// node won the claim, and even if the nomination arrives after the takeover.
    mutating func retryStranded(
        _ queue: inout MessageQueue, _ journals: JournalTable, _ cluster: ClusterNode, _ now: Now
    ) {
        let won = pendingNominations.values.filter {
            cluster.isActiveOwner($0.journal) && journals[$0.journal]?.isTakenOver == true
                && journals.epoch(of: $0.journal) > $0.epoch
        }
        // One journal per turn, because this looks at all its messages.
        guard let offer = won.min(by: { $0.journal < $1.journal }) else { return }
        complete(offer)
        for key in journals.unfinished(in: offer.journal, queue) where !queue[key].isUncertain {
            for position in queue[key].recipients.indices {
                let recipient = queue[key].recipients[position]
                guard case .waiting(let due) = recipient.state, due > now.instant,
                    offer.upstreamsToRetry.contains(recipient.upstream)
                else { continue }
                let rescue = EgressReport.Rescue(
                    journal: offer.journal, upstream: recipient.upstream, refusal: recipient.lastReply)
                rescueWatch.watch(position, of: queue[key].id, as: rescue, at: now.instant)
                queue[key].wait(position, until: now.instant)
                queue.schedule(key)
            }
        }
    }

    /// A job that is leaving a stalled upstream goes on during a handover: the next owner would begin with the same stall.
    func waitsForJournal(
        _ key: JobKey, at lane: UpstreamID, _ jobs: borrowing JobTable, _ queue: borrowing MessageQueue
    ) -> Bool {
        let (message, stalled) = jobs.read(key) { ($0.message, $0.stalledUpstreams) }
        let journal = queue[message].journal
        return isPaused(journal) && (stalled == 0 || stalled.has(upstream: lane))
    }
}
