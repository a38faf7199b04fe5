internal import Primitives

/// How a replica becomes the journal's owner (`protocol.md`, 'Claim', 'Takeover', 'Who claims').
///
/// The claimant sends `Probe`. If a majority would grant, it stores a promise to itself, sends `Claim`, and completes
/// its copy from the best one that was granted. Any failure releases the claim, and the next one starts after a delay.
extension Replica {
    /// How far the epoch jumps in a claim that leaves lost disks out.
    package static let epochJumpAfterDiskLoss: UInt64 = 1 << 20

    /// Starts a claim. `probesFirst` is false for a new journal: no other node knows it, so it needs no probe.
    mutating func startClaim(probesFirst: Bool = true, _ turn: inout ClusterEventContext) {
        guard case .follower = role, replicas.contains(me) else { return }
        let members = votingReplicas
        // Disks left out of `members` may have promised higher epochs to each other, so choose an epoch far above those.
        let epoch =
            max(promisedEpoch, highestSeenEpoch) + (members.count < replicas.count ? Replica.epochJumpAfterDiskLoss : 1)
        guard case .grant = verdict(on: epoch, for: me, turn) else { return }
        if turn.settings.has(.resumeEpoch), promise?.owner == me, promiseState == .ended(at: upSince) {
            return resumeOldEpoch(&turn)
        }
        let claim = Claim(
            epoch: epoch, lease: turn.settings.lease, replicas: members, forgottenDisks: turn.settings.forgottenDisks,
            stage: .probing(would: [me]), deadline: turn.now + turn.settings.claimTimeout, probedAt: turn.now)
        role = .claiming(claim)
        guard probesFirst, members.count > 1 else { return promiseSelf(claim, &turn) }
        for replica in members where replica != me {
            turn.send(.probe(ClaimRequest(sentAt: turn.now, items: [claim.item(journal)])), to: replica)
        }
    }

    /// For the mutant `resume-epoch`: a restarted owner continues in its old epoch.
    private mutating func resumeOldEpoch(_ turn: inout ClusterEventContext) {
        var claim = Claim(
            epoch: promisedEpoch, lease: turn.settings.lease, replicas: replicas, forgottenDisks: [],
            stage: .syncingCopy, deadline: .distantFuture, probedAt: turn.now)
        for replica in replicas where replica != me {
            claim.grantValidUntil[replica] = turn.now + ClusterSettings.driftAdjustedLease(claim.lease)
        }
        becomeOwner(claim, replicas, &turn)
    }

    private mutating func promiseSelf(_ claim: Claim, _ turn: inout ClusterEventContext) {
        // Recheck the grant rule: the previous owner may have renewed this replica's promise since the probe.
        guard verdict(on: claim.epoch, for: me, turn) == .grant || turn.settings.has(.selfGrantUnchecked) else {
            return abandonClaim(&turn)
        }
        var claim = claim
        claim.stage = .promising
        claim.deadline = .distantFuture
        role = .claiming(claim)
        let own = Promise(epoch: claim.epoch, owner: me, lease: claim.lease)
        promise = own
        promiseState = .ended(at: turn.now)
        highestSeenEpoch = max(highestSeenEpoch, claim.epoch)
        recordVote(claim.epoch, &turn)
        if turn.settings.has(.ownPromiseUnsynced) { return handleOwnPromiseStored(claim.epoch, &turn) }
        store(own, &turn)
        afterSync(.confirmOwnPromise(epoch: claim.epoch), &turn)
    }

    /// Sends `Claim` to the other replicas, now that this node's own promise is synced.
    mutating func handleOwnPromiseStored(_ epoch: UInt64, _ turn: inout ClusterEventContext) {
        guard case .claiming(var claim) = role, claim.epoch == epoch, case .promising = claim.stage else { return }
        claim.stage = .collectingGrants
        claim.deadline = turn.now + turn.settings.grantTimeout
        claim.grants[me] = copyState(epoch, turn)
        role = .claiming(claim)
        sendClaimRequests(claim.replicas, &turn)
        evaluateGrants(&turn)
    }

    /// Sends `Claim` to the members of `set` that have not been asked yet.
    private mutating func sendClaimRequests(_ set: [ReplicaID], _ turn: inout ClusterEventContext) {
        guard case .claiming(var claim) = role else { return }
        for replica in set where replica != me && claim.claimSentAt[replica] == nil {
            claim.claimSentAt[replica] = turn.now
            turn.send(.claim(ClaimRequest(sentAt: turn.now, items: [claim.item(journal)])), to: replica)
        }
        role = .claiming(claim)
    }

    // MARK: Answers

