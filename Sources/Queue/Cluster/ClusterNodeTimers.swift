package import Primitives

/// Timers: heartbeats, lease renewals and expiry, and the scheduling of claims (`protocol.md`, 'Lease', 'Who
/// claims', 'Gossip').
extension ClusterNode {
    mutating func tick(_ turn: inout ClusterEventContext) {
        for peer in processWatches.keys.sorted() {
            let verdict = processWatches[peer]?.tick(at: turn.now) ?? .nothing
            act(on: verdict, about: peer, &turn)
        }
        if let timerSweepInterval, turn.now < min(lastTimerSweepAt + timerSweepInterval, nextHeartbeat) { return }
        lastTimerSweepAt = turn.now
        var waiting: [(due: Instant, journal: JournalID)] = []
        // Check the leases before the heartbeat is sent, so that an owner whose lease has expired does not renew it.
        for journal in journals.keys {
            journals[journal]?.ownerTick(&turn)
            journals[journal]?.claimTick(&turn)
            guard let due = nextClaimTime(journal, turn.now), due <= turn.now else { continue }
            if hasManyJournals { waiting.append((due, journal)) } else { startClaim(journal, &turn) }
        }
        if !waiting.isEmpty {
            // Limit concurrent claims: too many at once would time out repeatedly. Start the claims that were due earliest, so that
            // each surviving node begins with the journals for which it is the first-ranked candidate.
            let room = ClusterNode.maximumClaims - journals.keys.count { journals[$0]?.isClaiming == true }
            for (_, journal) in waiting.sorted(by: <).prefix(max(0, room)) { startClaim(journal, &turn) }
        }
        if turn.now >= nextHeartbeat { sendHeartbeats(&turn) }
    }

    private static let maximumClaims = 512

    private mutating func startClaim(_ journal: JournalID, _ turn: inout ClusterEventContext) {
        let present = otherNodes
        journals[journal]?.currentNodes = present
        let mayBeRestored = mayHaveRestoredCopy(journal)
        journals[journal]?.mayBeRestored = mayBeRestored
        journals[journal]?.startClaim(&turn)
    }

    /// With many journals, their timers are checked at this interval instead of in every turn. That can delay a claim or a resend,
    /// but is safe for leases: a delivery checks the lease again before it sends the final dot of DATA.
    private var timerSweepInterval: Duration? { hasManyJournals ? settings.heartbeatInterval / 2 : nil }

    package var hasManyJournals: Bool { journals.keys.count > 128 }

    /// When `tick` must next be called. It runs in every turn; `mutating` avoids copying the replicas.
    package mutating func deadline(at now: Instant) -> Instant {
        var next = nextHeartbeat
        let settings = settings
        for watch in processWatches.values { if let deadline = watch.deadline { next = min(next, deadline) } }
        if let timerSweepInterval { return min(next, lastTimerSweepAt + timerSweepInterval) }
        for journal in journals.keys {
            if let deadline = journals[journal]?.deadline(settings, now) { next = min(next, deadline) }
            if let due = nextClaimTime(journal, now) { next = min(next, due) }
        }
        return next
    }

    // MARK: Heartbeats

    private mutating func sendHeartbeats(_ turn: inout ClusterEventContext) {
        nextHeartbeat = turn.now + settings.heartbeatInterval
        gossip.advanceHeartbeat(at: turn.now)
        let digest = gossip.digest()
        var renewals: [ReplicaID: [JournalEpoch]] = [:]
        let (peers, isWithdrawn) = (knownDisks, settings.disks.suspendsLeaseRenewals)
        for journal in journals.keys {
            journals[journal]?.addRenewals(to: &renewals, acquainted: peers, isWithdrawn: isWithdrawn, at: turn.now)
        }
        for peer in knownDisks.sorted() {
            let pulse = Heartbeat(sentAt: turn.now, digest: digest, renewals: renewals[peer] ?? [])
            turn.send(.pulse(pulse), to: peer)
        }
        resendBuryRequests(&turn)
        storeProgressIfDue(&turn)
    }

    mutating func handleHeartbeat(
        _ pulse: Heartbeat, from sender: ReplicaID, incarnation: UInt64, _ turn: inout ClusterEventContext
    ) {
        var reply = HeartbeatReply(
            sentAt: pulse.sentAt, digest: gossip.digest(), deltas: gossip.deltas(for: pulse.digest), renewedLeases: [],
            lostLeases: [], progress: progressReport(for: sender, answering: pulse))
        for item in pulse.renewals {
            if item.epoch == 0, journals[item.journal]?.declareCopyUnwanted(sender, turn) == true {
                reply.unwantedCopies.append(item.journal)
                continue
            }
            switch journals[item.journal]?.renew(item.epoch, from: sender, incarnation: incarnation, &turn) {
            case .renewed: reply.renewedLeases.append(item)
            case .lost(let promised):
                reply.lostLeases.append(
                    HeartbeatReply.LostLease(journal: item.journal, epoch: item.epoch, promisedEpoch: promised))
            case .nothing, nil:
                if isJournalDeleted(item.journal) { turn.send(.buried(item.journal), to: sender) }
            }
        }
        turn.send(.pulseReply(reply), to: sender)
    }

