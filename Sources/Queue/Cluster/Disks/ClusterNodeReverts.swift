package import Primitives

/// The state for detecting reverted disks, this node's or a peer's. A disk is reverted when it returns to an earlier state.
struct DiskRevertDetector: Sendable {
    static let storeInterval = Duration.seconds(1)

    var progress: DiskProgress
    /// The entries of `progress.runs` that are synced to this disk. Only these are announced to peers.
    var announcedMarks: [ProgressMark]
    /// The progress most recently submitted for writing. While that write is in flight, `storingSince` is its start time.
    var lastSubmittedProgress: DiskProgress
    var storingSince: Instant?
    var nextProgressWriteAt: Instant
    var hasWritten = false

    /// Peers that have recorded a progress mark of this process, which shows that they found no unrepaired revert of this disk.
    var confirmingPeers: Set<String> = []
    /// For each reverted peer, the progress mark that its disk lost. An entry means that `setCopyAsideForRequeue` has
    /// run for that revert.
    var rescuedRevertMarks: [ReplicaID: ProgressMark] = [:]
    /// For each peer, the local journals that its last progress report listed as unknown.
    var unknownJournalsByPeer: [String: Set<JournalID>] = [:]

    /// The peers whose progress reports this node awaits after starting or being isolated. It gives up at the end of
    /// `reportWaitPeriod`.
    var awaitedPeers: Set<String> = []
    var reportWaitPeriod: Range<Instant>
    var lastContact: Instant
}

/// Detection and repair of reverted disks (`protocol.md`, 'Reverted disk').
///
/// Each node announces its disk's latest `ProgressMark`, and stores the marks that its peers announce. A peer that has stored a
/// mark which the disk itself no longer has is a *witness* of a revert.
extension ClusterNode {
    /// Restores the stored progress, and starts revert detection. Call it after `recover(acquainted:)`.
    package mutating func recover(_ stored: DiskProgress, previousIncarnation: UInt64, at now: Instant) {
        var progress = stored
        progress.beginRun(settings.incarnation, after: previousIncarnation)
        revertWatch = DiskRevertDetector(
            progress: progress, announcedMarks: stored.lastMarksOfRuns, lastSubmittedProgress: stored,
            nextProgressWriteAt: now, reportWaitPeriod: now..<now,
            lastContact: now)
        beginWaitingForReports(at: now)
    }

    /// Records when a revert was detected (the effect `reverted`). `ClusterNode` cannot read the wall clock itself.
    package mutating func recordRevertTime(_ time: WallTime) { revertWatch?.progress.revertedAt = time }

    /// Whether the journal is older than this disk's last revert, which may therefore have deleted the local copy.
    func mayHaveLostCopy(_ journal: JournalID) -> Bool {
        guard let time = revertWatch?.progress.revertedAt, !settings.has(.revertedJournalUnknown) else { return false }
        return journal.ulid.time < time || journal.ulid.time.agrees(with: time)
    }

    /// Whether this disk's last revert may have brought the copy back. It has not if the copy was whole again before this start.
    func mayHaveRestoredCopy(_ journal: JournalID) -> Bool {
        mayHaveLostCopy(journal) && journals[journal]?.copy.isNewlyDamaged == false
    }

    // MARK: Waiting for witnesses

    /// The end of the wait for absent peers' reports; nil if the node is not waiting.
    func reportWaitEnd(at now: Instant) -> Instant? {
        guard revertWatch?.awaitedPeers.isEmpty == false, let end = revertWatch?.reportWaitPeriod.upperBound, now < end
        else { return nil }
        return end
    }

    private mutating func beginWaitingForReports(at now: Instant) {
        guard !settings.has(.noWitnessWait) else { return }
        let (nodes, end) = (Set(currentDisksByNode.keys), now + min(settings.lease, .seconds(2)))
        revertWatch?.awaitedPeers = nodes
        revertWatch?.reportWaitPeriod = now..<end
        nextHeartbeat = now
    }