    mutating func handleClaimAnswer(
        _ item: ClaimAnswers.Item, sentAt: Instant, by replica: ReplicaID, _ turn: inout ClusterEventContext
    ) {
        guard case .claiming(var claim) = role, replica != me else { return }
        if case .wouldGrant(let offer) = item, offer.epoch == claim.epoch, sentAt == claim.witnessesAskedAt {
            claim.witnessOffers[replica] = offer
            role = .claiming(claim)
            return evaluateGrants(&turn)
        }
        guard claim.replicas.contains(replica) || claim.claimSentAt[replica] != nil else { return }
        switch (item, claim.stage) {
        case (.wouldGrant(let offer), .probing(var would)):
            guard offer.epoch == claim.epoch, sentAt == claim.probedAt else { return }
            would.insert(replica)
            claim.stage = .probing(would: would)
            if turn.settings.has(.probeAsGrant) {
                claim.record(offer, from: replica, sentAt: sentAt, turn.settings, turn.now)
            }
            role = .claiming(claim)
            if would.count > claim.replicas.count / 2 { promiseSelf(claim, &turn) }
        case (.granted(let offer), .collectingGrants), (.granted(let offer), .fetching),
            (.granted(let offer), .syncingCopy):
            guard offer.epoch == claim.epoch, claim.claimSentAt[replica] == sentAt else { return }
            claim.record(offer, from: replica, sentAt: sentAt, turn.settings, turn.now)
            role = .claiming(claim)
            if case .collectingGrants = claim.stage { evaluateGrants(&turn) }
        case (.refused(_, claim.epoch, let promised, let expiresIn), .probing),
            (.refused(_, claim.epoch, let promised, let expiresIn), .collectingGrants):
            // Ignore a refusal from a replica that has already granted: it only answers a duplicate of the same claim.
            guard claim.grants[replica] == nil, claim.replicas.contains(replica) else { return }
            highestSeenEpoch = max(highestSeenEpoch, promised)
            claim.promiseTimeLeftByRefuser[replica] = promised < claim.epoch ? expiresIn : .zero
            // The refusing replica may soon learn that the owner is gone, so retry the probe early instead of waiting for the other
            // answers.
            if case .probing = claim.stage {
                claim.deadline = min(claim.deadline, turn.now + ClusterSettings.initialClaimRetryDelay)
            }
            role = .claiming(claim)
            if claim.isMajorityImpossible { abandonClaim(&turn) }
        default: return
        }
    }

    /// Once the grants suffice, selects the best copy and starts fetching from it, unless it is this node's own.
    private mutating func evaluateGrants(_ turn: inout ClusterEventContext) {
        guard case .claiming(var claim) = role, case .collectingGrants = claim.stage else { return }
        guard isGranted(claim, by: claim.replicas, turn) else { return probeNodesOutsideReplicaSet(&turn) }
        if !copy.isUndamaged, !turn.settings.has(.revertedJournalRevived) {
            // Until burial, any majority of undamaged copies has the committed frames, so an empty majority proves a burial.
            let (empty, half) = (replicas.compactMap { claim.grants[$0] }.filter { $0.end == 0 }, replicas.count / 2)
            if empty.count(where: \.isUndamaged) > half { return markObsolete(rescuing: false, &turn) }
            // Exactly half of an even-sized set also overlaps every majority, unless the replica set has since changed.
            let isLastCopy = claim.grants.merging(claim.witnessOffers) { grant, _ in grant }
                .allSatisfy { $0.key == me || $0.value.end == 0 }
            let forgotten = replicas.count { claim.grants[$0] == nil && claim.forgottenDisks.contains($0) }
            if mayBeRestored, empty.count > half || isLastCopy && (empty.count + forgotten) * 2 >= replicas.count {
                return markObsolete(rescuing: true, &turn)
            }
        }
        if let better = claim.betterWitness(me, turn.settings) { return sendClaimRequests([better], &turn) }
        let best = claim.bestReplica(me, turn.settings)
        guard best != me, let offer = claim.grants[best] else {
            claim.stage = .syncingCopy
            role = .claiming(claim)
            return afterSync(.copyComplete(epoch: claim.epoch), &turn)
        }
        claim.stage = .fetching(from: best, offer: offer)
        claim.deadline = turn.now + turn.settings.grantTimeout
        role = .claiming(claim)
        fetch(from: best, at: min(copy.end, offer.end), claim.epoch, &turn)
    }

    private func isGranted(_ claim: Claim, by set: [ReplicaID], _ turn: ClusterEventContext) -> Bool {
        guard !replacedHalfOfReplicas.isEmpty else {
            return claim.isGranted(by: set, witnesses: nodesOutsideReplicaSet, turn.settings)
        }
        if let removed = removedMemberNeededForGrant(claim, turn), claim.grants[removed] == nil { return false }
        return claim.isGranted(byHalf: set, witnesses: nodesOutsideReplicaSet)
    }

