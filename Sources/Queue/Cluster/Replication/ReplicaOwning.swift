internal import Journal
internal import Primitives

/// How an owner appends, replicates and commits frames (`protocol.md`, 'Append', 'Commit', 'Lease', 'Drain and stop').
///
/// The owner steps down as soon as it learns that its epoch has ended.
extension Replica {
    // MARK: Appending

    /// Appends complete frames of this node's epoch to the journal. `flush` sends them at the end of the turn.
    mutating func append(_ bytes: [UInt8], hasClusterFrames: Bool, _ turn: inout ClusterEventContext) {
        guard case .owning(var ownership) = role else { preconditionFailure("only an owner appends") }
        assert(areFramesOfOwnEpoch(bytes, ownership.owner), "not whole frames of this epoch")
        if ownership.unsentFrames.count + bytes.count > Append.maximumBytes {
            role = .owning(ownership)
            flush(&turn)
            guard case .owning(let flushed) = role else { return }
            ownership = flushed
        }
        role = .follower  // Avoids a copy-on-write of `ownership`.
        let start = copy.end
        if hasClusterFrames {
            let frames = walkFrames(bytes, of: journal, at: start)
            for frame in frames { _ = ownership.owner.append(count: frame.length) }
            copy.append(frames, in: bytes, at: start)
            if frames.contains(where: { $0.kind == FrameKind.replicas.rawValue }), let set = copy.replicas {
                ownership.change(to: set)
            }
        } else {
            _ = ownership.owner.append(count: bytes.count)
            copy.append(count: bytes.count, epoch: ownership.owner.epoch)
        }
        let offset = ownership.owner.end
        precondition(offset == ownership.unsentOffset + UInt64(ownership.unsentFrames.count + bytes.count))
        if ownership.peers.isEmpty {
            // Without other replicas, nothing needs to be buffered for sending.
            ownership.unsentOffset = offset
        } else if ownership.unsentFrames.isEmpty {
            ownership.unsentFrames = bytes
        } else {
            ownership.unsentFrames.append(contentsOf: bytes)
        }
        if copy.retireFrameEnd == copy.end, ownership.owner.phase == .active { ownership.owner.retire() }
        let epoch = ownership.owner.epoch
        role = .owning(ownership)
        write(bytes, at: start, &turn)
        if turn.settings.has(.ownSyncAssumed) { return handleOwnWriteDurable(epoch, upTo: copy.end, &turn) }
        afterSync(.acknowledgeOwnWrite(epoch: epoch, end: copy.end), &turn)
    }

    private func areFramesOfOwnEpoch(_ bytes: [UInt8], _ owner: JournalOwner) -> Bool {
        let frames = walkFrames(bytes, of: journal, at: owner.end)
        return frames.last?.end == owner.end + UInt64(bytes.count) && frames.allSatisfy { $0.epoch == owner.epoch }
    }

    /// Sends the frames appended in this turn, in one message to each replica that is up to date.
    mutating func flush(_ turn: inout ClusterEventContext) {
        guard case .owning(var ownership) = role, !ownership.unsentFrames.isEmpty else { return }
        role = .follower
        let end = ownership.owner.end
        var behind: [ReplicaID] = []
        for (replica, var progress) in ownership.peers.sorted(by: { $0.key < $1.key }) {
            // Send directly only to an up-to-date replica, and only what fits one message. Otherwise send the file in chunks.
            guard progress.nextSendOffset == ownership.unsentOffset, !progress.isReadingCatchUpChunk,
                end - progress.resendOffset <= OwnerReplicationState.maximumUnacknowledgedBytes,
                ownership.unsentFrames.count <= Append.maximumBytes
            else {
                behind.append(replica)
                continue
            }
            let append = Append(
                journal: journal, epoch: ownership.owner.epoch, lease: ownership.owner.lease,
                previousOffset: ownership.unsentOffset, previousEpoch: ownership.unsentPreviousEpoch,
                committedOffset: ownership.owner.committedOffset, ownerEnd: end, bytes: ownership.unsentFrames)
            turn.send(.append(append), to: replica)
            progress.nextSendOffset = end
            progress.announcedCommit = append.committedOffset
            ownership.peers[replica] = progress
        }
        ownership.unsentFrames = []
        ownership.unsentOffset = end
        ownership.unsentPreviousEpoch = copy.lastEpoch
        role = .owning(ownership)
        for replica in behind { readNextCatchUpChunk(replica, &turn) }
    }