    mutating func handleHeartbeatReply(
        _ reply: HeartbeatReply, from sender: ReplicaID, incarnation: UInt64, _ turn: inout ClusterEventContext
    ) {
        if let report = reply.progress { handle(report, from: sender, incarnation: incarnation, &turn) }
        gossip.merge(reply.deltas, at: turn.now)
        for item in reply.renewedLeases {
            journals[item.journal]?.recordRenewal(item.epoch, by: sender, sentAt: reply.sentAt, turn)
            journals[item.journal]?.completeIfRenewed(&turn)
        }
        for lost in reply.lostLeases { journals[lost.journal]?.handleFenced(lost.epoch, by: lost.promisedEpoch, &turn) }
        let leftOver = reply.progress?.unknownJournals.filter { isLeftOverFromRetiredJournal($0, at: turn.now) } ?? []
        for journal in reply.unwantedCopies + leftOver where reportWaitEnd(at: turn.now) == nil {
            if settings.has(.removedBuries) { handleBuried(journal, from: sender, &turn) }
            journals[journal]?.deleteUnwantedCopy(askedAt: reply.sentAt, &turn)
        }
    }

    // MARK: Scheduling claims

    /// When this node should start claiming the journal. Nil while its promise to the current owner is still in force, or if it
    /// may not claim the journal.
    mutating func nextClaimTime(_ journal: JournalID, _ now: Instant) -> Instant? {
        // Most journals have an owner, and `ownerlessSince` detects that without copying the replica.
        guard mayClaim, let ended = journals[journal]?.ownerlessSince(now), var replica = journals[journal],
            !replica.copy.isEmpty || replica.initialReplicas != nil, !replica.copy.hasUnknownFrameKinds,
            replica.replicas.contains(me)
        else { return nil }
        replica.currentNodes = otherNodes
        // Do not claim without a quorum: the claim would fail, and only delay the next candidate.
        guard isQuorumConnected(replica) else { return nil }
        // Give a claimant that this node supported time to finish (more if disks are slow), or the claims abort each other.
        let courtesy = ClusterSettings.delayAfterSupportingClaim + settings.disks.ownWriteLatency * 4
        let polite = replica.supportedOtherClaimAt.map { $0 + courtesy } ?? ended
        return max(ended + rankDelay(replica, now), polite, replica.earliestClaimAt, reportWaitEnd(at: now) ?? ended)
    }

    /// Whether a majority of the voting members is connected. If half of the set is lost, all nodes must be connected.
    private func isQuorumConnected(_ replica: Replica) -> Bool {
        guard replica.replacedHalfOfReplicas.isEmpty else {
            return replica.copy.isUndamaged && otherNodes.allSatisfy(isConnected)
        }
        let members = replica.votingReplicas
        return members.count { $0 == me || isConnected($0) } > members.count / 2
    }

    package func isConnected(_ peer: ReplicaID) -> Bool {
        if case .connected = processWatches[peer]?.state { true } else { false }
    }

    private func rankDelay(_ replica: Replica, _ now: Instant) -> Duration {
        let owner = replica.promise?.owner
        // After a restart, the node reclaims its former journals without delay.
        if owner == me, case .ended(replica.upSince) = replica.promiseState { return .zero }
        let candidates = replica.replicas.filter { candidate in
            candidate == me || (candidate != owner && gossip.isAlive(candidate, within: settings.lease, at: now))
        }
        let delay = ClaimOrder.delay(of: me, among: candidates, for: replica.journal)
        guard let (epoch, successor) = replica.nominatedSuccessor, epoch == replica.promisedEpoch,
            owner == me || replica.releases.lastPromisedEpoch == epoch, candidates.contains(successor)
        else { return delay }
        // The successor gets a head start of one lease, because it may need grants from replicas that got no `Release`.
        return successor == me ? .zero : settings.lease + delay
    }
}

extension Replica {
    /// Adds this journal's lease renewal to each peer's heartbeat. `mutating` avoids copying the replica.
    fileprivate mutating func addRenewals(
        to renewals: inout [ReplicaID: [JournalEpoch]], acquainted: Set<ReplicaID>, isWithdrawn: Bool, at now: Instant
    ) {
        if isOutsideReplicaSet || isLongOwnerless(at: now) || hasFailedToClaim(at: now) {
            // Epoch 0 is a query, not a renewal: it asks whether the journal was retired, or no longer needs this copy.
            for peer in acquainted { renewals[peer, default: []].append(JournalEpoch(journal, 0)) }
        }
        guard let epoch = renewableEpoch, !isWithdrawn else { return }
        let renewal = JournalEpoch(journal, epoch)
        for peer in replicas where peer != me { renewals[peer, default: []].append(renewal) }
        if let joining = owner?.joining { renewals[joining.replica, default: []].append(renewal) }
    }

    /// When the last promise expired or was ended; nil while it is in force, or while this node is owner or claimant.
    fileprivate mutating func ownerlessSince(_ now: Instant) -> Instant? {
        guard case .follower = role else { return nil }
        return promiseEndedAt(now)
    }

    /// This replica's next timer, not counting the time to claim an ownerless journal (`nextClaimTime`).
    fileprivate mutating func deadline(_ settings: ClusterSettings, _ now: Instant) -> Instant? {
        switch role {
        case .claiming(let claim): return claim.deadline
        case .owning(let ownership):
            var next = ownership.owner.leaseEnd ?? .distantFuture
            if let moved = ownership.peers.values.lazy.map(\.lastActivityAt).min() {
                next = min(next, moved + settings.resendInterval)
            }
            if let joining = ownership.owner.joining, let progress = ownership.peers[joining.replica],
                !progress.isReadingCatchUpChunk, progress.nextSendOffset < ownership.unsentOffset,
                ownership.joinThrottledUntil > now
            {
                next = min(next, ownership.joinThrottledUntil)
            }
            return next
        case .follower:
            guard case .binding(let until) = promiseState, let promise else { return nil }
            // Once the promise has expired, `nextClaimTime` supplies the next deadline, if there is one.
            let end = max(until, upSince + promise.lease)
            return end > now ? end : nil
        }
    }
}
