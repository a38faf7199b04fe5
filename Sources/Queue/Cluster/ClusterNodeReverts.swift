package import Primitives

/// The state of a node's watch for disks that went back to an earlier state, its own included.
struct RevertWatch: Sendable {
    static let storeInterval = Duration.seconds(1)

    var progress: DiskProgress
    /// The runs that are synced to this disk. Only these are announced.
    var announced: [ProgressMark]
    /// The latest state that was given to the disk, and when, if the disk has not confirmed it yet.
    var stored: DiskProgress
    var storingSince: Instant?
    var nextStore: Instant
    var hasWritten = false

    /// The nodes that have recorded a mark of this process, and thus found the disk's earlier runs complete or repaired.
    var confirmed: Set<String> = []
    /// For each reverted peer, the lost mark for which this node has already rescued its copies.
    var rescued: [ReplicaID: ProgressMark] = [:]
    /// For each node, the journals of this disk that its last report did not know.
    var unknownTo: [String: Set<JournalID>] = [:]

    /// After a start or an isolation, the node waits for these nodes' reports, but only until the end of `wait`.
    var unheard: Set<String> = []
    var wait: Range<Instant>
    var lastContact: Instant
}

/// Detection and repair of reverted disks (`protocol.md`, 'Reverted disk').
///
/// Each node announces how far its disk has got, and stores what its peers announce. A peer that remembers more than the disk
/// itself is a *witness* of a revert.
extension ClusterNode {
    /// Restores the stored progress, and starts the watch. Call it after `recover(acquainted:)`.
    package mutating func recover(_ stored: DiskProgress, previousIncarnation: UInt64, at now: Instant) {
        var progress = stored
        progress.beginRun(settings.incarnation, after: previousIncarnation)
        reverts = RevertWatch(
            progress: progress, announced: stored.runs, stored: stored, nextStore: now, wait: now..<now,
            lastContact: now)
        beginWait(at: now)
    }

    /// Records the wall time of the effect `reverted`, which the core cannot read.
    package mutating func dateRevert(_ time: WallTime) { reverts?.progress.revertedAt = time }

    /// Whether the journal is older than this disk's last revert, which may therefore have deleted the local copy.
    func mayHaveLost(_ journal: JournalID) -> Bool {
        guard let time = reverts?.progress.revertedAt, !settings.has(.revertedJournalUnknown) else { return false }
        return journal.ulid.time < time || journal.ulid.time.agrees(with: time)
    }

    // MARK: Waiting for witnesses

    /// The end of the wait for absent peers' reports; nil if the node is not waiting.
    func waitEnd(at now: Instant) -> Instant? {
        guard reverts?.unheard.isEmpty == false, let end = reverts?.wait.upperBound, now < end else { return nil }
        return end
    }

    private mutating func beginWait(at now: Instant) {
        guard !settings.has(.noWitnessWait) else { return }
        let (nodes, end) = (Set(presentDisks.keys), now + min(settings.lease, .seconds(2)))
        reverts?.unheard = nodes
        reverts?.wait = now..<end
        nextPulse = now
    }

    /// Call it before anything from a peer is handled. After a silence, any disk may have been reverted meanwhile.
    mutating func noteContact(at now: Instant) {
        guard let last = reverts?.lastContact else { return }
        reverts?.lastContact = now
        if now - last > settings.lease { beginWait(at: now) }
    }

    /// Whether the peer message could truncate or delete a local copy. That must wait until the disks are checked for reverts.
    func mayDestroyCopy(_ message: Message) -> Bool {
        switch message {
        case .append(let append):
            journals[append.journal].map { !$0.copy.isEmpty && $0.copy.lastEpoch < append.epoch } ?? false
        case .bury(let journal, _), .buried(let journal): journals[journal] != nil
        case .fetched: true
        case .claimAnswers(let answers): answers.items.contains { journals[$0.journal]?.copy.isEmpty == false }
        default: false
        }
    }

    // MARK: Reports

    func progressReport(for peer: ReplicaID, answering pulse: Pulse) -> ProgressReport? {
        guard let reverts else { return nil }
        let isConfirmed = reverts.confirmed.contains(peer.node)
        return ProgressReport(
            runs: isConfirmed ? reverts.announced.suffix(1) : reverts.announced, lost: reverts.stored.lost,
            uncheckedVotes: isConfirmed ? [] : reverts.progress.uncheckedVotes.sorted(),
            seen: reverts.progress.peers[peer] ?? .zero,
            unknown: pulse.renewals.filter { $0.epoch == 0 && journals[$0.journal]?.isBlank ?? true }.map(\.journal))
    }

    /// Older releases send no report.
    mutating func handle(
        _ report: ProgressReport?, from peer: ReplicaID, incarnation: UInt64, _ turn: inout ClusterTurn
    ) {
        guard reverts != nil else { return }
        reverts?.unheard.remove(peer.node)
        if let report {
            checkOwnDisk(against: report.seen, of: peer, &turn)
            checkDisk(of: peer, incarnation: incarnation, report, &turn)
            buryForgotten(report.unknown, reportedBy: peer, &turn)
        }
        guard report.map({ $0.seen.incarnation == settings.incarnation }) ?? true else { return }
        reverts?.confirmed.insert(peer.node)
        if isConfirmedByAll { reverts?.progress.uncheckedVotes = [] }
    }

    private var isConfirmedByAll: Bool { reverts?.confirmed.isSuperset(of: presentDisks.keys) ?? true }