    /// Call this before any peer event. After a lease without contact a disk may have been reverted, so it awaits reports again.
    mutating func recordContact(at now: Instant) {
        guard let last = revertWatch?.lastContact else { return }
        revertWatch?.lastContact = now
        if now - last > settings.lease { beginWaitingForReports(at: now) }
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

    func progressReport(for peer: ReplicaID, answering pulse: Heartbeat) -> ProgressReport? {
        guard let revertWatch else { return nil }
        let isConfirmed = revertWatch.confirmingPeers.contains(peer.node)
        return ProgressReport(
            lastMarksOfRuns: isConfirmed ? revertWatch.announcedMarks.suffix(1) : revertWatch.announcedMarks,
            highestLostMark: revertWatch.lastSubmittedProgress.highestLostMark,
            uncheckedVotes: isConfirmed ? [] : revertWatch.progress.uncheckedVotes.sorted(),
            lastSeenReceiverMark: revertWatch.progress.lastMarksByPeer[peer] ?? .zero,
            unknownJournals: pulse.renewals.filter { $0.epoch == 0 && journals[$0.journal]?.isBlank ?? true }.map(
                \.journal))
    }

    /// Checks both nodes' disks for reverts.
    mutating func handle(
        _ report: ProgressReport, from peer: ReplicaID, incarnation: UInt64, _ turn: inout ClusterEventContext
    ) {
        guard revertWatch != nil else { return }
        revertWatch?.awaitedPeers.remove(peer.node)
        checkOwnDisk(against: report.lastSeenReceiverMark, of: peer, &turn)
        checkDisk(of: peer, incarnation: incarnation, report, &turn)
        deleteJournalsUnknownToPeers(report.unknownJournals, reportedBy: peer, &turn)
        guard report.lastSeenReceiverMark.incarnation == settings.incarnation else { return }
        revertWatch?.confirmingPeers.insert(peer.node)
        if isDiskConfirmedByAllPeers { revertWatch?.progress.uncheckedVotes = [] }
    }

    private var isDiskConfirmedByAllPeers: Bool {
        revertWatch?.confirmingPeers.isSuperset(of: currentDisksByNode.keys) ?? true
    }

    mutating func recordUncheckedVotes(in voted: [JournalID]) {
        guard !isDiskConfirmedByAllPeers, let lost = revertWatch?.progress.highestLostMark,
            let count = revertWatch?.progress.uncheckedVotes.count
        else {
            return
        }
        let votes = voted.map { UncheckedVote(journal: $0, incarnation: settings.incarnation, highestLostMark: lost) }
        revertWatch?.progress.uncheckedVotes.formUnion(votes.prefix(max(0, DiskProgress.maximumUncheckedVotes - count)))
    }

    private mutating func checkOwnDisk(
        against seen: ProgressMark, of witness: ReplicaID, _ turn: inout ClusterEventContext
    ) {
        guard let progress = revertWatch?.progress, !progress.lastMarksOfRuns.includes(seen),
            seen > progress.highestLostMark
        else { return }
        guard seen.incarnation != settings.incarnation else {
            return turn.addRequest(
                .exitProcess("node \(witness.node) has seen a later state of this process: a snapshot was resumed"))
        }
        revertWatch?.progress.highestLostMark = seen
        // Store `lost` only after the copies are marked as damaged: once `lost` is announced, the witness stops its reports.
        revertWatch?.nextProgressWriteAt = turn.now + DiskRevertDetector.storeInterval
        turn.effects.append(.ownDiskReverted(witness: witness))
        guard !settings.has(.revertedVotes) else { return }
        for journal in journals.keys { journals[journal]?.markDamagedUnlessCaughtUp(&turn) }
    }

    private mutating func checkDisk(
        of peer: ReplicaID, incarnation: UInt64, _ report: ProgressReport, _ turn: inout ClusterEventContext
    ) {
        guard let latest = report.lastMarksOfRuns.last, let since = revertWatch?.reportWaitPeriod.lowerBound else {
            return
        }
        let seen = revertWatch?.progress.lastMarksByPeer[peer] ?? .zero
        // A lower mark from the same process indicates a delayed message, not a revert.
        if seen.incarnation != incarnation, !report.lastMarksOfRuns.includes(seen) {
            if revertWatch?.rescuedRevertMarks.updateValue(seen, forKey: peer) != seen {
                for journal in report.journalsVotedIn(after: seen) {
                    journals[journal]?.setCopyAsideForRequeue(unlessCaughtUpSince: since, &turn)
                }
            }
            guard seen <= report.highestLostMark else { return }
        }
        revertWatch?.progress.lastMarksByPeer[peer] = max(seen, latest)
    }

    /// Buries journals that a revert restored and that no peer knows. A claim cannot bury them all: a joining disk never claims.
    private mutating func deleteJournalsUnknownToPeers(
        _ unknown: [JournalID], reportedBy peer: ReplicaID, _ turn: inout ClusterEventContext
    ) {
        revertWatch?.unknownJournalsByPeer[peer.node] = Set(unknown)
        for journal in unknown where mayHaveRestoredCopy(journal) && isUnknownToPeers(journal) {
            guard journals[journal]?.mayHaveLostFrames == true else { continue }
            journals[journal]?.markObsolete(rescuing: true, &turn)
            deleteJournalIfRetired(journal, &turn)
        }
    }

    func isUnknownToPeers(_ journal: JournalID) -> Bool {
        currentDisksByNode.keys.allSatisfy { revertWatch?.unknownJournalsByPeer[$0]?.contains(journal) == true }
    }

    // MARK: Storing

    mutating func storeProgressIfDue(_ turn: inout ClusterEventContext) {
        guard var watch = revertWatch, watch.storingSince == nil, turn.now >= watch.nextProgressWriteAt else { return }
        let earlierEnds = watch.progress.durableEnds
        watch.progress.durableEnds = journals.values.reduce(into: [:]) { ends, replica in
            // After a start, the commit offset is unknown until an owner names it.
            let recorded = min(earlierEnds[replica.journal] ?? 0, replica.copy.end)
            ends[replica.journal] = max(recorded, min(replica.syncedEnd, replica.committedOffset))
        }
        if watch.hasWritten { watch.progress.lastMarksOfRuns[watch.progress.lastMarksOfRuns.count - 1].step += 1 }
        guard watch.progress != watch.lastSubmittedProgress else { return }
        (watch.lastSubmittedProgress, watch.storingSince, watch.hasWritten) = (watch.progress, turn.now, false)
        revertWatch = watch
        turn.addRequest(disk: .storeProgress(watch.progress))
    }

    mutating func handleProgressStored(at now: Instant) {
        guard var watch = revertWatch, let since = watch.storingSince.take() else { return }
        watch.announcedMarks = watch.lastSubmittedProgress.lastMarksOfRuns
        // Store less often on a slow disk, to leave it time for mail. Longer intervals let more reverts go undetected.
        watch.nextProgressWriteAt = max(
            watch.nextProgressWriteAt, since + max(DiskRevertDetector.storeInterval, (now - since) * 4))
        revertWatch = watch
    }
}

extension Replica {
    fileprivate var isBlank: Bool { copy.isEmpty && initialReplicas == nil }
    /// Whether the copy may have lost frames, and no owner has confirmed it since this process started.
    fileprivate var mayHaveLostFrames: Bool { !copy.isUndamaged && caughtUpAt == nil }

