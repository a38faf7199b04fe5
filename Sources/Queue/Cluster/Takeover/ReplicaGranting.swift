internal import Primitives

/// How a replica grants, renews and ends promises (`protocol.md`, 'Grant', 'Lease', 'Drain and stop', 'Process death').
///
/// A replica promises each epoch to one node, and rejects lower epochs from then on. A promise binds for one lease. It
/// ends earlier only if its owner releases it, is proved dead, or claims a higher epoch.
extension Replica {
    enum Verdict: Hashable, Sendable {
        case grant
        case refuse(expiresIn: Duration)
    }

    /// Whether this replica would grant `epoch` to `claimant` now.
    func verdict(on epoch: UInt64, for claimant: ReplicaID, _ turn: ClusterEventContext) -> Verdict {
        guard let promise else { return .grant }
        let isHigher = turn.settings.has(.epochTwice) ? epoch >= promise.epoch : epoch > promise.epoch
        guard isHigher else { return .refuse(expiresIn: .zero) }
        // The node that received the promise may always claim a higher epoch, as it does after a fast restart.
        if promise.owner == claimant || turn.settings.has(.fastRestartAnyone) { return .grant }
        if promise.owner == me {
            guard let owner, owner.holdsLease(for: .zero, at: turn.now), !turn.settings.has(.grantWhileOwnLease) else {
                return .grant
            }
            let left = owner.leaseEnd.map { $0 - turn.now } ?? owner.lease
            return .refuse(expiresIn: max(left, .zero))
        }
        guard promiseEndedAt(turn.now) == nil else { return .grant }
        guard case .binding(let until) = promiseState else { return .grant }
        return .refuse(expiresIn: max(max(until, upSince + promise.lease) - turn.now, .zero))
    }

    /// Answers one item of a `Probe`. It stores nothing and grants nothing.
    mutating func handleProbe(
        _ item: ClaimRequest.Item, by claimant: ReplicaID, _ turn: inout ClusterEventContext
    ) -> ClaimAnswers.Item {
        switch verdict(on: item.epoch, for: claimant, turn) {
        case .grant:
            supportedOtherClaimAt = turn.now
            return .wouldGrant(copyState(item.epoch, turn))
        case .refuse(let expiresIn):
            return .refused(journal, epoch: item.epoch, promised: promisedEpoch, expiresIn: expiresIn)
        }
    }

    /// Grants or refuses a claim. A grant is sent only after the copy and the promise are synced.
    mutating func handleClaim(
        _ item: ClaimRequest.Item, sentAt: Instant, by claimant: ReplicaID, incarnation: UInt64,
        _ turn: inout ClusterEventContext
    ) {
        guard case .grant = verdict(on: item.epoch, for: claimant, turn) else {
            guard case .refuse(let expiresIn) = verdict(on: item.epoch, for: claimant, turn) else { return }
            let refused = ClaimAnswers.Item.refused(
                journal, epoch: item.epoch, promised: promisedEpoch, expiresIn: expiresIn)
            return afterSync(.send(claimant, .claimAnswers(ClaimAnswers(sentAt: sentAt, items: [refused]))), &turn)
        }
        let answer = Message.claimAnswers(ClaimAnswers(sentAt: sentAt, items: [.granted(copyState(item.epoch, turn))]))
        if !turn.settings.has(.grantWhileOwnLease), owner == nil || !turn.settings.has(.ownShareKept) {
            stepDown(.grantedToOther, &turn)
        }
        let granted = Promise(epoch: item.epoch, owner: claimant, lease: item.lease)
        promise = granted
        promiseState = .binding(until: turn.now + item.lease)
        ownerIncarnation = incarnation
        supportedOtherClaimAt = turn.now
        highestSeenEpoch = max(highestSeenEpoch, item.epoch)
        recordVote(item.epoch, &turn)
        if turn.settings.has(.promiseUnsynced) {
            turn.send(answer, to: claimant)
            return store(granted, &turn)
        }
        store(granted, &turn)
        afterSync(.send(claimant, answer), &turn)
    }

    func recordVote(_ epoch: UInt64, _ turn: inout ClusterEventContext) {
        if epoch > 1, copy.isUndamaged, caughtUpAt == nil { turn.journalsWithUncheckedVotes.append(journal) }
    }

    func copyState(_ epoch: UInt64, _ turn: ClusterEventContext) -> ClaimAnswers.CopyState {
        ClaimAnswers.CopyState(
            journal: journal, epoch: epoch, lastEpoch: copy.lastEpoch, end: copy.end,
            isUndamaged: copy.isUndamaged || turn.settings.has(.damagedVotes))
    }

    // MARK: Renewals

    enum RenewalResult: Hashable, Sendable {
        case renewed
        case lost(promised: UInt64)
        case nothing
    }

    /// Handles a lease renewal from the owner, or from a claimant that is still completing its copy.
    mutating func renew(
        _ epoch: UInt64, from sender: ReplicaID, incarnation: UInt64, _ turn: inout ClusterEventContext
    ) -> RenewalResult {
        guard let promise else { return .nothing }
        guard promise.epoch == epoch, promise.owner == sender else {
            return promise.epoch > epoch ? .lost(promised: promise.epoch) : .nothing
        }
        ownerIncarnation = incarnation
        // Extend the promise even before it is synced; on a slow disk it would otherwise expire before the grant is sent.
        promiseState = .binding(until: turn.now + promise.lease)
        // A power loss would undo an unsynced promise, so do not confirm the renewal yet. The owner asks again with its next
        // heartbeat.
        return isPromiseDurable || turn.settings.has(.renewUnsynced) ? .renewed : .nothing
    }

    // MARK: Ending a promise early

    /// Handles `Release`, which ends a promise only if it comes from the promised owner of that epoch.
    mutating func handleRelease(_ epoch: UInt64, by sender: ReplicaID, _ turn: inout ClusterEventContext) {
        if epoch > promise?.epoch ?? 0 {
            releases.record(epoch, by: sender, wasPromised: false, lastWrittenEpoch: copy.lastEpoch)
        }
        guard let promise, promise.epoch == epoch, promise.owner != me else { return }
        guard promise.owner == sender || turn.settings.has(.releaseAnySender) else { return }
        releases.record(epoch, by: sender, wasPromised: true, lastWrittenEpoch: copy.lastEpoch)
        endPromise(turn)
    }

    /// Ends the promise to a node whose processes up to `incarnation` are dead. `epoch` is the epoch that was promised to it when
    /// the refused test connection began; nil if a `Hello` from its restarted process proved the death.
    mutating func handleProcessDeath(
        _ node: ReplicaID, incarnation: UInt64, epoch: UInt64?, _ turn: inout ClusterEventContext
    ) {
        releases.forget(node)
        guard let promise, promise.owner == node, node != me, ownerIncarnation <= incarnation else { return }
        guard epoch == nil || epoch == promise.epoch || turn.settings.has(.knockUntied) else { return }
        endPromise(turn)
    }

    private mutating func endPromise(_ turn: ClusterEventContext) {
        if case .binding = promiseState, promiseEndedAt(turn.now) == nil { promiseState = .ended(at: turn.now) }
    }
}