    /// Starts reading the next chunk of the file for a lagging replica, if its window and the heal rate allow it.
    private mutating func readNextCatchUpChunk(_ replica: ReplicaID, _ turn: inout ClusterEventContext) {
        guard case .owning(var ownership) = role, let progress = ownership.peers[replica],
            !progress.isReadingCatchUpChunk,
            progress.nextSendOffset < ownership.unsentOffset,
            progress.nextSendOffset - progress.resendOffset < OwnerReplicationState.maximumUnacknowledgedBytes,
            !ownership.isJoinThrottled(replica, at: turn.now)
        else { return }
        ownership.peers[replica]?.isReadingCatchUpChunk = true
        role = .owning(ownership)
        turn.addRequest(
            disk: .read(
                ReadRequest(
                    journal: journal, epoch: ownership.owner.epoch, truncationGeneration: copy.truncationGeneration,
                    offset: progress.nextSendOffset,
                    count: Int(min(ownership.unsentOffset - progress.nextSendOffset, turn.settings.chunkSize)),
                    purpose: .append(to: replica))))
    }

    mutating func handleReadForAppend(
        _ request: ReadRequest, _ bytes: [UInt8], to replica: ReplicaID, _ turn: inout ClusterEventContext
    ) {
        guard case .owning(var ownership) = role, ownership.owner.epoch == request.epoch,
            request.truncationGeneration == copy.truncationGeneration,
            ownership.peers[replica]?.isReadingCatchUpChunk == true
        else { return }
        let frames = walkFrames(bytes, of: journal, at: request.offset)
        guard let last = frames.last else { return readWholeFrame(request, bytes, &turn) }
        ownership.peers[replica]?.isReadingCatchUpChunk = false
        let isWanted = ownership.peers[replica]?.nextSendOffset == request.offset
        if isWanted {
            send(bytes, frames, at: request.offset, to: replica, ownership.owner, &turn)
            ownership.peers[replica]?.nextSendOffset = last.end
            if replica == ownership.owner.joining?.replica {
                let pause = Duration.seconds(Double(frames.storedLength) / Double(turn.settings.healRate))
                ownership.joinThrottledUntil = max(ownership.joinThrottledUntil, turn.now) + pause
            }
        }
        role = .owning(ownership)
        readNextCatchUpChunk(replica, &turn)
    }

    private func send(
        _ bytes: [UInt8], _ frames: [FrameSummary], at offset: UInt64, to replica: ReplicaID,
        _ owner: JournalOwner, _ turn: inout ClusterEventContext
    ) {
        let count = frames.storedLength
        let append = Append(
            journal: journal, epoch: owner.epoch, lease: owner.lease, previousOffset: offset,
            previousEpoch: copy.epochRuns.epoch(endingAt: offset) ?? 0, committedOffset: owner.committedOffset,
            ownerEnd: owner.end,
            bytes: count == bytes.count ? bytes : Array(bytes[..<count]))
        turn.send(.append(append), to: replica)
    }

    // MARK: Answers

    mutating func handleDurable(_ durable: Durable, from replica: ReplicaID, _ turn: inout ClusterEventContext) {
        guard case .owning(var ownership) = role, replica != me, durable.end <= ownership.owner.end,
            durable.epoch == ownership.owner.epoch || turn.settings.has(.oldAcknowledgements)
        else { return }
        role = .follower  // Avoids a copy-on-write of `ownership`.
        var isBehind = false
        if var progress = ownership.peers[replica] {
            progress.resendOffset = max(progress.resendOffset, durable.end)
            progress.nextSendOffset = max(progress.nextSendOffset, durable.end)
            progress.lastActivityAt = turn.now
            progress.isCopyStateUnknown = false
            ownership.peers[replica] = progress
            isBehind = progress.nextSendOffset < ownership.unsentOffset
        }
        role = .owning(ownership)
        recordDurable(replica, upTo: durable.end, &turn)
        if isBehind { readNextCatchUpChunk(replica, &turn) }
    }