    /// - Parameter rescuing: True if the journal may not have been retired. Its unfinished messages are then queued again.
    mutating func markObsolete(rescuing: Bool, _ turn: inout ClusterEventContext) {
        if rescuing, !copy.isEmpty { turn.addRequest(disk: .setAsideForRequeue(journal)) }
        isDeletedByPeers = true
    }

    /// Marks a copy on a reverted disk as damaged, unless an owner has confirmed it since this process started.
    mutating func markDamagedUnlessCaughtUp(_ turn: inout ClusterEventContext) {
        copy.isNewlyDamaged = false
        guard caughtUpAt == nil, copy.isUndamaged else { return }
        if isClaiming { abandonClaim(&turn) }
        copy.isUndamaged = false
        turn.addRequest(disk: .markDamaged(journal))
    }

    /// Sets the copy aside, because a reverted disk has voted in the journal. The journal may have continued without frames that
    /// this copy holds as committed, and may have reused one of this copy's epochs, so log matching cannot repair the copy.
    fileprivate mutating func setCopyAsideForRequeue(
        unlessCaughtUpSince since: Instant, _ turn: inout ClusterEventContext
    ) {
        guard owner == nil, !copy.isEmpty, caughtUpAt.map({ $0 < since }) ?? true else { return }
        if isClaiming { abandonClaim(&turn) }
        copy.isUndamaged = false
        turn.addRequest(disk: .markDamaged(journal))
        turn.addRequest(disk: .setAsideForRequeue(journal))
        (committedOffset, committedWhenCaughtUp) = (0, 0)
        truncate(to: 0, &turn)
    }
}