    /// The most recently removed member, if it still has an undamaged copy. That member must grant the claim too, because it and
    /// the lost half would be a majority of the previous replica set (`protocol.md`, 'Lost half').
    private func removedMemberNeededForGrant(_ claim: Claim, _ turn: ClusterEventContext) -> ReplicaID? {
        guard !replacedHalfOfReplicas.isEmpty, !turn.settings.has(.halfWithoutRemoved),
            let removed = copy.lastRemovedReplica,
            (claim.grants[removed] ?? claim.witnessOffers[removed])?.isUndamaged == true
        else { return nil }
        return removed
    }

    /// The other nodes that are outside the known replica set. Frames that the damaged copies have lost may have added these nodes
    /// to the set.
    private var nodesOutsideReplicaSet: [ReplicaID]? {
        guard abandonedDisks.isEmpty else { return [] }
        return currentNodes?.filter { !votingReplicas.contains($0) }
    }

    /// Probes the witnesses when every member has granted, but the members are only half of the set or have too few undamaged
    /// copies. The witnesses must confirm that they know of no other replica set.
    private mutating func probeNodesOutsideReplicaSet(_ turn: inout ClusterEventContext) {
        if case .claiming(let claim) = role, let removed = removedMemberNeededForGrant(claim, turn) {
            sendClaimRequests([removed], &turn)
        }
        guard case .claiming(var claim) = role, claim.witnessesAskedAt == nil, claim.isGranted(byAll: votingReplicas),
            let nodesOutsideReplicaSet
        else { return }
        claim.witnessesAskedAt = turn.now
        role = .claiming(claim)
        for replica in nodesOutsideReplicaSet {
            turn.send(.probe(ClaimRequest(sentAt: turn.now, items: [claim.item(journal)])), to: replica)
        }
    }

    // MARK: Completing the copy

    private func fetch(from source: ReplicaID, at offset: UInt64, _ epoch: UInt64, _ turn: inout ClusterEventContext) {
        let previous = copy.epochRuns.epoch(endingAt: offset) ?? 0
        turn.send(
            .fetch(Fetch(journal: journal, epoch: epoch, previousOffset: offset, previousEpoch: previous)), to: source)
    }

    mutating func handleFetchMismatch(_ mismatch: Mismatch, from source: ReplicaID, _ turn: inout ClusterEventContext) {
        guard case .claiming(let claim) = role, claim.epoch == mismatch.epoch,
            case .fetching(source, _) = claim.stage
        else { return }
        fetch(from: source, at: copy.epochRuns.retryOffset(for: mismatch), claim.epoch, &turn)
    }

    mutating func handleFetched(_ fetched: Fetched, from source: ReplicaID, _ turn: inout ClusterEventContext) {
        guard case .claiming(var claim) = role, claim.epoch == fetched.epoch,
            case .fetching(source, let offer) = claim.stage
        else { return }
        // The source's copy must be exactly what its grant reported; it may have been damaged since.
        guard matchesGrantedCopy(fetched, offer, turn) else { return abandonClaim(&turn) }
        let frames = walkFrames(fetched.bytes, of: journal, at: fetched.offset)
        let newest = turn.settings.has(.fetchUnfenced) ? .max : offer.lastEpoch
        guard let previous = copy.epochRuns.epoch(endingAt: fetched.offset),
            areValid(frames, of: fetched.bytes, after: previous, upTo: newest)
        else { return }
        store(frames, of: fetched.bytes, &turn)
        let reached = frames.last?.end ?? fetched.offset
        let takesLess = turn.settings.has(.fetchUnchecked) || turn.settings.has(.fetchUnfenced)
        if reached < offer.end, !(takesLess && fetched.bytes.isEmpty) {
            guard !fetched.bytes.isEmpty else { return abandonClaim(&turn) }
            claim.deadline = turn.now + turn.settings.grantTimeout
            role = .claiming(claim)
            return fetch(from: source, at: reached, claim.epoch, &turn)
        }
        claim.stage = .syncingCopy
        claim.deadline = .distantFuture
        role = .claiming(claim)
        afterSync(.copyComplete(epoch: claim.epoch), &turn)
    }

    private func matchesGrantedCopy(_ fetched: Fetched, _ offer: ClaimAnswers.CopyState, _ turn: ClusterEventContext)
        -> Bool
    {
        if turn.settings.has(.fetchUnchecked) || turn.settings.has(.fetchUnfenced) { return true }
        return fetched.lastEpoch == offer.lastEpoch && fetched.end == offer.end
            && (fetched.isUndamaged || !offer.isUndamaged)
    }