    mutating func handleOwnWriteDurable(_ epoch: UInt64, upTo end: UInt64, _ turn: inout ClusterEventContext) {
        guard let owner, owner.epoch == epoch else { return }
        recordDurable(me, upTo: end, &turn)
    }

    private mutating func recordDurable(_ replica: ReplicaID, upTo end: UInt64, _ turn: inout ClusterEventContext) {
        guard case .owning(var ownership) = role else { return }
        role = .follower  // Avoids a copy-on-write of `ownership`.
        var isNew = ownership.owner.recordDurable(at: replica, upTo: end)
        if turn.settings.has(.commitAnyEpoch), ownership.owner.commitAnyEpoch() { isNew = true }
        role = .owning(ownership)
        guard isNew else { return }
        committedOffset = max(committedOffset, ownership.owner.committedOffset)
        turn.effects.append(.committed(journal, epoch: ownership.owner.epoch, upTo: committedOffset))
    }

    /// Whether this node owns the journal, and both its takeover and a `retire` frame of this or an earlier epoch are committed.
    var isRetired: Bool {
        guard let retired = copy.retireFrameEnd, let owner, owner.phase == .active || owner.phase == .retiring else {
            return false
        }
        return retired <= owner.committedOffset
    }

    mutating func handleAppendMismatch(_ mismatch: Mismatch, from replica: ReplicaID, _ turn: inout ClusterEventContext)
    {
        guard case .owning(var ownership) = role, mismatch.epoch == ownership.owner.epoch,
            var progress = ownership.peers[replica]
        else { return }
        let hint = copy.epochRuns.retryOffset(for: mismatch)
        progress.isCopyStateUnknown = false
        guard hint < progress.nextSendOffset else { return }
        progress.resendOffset = hint
        progress.nextSendOffset = hint
        progress.lastActivityAt = turn.now
        ownership.peers[replica] = progress
        role = .owning(ownership)
        readNextCatchUpChunk(replica, &turn)
    }

    mutating func declareCopyUnwanted(_ replica: ReplicaID, _ turn: ClusterEventContext) -> Bool {
        guard case .owning(var ownership) = role else { return false }
        defer { role = .owning(ownership) }
        return ownership.owner.declareCopyUnwanted(replica, at: turn.now)
    }

    /// Starts copying the journal to `replica`, in place of any node that was joining. Nil only cancels the join.
    mutating func setJoiningReplica(_ replica: ReplicaID?, _ turn: inout ClusterEventContext) {
        guard case .owning(var ownership) = role else { return }
        if let former = ownership.owner.joining?.replica { ownership.peers[former] = nil }
        ownership.owner.setJoiningReplica(replica)
        if let replica {
            ownership.peers[replica] = OwnerReplicationState.ReplicaProgress(
                resendOffset: 0, nextSendOffset: 0, lastActivityAt: turn.now)
        }
        role = .owning(ownership)
        if let replica { handleReplicaRestart(replica, &turn) }
    }

    /// Sends an empty `Append` to a restarted replica. It may hold less than it had acknowledged, or need the owner's
    /// end offset to become whole again.
    mutating func handleReplicaRestart(_ replica: ReplicaID, _ turn: inout ClusterEventContext) {
        guard case .owning(var ownership) = role, ownership.peers[replica] != nil else { return }
        let end = ownership.unsentOffset
        if replica == ownership.owner.joining?.replica { ownership.owner.setJoiningReplica(replica) }
        ownership.peers[replica] = OwnerReplicationState.ReplicaProgress(
            resendOffset: end, nextSendOffset: end, lastActivityAt: turn.now, isCopyStateUnknown: true)
        send([], [], at: end, to: replica, ownership.owner, &turn)
        role = .owning(ownership)
    }