    mutating func noteVotes(in voted: [JournalID]) {
        guard !isConfirmedByAll, let lost = reverts?.progress.lost, let count = reverts?.progress.uncheckedVotes.count
        else {
            return
        }
        let votes = voted.map { UncheckedVote(journal: $0, incarnation: settings.incarnation, lost: lost) }
        reverts?.progress.uncheckedVotes.formUnion(votes.prefix(max(0, DiskProgress.maximumVotes - count)))
    }

    private mutating func checkOwnDisk(against seen: ProgressMark, of witness: ReplicaID, _ turn: inout ClusterTurn) {
        guard let progress = reverts?.progress, !progress.runs.reach(seen), seen > progress.lost else { return }
        guard seen.incarnation != settings.incarnation else {
            return turn.ask(
                .stop("node \(witness.node) has seen a later state of this process: a snapshot was resumed"))
        }
        reverts?.progress.lost = seen
        // The copies' damage marks must reach the disk first, because the witness stops objecting once `lost` is announced.
        reverts?.nextStore = turn.now + RevertWatch.storeInterval
        turn.effects.append(.reverted(witness: witness))
        guard !settings.has(.revertedVotes) else { return }
        for journal in journals.keys { journals[journal]?.distrustCopy(&turn) }
    }

    private mutating func checkDisk(
        of peer: ReplicaID, incarnation: UInt64, _ report: ProgressReport, _ turn: inout ClusterTurn
    ) {
        guard let latest = report.runs.last, let since = reverts?.wait.lowerBound else { return }
        let seen = reverts?.progress.peers[peer] ?? .zero
        // Within one process, a lower mark is only a delayed message.
        if seen.incarnation != incarnation, !report.runs.reach(seen) {
            if reverts?.rescued.updateValue(seen, forKey: peer) != seen {
                for journal in report.journalsVotedIn(after: seen) {
                    journals[journal]?.rescueCopy(unlessCaughtUpSince: since, &turn)
                }
            }
            guard seen <= report.lost else { return }
        }
        reverts?.progress.peers[peer] = max(seen, latest)
    }

    /// Ends the journals that a revert has brought back and that no claim can end, for example because this disk was still joining.
    private mutating func buryForgotten(_ unknown: [JournalID], reportedBy peer: ReplicaID, _ turn: inout ClusterTurn) {
        let candidates = unknown.filter(mayHaveLost)
        reverts?.unknownTo[peer.node] = Set(candidates)
        for journal in candidates
        where presentDisks.keys.allSatisfy({ reverts?.unknownTo[$0]?.contains(journal) == true }) {
            guard journals[journal]?.isOutdated == true else { continue }
            journals[journal]?.markObsolete(rescuing: true, &turn)
            buryIfRetired(journal, &turn)
        }
    }

    // MARK: Storing

    mutating func storeProgressIfDue(_ turn: inout ClusterTurn) {
        guard var watch = reverts, !presentDisks.isEmpty, watch.storingSince == nil, turn.now >= watch.nextStore else {
            return
        }
        if watch.hasWritten { watch.progress.runs[watch.progress.runs.count - 1].step += 1 }
        guard watch.progress != watch.stored else { return }
        (watch.stored, watch.storingSince, watch.hasWritten) = (watch.progress, turn.now, false)
        reverts = watch
        turn.ask(disk: .storeProgress(watch.progress))
    }

    mutating func progressStored(at now: Instant) {
        guard var watch = reverts, let since = watch.storingSince.take() else { return }
        watch.announced = watch.stored.runs
        // Leave a slow disk most of its time for mail. A longer interval would leave more reverts without a witness.
        watch.nextStore = max(watch.nextStore, since + max(RevertWatch.storeInterval, (now - since) * 4))
        reverts = watch
    }
}

extension Replica {
    fileprivate var isBlank: Bool { copy.isEmpty && opening == nil }
    /// Whether the copy may have lost frames, and no owner has confirmed it since the start.
    fileprivate var isOutdated: Bool { !copy.isWhole && caughtUpAt == nil }

    /// - Parameter rescuing: It is not certain that the journal was retired, so its unfinished messages must be checked.
    mutating func markObsolete(rescuing: Bool, _ turn: inout ClusterTurn) {
        if rescuing, !copy.isEmpty { turn.ask(disk: .rescue(journal)) }
        isObsolete = true
    }

    /// Marks the copy of a reverted disk as not whole, unless an owner has confirmed it since the start.
    mutating func distrustCopy(_ turn: inout ClusterTurn) {
        guard caughtUpAt == nil, copy.isWhole else { return }
        if isClaiming { giveUp(&turn) }
        copy.isWhole = false
        turn.ask(disk: .damaged(journal))
    }

    /// Sets the copy aside, because a reverted disk has voted in the journal. The journal may have continued without frames
    /// that are committed here, even in an epoch that this copy has too, so log matching cannot repair the copy.
    fileprivate mutating func rescueCopy(unlessCaughtUpSince since: Instant, _ turn: inout ClusterTurn) {
        guard owner == nil, !copy.isEmpty, caughtUpAt.map({ $0 < since }) ?? true else { return }
        if isClaiming { giveUp(&turn) }
        copy.isWhole = false
        turn.ask(disk: .damaged(journal))
        turn.ask(disk: .rescue(journal))
        (committed, settled) = (0, 0)
        cut(to: 0, &turn)
    }
}