    /// Finishes the claim once the completed copy is synced. If that copy names another replica set, that set must
    /// grant too.
    mutating func handleCopyCompleted(_ epoch: UInt64, _ turn: inout ClusterEventContext) {
        guard case .claiming(var claim) = role, claim.epoch == epoch, case .syncingCopy = claim.stage else { return }
        let set = votingReplicas
        guard set.contains(me) else { return abandonClaim(&turn) }
        guard isGranted(claim, by: set, turn) else {
            claim.replicas = set
            claim.stage = .collectingGrants
            claim.deadline = turn.now + turn.settings.grantTimeout
            claim.grants[me] = copyState(epoch, turn)
            role = .claiming(claim)
            sendClaimRequests(set, &turn)
            return probeNodesOutsideReplicaSet(&turn)
        }
        becomeOwner(claim, removedMemberNeededForGrant(claim, turn).map { replicas + [$0] } ?? set, &turn)
    }

    private mutating func becomeOwner(_ claim: Claim, _ set: [ReplicaID], _ turn: inout ClusterEventContext) {
        let owner = JournalOwner(
            granted: journal, replicas: set, me: me, epoch: claim.epoch, lease: claim.lease, end: copy.end,
            bound: claim.grantValidUntil)
        guard owner.holdsLease(for: .zero, at: turn.now) || turn.settings.has(.minorityClaim) else {
            return awaitRenewals(claim, &turn)
        }
        clearDamagedMark(&turn)
        caughtUpAt = turn.now
        backOff.reset()
        role = .owning(OwnerReplicationState(owner: owner, lastEpoch: copy.lastEpoch, at: turn.now))
        turn.effects.append(.ownershipWon(journal, epoch: claim.epoch, isEmpty: copy.isEmpty, from: previousOwnerExit))
    }

    /// Waits for renewals when the grants' lease has expired because of slow disks, since a new claim would be just as late.
    private mutating func awaitRenewals(_ claim: Claim, _ turn: inout ClusterEventContext) {
        guard turn.settings.disks.slowestWriteLatency > .zero else { return abandonClaim(&turn) }
        var claim = claim
        claim.stage = .renewing
        claim.deadline = turn.now + claim.lease
        role = .claiming(claim)
    }

    mutating func completeIfRenewed(_ turn: inout ClusterEventContext) {
        guard case .claiming(var claim) = role, case .renewing = claim.stage else { return }
        let (set, now) = (votingReplicas, turn.now)
        guard set.count(where: { $0 == me || claim.grantValidUntil[$0] ?? now > now }) > set.count / 2 else { return }
        claim.stage = .syncingCopy
        role = .claiming(claim)
        handleCopyCompleted(claim.epoch, &turn)
    }

    /// How the epoch of the copy's last frame ended. The release of any other epoch is ignored: it came from a claimant
    /// that wrote nothing.
    private var previousOwnerExit: PreviousOwnerExit {
        releases.owner(of: copy.lastEpoch).map { .released($0) } ?? .gone
    }

    // MARK: Failure

    /// Abandons the claim, releases its grants, and sets the delay before the next claim.
    mutating func abandonClaim(_ turn: inout ClusterEventContext) {
        guard case .claiming(let claim) = role else { return }
        stepDown(.claimFailed, &turn)
        var isProbe = false
        if case .probing = claim.stage { isProbe = true }
        let delay =
            if let last = claim.promiseTimeLeftByRefuser.values.max(), last > .zero,
                isProbe || claim.isMajorityImpossible
            {
                backOff.nextDelayForPromiseEnding(in: last)
            } else {
                backOff.nextDelayAfterFailure(chance: jitter(claim.epoch))
            }
        earliestClaimAt = turn.now + delay
    }

    /// A fraction from 0 to 1 that differs by node, journal and epoch, so that competing claimants retry at different
    /// times.
    private func jitter(_ epoch: UInt64) -> Double {
        var random = SeededRandom(seed: ClaimOrder.rendezvousHash(of: me, for: journal) &+ epoch)
        return random.fraction()
    }

    mutating func claimTick(_ turn: inout ClusterEventContext) {
        if case .claiming(let claim) = role, turn.now >= claim.deadline { abandonClaim(&turn) }
    }
}

extension Claim {
    fileprivate func item(_ journal: JournalID) -> ClaimRequest.Item {
        ClaimRequest.Item(journal: journal, epoch: epoch, lease: lease)
    }

    fileprivate mutating func record(
        _ offer: ClaimAnswers.CopyState, from replica: ReplicaID, sentAt: Instant, _ settings: ClusterSettings,
        _ now: Instant
    ) {
        grants[replica] = offer
        let from = settings.has(.countFromReceipt) ? now : sentAt
        grantValidUntil[replica] = max(
            grantValidUntil[replica] ?? Instant(nanoseconds: .min), from + ClusterSettings.driftAdjustedLease(lease))
    }
}