    /// Handles the news that a replica has promised a higher epoch. An owner steps down and claims again at once; a
    /// claimant gives up.
    mutating func handleFenced(_ epoch: UInt64, by promised: UInt64, _ turn: inout ClusterEventContext) {
        highestSeenEpoch = max(highestSeenEpoch, promised)
        guard promised > epoch else { return }
        switch role {
        case .owning(let ownership) where ownership.owner.epoch == epoch:
            stepDown(.fenced(by: promised), &turn)
            earliestClaimAt = turn.now
            startClaim(&turn)
        case .claiming(let claim) where claim.epoch == epoch: abandonClaim(&turn)
        default: break
        }
    }

    // MARK: The lease

    /// The epoch to renew in heartbeats: the one that this node owns, or that of a claim which has been sent.
    var renewableEpoch: UInt64? {
        switch role {
        case .follower: return nil
        case .owning(let ownership): return ownership.owner.epoch
        case .claiming(let claim):
            switch claim.stage {
            case .probing, .promising: return nil
            case .collectingGrants, .fetching, .syncingCopy, .renewing: return claim.epoch
            }
        }
    }

    mutating func recordRenewal(_ epoch: UInt64, by replica: ReplicaID, sentAt: Instant, _ turn: ClusterEventContext) {
        let from = turn.settings.has(.countFromReceipt) ? turn.now : sentAt
        switch role {
        case .owning(var ownership) where ownership.owner.epoch == epoch:
            role = .follower  // Avoids a copy-on-write of `ownership`.
            ownership.owner.recordLeaseRenewal(replica, sentAt: from)
            role = .owning(ownership)
        case .claiming(var claim) where claim.epoch == epoch:
            // A renewal counts only from a replica that has granted the claim.
            guard let known = claim.grantValidUntil[replica] else { return }
            claim.grantValidUntil[replica] = max(known, from + ClusterSettings.driftAdjustedLease(claim.lease))
            role = .claiming(claim)
        default: break
        }
    }

    /// Steps down if the lease has expired. Otherwise resends to the replicas that have not answered in time.
    mutating func ownerTick(_ turn: inout ClusterEventContext) {
        guard case .owning(var ownership) = role else { return }
        guard ownership.owner.holdsLease(for: .zero, at: turn.now) else { return stepDown(.leaseLapsed, &turn) }
        let (due, end) = (turn.now + (Duration.zero - turn.settings.resendInterval), ownership.unsentOffset)
        guard ownership.peers.values.contains(where: { $0.lastActivityAt <= due || $0.nextSendOffset < end }) else {
            return
        }
        for (replica, progress) in ownership.peers.sorted(by: { $0.key < $1.key }) {
            guard progress.lastActivityAt <= due else { continue }
            ownership.peers[replica]?.lastActivityAt = turn.now
            // Do not resend while this disk or the replica's is stalled: the reads or the messages would only pile up.
            guard turn.settings.disks.stalled.isDisjoint(with: [me, replica]) else { continue }
            if progress.resendOffset < ownership.unsentOffset {
                ownership.peers[replica]?.nextSendOffset = progress.resendOffset
                ownership.peers[replica]?.isReadingCatchUpChunk = false
            } else if ownership.owner.offsetAcknowledged(by: replica) < ownership.unsentOffset
                || progress.announcedCommit < ownership.owner.committedOffset || progress.isCopyStateUnknown
            {
                // An empty `Append` asks for an acknowledgement and announces the commit offset.
                ownership.peers[replica]?.announcedCommit = ownership.owner.committedOffset
                send([], [], at: progress.resendOffset, to: replica, ownership.owner, &turn)
            }
        }
        role = .owning(ownership)
        for replica in ownership.peers.keys.sorted() { readNextCatchUpChunk(replica, &turn) }
    }

    /// Steps down, and then sends `Release` to the other replicas .
    mutating func release(_ turn: inout ClusterEventContext) {
        guard case .owning(let ownership) = role else { return }
        if !turn.settings.has(.releaseStillCounts) { stepDown(.released, &turn) }
        for replica in ownership.owner.replicas where replica != me {
            turn.send(.release([JournalEpoch(journal, ownership.owner.epoch)]), to: replica)
        }
    }
}
