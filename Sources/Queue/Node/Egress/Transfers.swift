internal import Primitives

/// The journals that change owners because their mail is stranded (`protocol.md`, 'Egress failover').
struct Transfers: Sendable {
    /// A journal that is being handed over.
    struct Transfer: Sendable {
        let successor: ReplicaID
        /// When new deliveries from the journal were paused; nil while it is still being sealed or copied to the successor.
        var pausedSince: Instant?
    }

    /// The takeovers of a journal since its last delivery. Every replica derives this from the frames.
    private struct Turnover: Sendable {
        var takeovers = 0
        /// When each former owner lost the journal, by node name.
        var formerOwners: [String: Instant] = [:]
    }

    /// Limits the size of the gossip record.
    private static let maximumTransfers = 16
    /// The minimum *tenure*, the time for which an owner keeps a journal before transferring it. It makes mail move in batches.
    private static let minimumTenure = Duration.seconds(3)
    /// Transferring the current journal opens a new one, and one deferred message can keep a journal alive for days. To limit the
    /// number of journals, the current journal's tenure grows by this much for each journal that this node holds.
    private static let tenurePerJournal = Duration.milliseconds(100)
    /// The tenure of a journal that has delivered nothing since its takeover. Repeated takeovers double it, up to four times.
    private static let fruitlessTenure = Duration.seconds(8)
    /// How long a nomination stays in the report after the release. Gossip keeps only the latest report, which a busy peer
    /// may miss.
    private static let nominationMemory = Duration.seconds(10)

    private var running: [JournalID: Transfer] = [:]
    private var turnover: [JournalID: Turnover] = [:]
    /// The nominations for journals that this node has just released.
    private var released: [(nomination: EgressReport.Nomination, at: Instant)] = []
    /// The latest nomination for each journal, kept until this node has taken the journal over and retried its stranded mail.
    private(set) var offers: [JournalID: EgressReport.Nomination] = [:]
    /// The epoch of the last nomination whose mail this node retried.
    private var retriedEpochs: [JournalID: UInt64] = [:]

    var isEmpty: Bool { running.isEmpty }
    var all: [(key: JournalID, value: Transfer)] { running.sorted { $0.key < $1.key } }

    func contains(_ id: JournalID) -> Bool { running[id] != nil }
    func successor(of id: JournalID) -> ReplicaID? { running[id]?.successor }

    /// Whether the journal starts no deliveries, because it is about to be released.
    func isPaused(_ id: JournalID) -> Bool { !running.isEmpty && running[id]?.pausedSince != nil }

    mutating func recordTakeover(of id: JournalID, from owner: String, at now: Instant) {
        turnover[id, default: Turnover()].takeovers += 1
        turnover[id]?.formerOwners[owner] = now
    }

    mutating func forget(_ id: JournalID) {
        turnover[id] = nil
        offers[id] = nil
        retriedEpochs[id] = nil
    }

    // MARK: Tenure

    var hasTurnover: Bool { !turnover.isEmpty }

    mutating func resetTurnover(of id: JournalID) { turnover[id] = nil }

    func formerOwners(of id: JournalID) -> [String: Instant] { turnover[id]?.formerOwners ?? [:] }

    /// - Parameter heldJournals: For the journal that takes new mail, how many this node holds; otherwise 0.
    func hasServedTenure(
        _ id: JournalID, ownedFor time: Duration, heldJournals: Int, hasUncertainMail: @autoclosure () -> Bool
    ) -> Bool {
        guard let takeovers = turnover[id]?.takeovers else {
            return time >= max(Self.minimumTenure, Self.tenurePerJournal * heldJournals)
        }
        // A rolling restart during an outage causes a few takeovers, which should not delay the handover further.
        guard time >= Self.fruitlessTenure * (1 << min(max(takeovers - 3, 0), 4)) else { return false }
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

    var recentReleases: [EgressReport.Nomination] { released.map(\.nomination) }

    mutating func recordRelease(_ nomination: EgressReport.Nomination, at now: Instant) {
        released = released.suffix(Self.maximumTransfers - 1) + [(nomination, now)]
    }

    mutating func expireReleases(at now: Instant) { released.removeAll { now - $0.at >= Self.nominationMemory } }

    // MARK: Taking over

    /// Returns false if the nomination is outdated.
    mutating func add(offer: EgressReport.Nomination) -> Bool {
        let id = offer.journal
        guard offer.epoch >= offers[id]?.epoch ?? 0, offer.epoch > retriedEpochs[id] ?? 0 else { return false }
        offers[id] = offer
        return true
    }

    mutating func complete(_ offer: EgressReport.Nomination) {
        offers[offer.journal] = nil
        retriedEpochs[offer.journal] = offer.epoch
    }
}
