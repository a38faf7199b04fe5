internal import Journal
internal import Primitives

/// How a follower handles an owner's `Append` and a claimant's `Fetch` (`protocol.md`, 'Append', 'Takeover', 'Damaged
/// copy').
///
/// Log matching (Raft §5.3): the replica must already hold the frame that precedes the sent ones. It truncates its copy
/// at the first frame whose epoch differs, and never truncates matching frames. It acknowledges the end of *this
/// message's* frames, not the end of its copy.
extension Replica {
    mutating func handleAppend(
        _ append: Append, from sender: ReplicaID, incarnation: UInt64, _ turn: inout ClusterEventContext
    ) {
        guard append.epoch >= promisedEpoch || turn.settings.has(.appendNoEpoch) else {
            return afterSync(
                .send(sender, .fenced(Fenced(journal: journal, epoch: append.epoch, promisedEpoch: promisedEpoch))),
                &turn)
        }
        let frames = walkFrames(append.bytes, of: journal, at: append.previousOffset)
        guard areValid(frames, of: append.bytes, after: append.previousEpoch, upTo: append.epoch) else { return }
        if append.epoch > promisedEpoch || promise?.owner != sender { promiseEpochToSender(append, sender, &turn) }
        ownerIncarnation = incarnation
        appendedAt = turn.now
        // `promiseEpochToSender` steps down from a lower epoch. If this node still owns the journal, the sender owns
        // the same epoch.
        if case .owning = role {
            return turn.addRequest(.exitProcess("journal \(journal): epoch \(append.epoch) has two owners"))
        }

        let previous = copy.epochRuns.epoch(endingAt: append.previousOffset)
        guard let previous, previous == append.previousEpoch || turn.settings.has(.previousOffsetOnly) else {
            return afterSync(.send(sender, mismatch(at: append.previousOffset, append.epoch)), &turn)
        }
        store(frames, of: append.bytes, &turn)
        let reached = frames.last?.end ?? append.previousOffset
        if turn.settings.has(.cutAlways) { truncate(to: reached, &turn) }
        committedOffset = max(committedOffset, min(append.committedOffset, reached))
        if reached >= append.ownerEnd { (committedWhenCaughtUp, caughtUpAt) = (committedOffset, turn.now) }
        if !copy.isUndamaged {
            let goal = turn.settings.has(.repairToCommitted) ? append.committedOffset : append.ownerEnd
            if reached >= goal { afterSync(.caughtUp(generation: copy.truncationGeneration), &turn) }
        }
        let end = turn.settings.has(.durableFileEnd) ? copy.end : reached
        let answer = Message.durable(Durable(journal: journal, epoch: append.epoch, end: end))
        if turn.settings.has(.acknowledgeUnsynced) { return turn.send(answer, to: sender) }
        afterSync(.send(sender, answer), &turn)
    }

    /// Whether `bytes` consist entirely of complete frames whose epochs never decrease and lie between `previous` and
    /// `newest`.
    func areValid(_ frames: [FrameSummary], of bytes: [UInt8], after previous: UInt64, upTo newest: UInt64) -> Bool {
        var epoch = previous
        for frame in frames {
            guard frame.epoch >= epoch, frame.epoch <= newest else { return false }
            epoch = frame.epoch
        }
        return frames.storedLength == bytes.count
    }

    /// Promises the append's epoch to its sender. Only a renewal makes the promise count towards the sender's lease and block other
    /// claims. Within one lease of `upSince` the promise blocks claims anyway, because a revert may have lost a renewal.
    private mutating func promiseEpochToSender(_ append: Append, _ sender: ReplicaID, _ turn: inout ClusterEventContext)
    {
        stepDown(.fenced(by: append.epoch), &turn)
        let followed = Promise(epoch: append.epoch, owner: sender, lease: append.lease)
        promise = followed
        promiseState = .binding(until: turn.now)
        highestSeenEpoch = max(highestSeenEpoch, append.epoch)
        if !turn.settings.has(.appendPromiseUnsynced) { store(followed, &turn) }
    }

    /// Adds these frames to the copy: truncates it where it conflicts, and writes the missing ones.
    mutating func store(_ frames: [FrameSummary], of bytes: [UInt8], _ turn: inout ClusterEventContext) {
        let (present, difference) = copy.compare(frames)
        guard present < frames.count else { return }
        var missing = present == 0 ? frames : Array(frames[present...])
        var tail = present == 0 ? bytes : Array(bytes[frames[..<present].storedLength...])
        if missing[0].isGap {
            // This copy may already have the first frames that the gap replaces. Keep them, and shorten the gap to the rest.
            let start = copy.epochRuns.end(of: missing[0].epoch, from: missing[0].offset)
            guard start + UInt64(FrameHeader.size) <= missing[0].end else {
                return turn.addRequest(
                    .exitProcess("journal \(journal): a peer's gap ends within a frame, at \(missing[0].end)"))
            }
            let gap = CompactionGap(start..<missing[0].end, epoch: missing[0].epoch)
            (missing[0].offset, missing[0].length) = (start, gap.range.count)
            tail.replaceSubrange(..<FrameHeader.size, with: gap.frame(of: journal))
        }
        let start = missing[0].offset
        if difference != nil { truncate(to: start, &turn) }
        guard start == copy.end else { return }
        copy.append(missing, in: tail, at: start)
        if copy.lastGapEnd > start { writeWithGaps(tail, at: start, &turn) } else { write(tail, at: start, &turn) }
        turn.effects.append(.replicated(journal, offset: start, tail, missing))
    }

    /// Deletes the copy after this disk's removal from the replica set is committed. The promise remains. No tombstone
    /// is written, because that would make all other disks delete their copies.
    mutating func deleteUnwantedCopy(askedAt: Instant, _ turn: inout ClusterEventContext) {
        // If frames arrived after this node asked whether its copy is needed, an owner may already be sending it a new copy.
        guard case .follower = role, !copy.isEmpty, appendedAt < askedAt else { return }
        // Mark the empty copy as damaged, or its vote could elect a claimant with an outdated replica set and outdated frames.
        if !turn.settings.has(.removedVotes) {
            copy.isUndamaged = false
            turn.addRequest(disk: .markDamaged(journal))
        }
        committedOffset = 0
        committedWhenCaughtUp = 0
        truncate(to: 0, &turn)
    }

    private func mismatch(at offset: UInt64, _ epoch: UInt64) -> Message {
        let hint = copy.epochRuns.runStart(endingAt: offset)
        return .mismatch(
            Mismatch(
                journal: journal, epoch: epoch, end: copy.end, retryOffset: hint,
                epochAtRetryOffset: copy.epochRuns.epoch(endingAt: hint) ?? 0))
    }

    // MARK: Fetch

    /// Answers `Fetch` only while the promise is to this claimant, which guarantees that the copy has not changed since
    /// the grant.
    mutating func handleFetch(_ fetch: Fetch, by claimant: ReplicaID, _ turn: inout ClusterEventContext) {
        guard mayFetch(fetch.epoch, claimant, turn) else {
            let fenced = Fenced(journal: journal, epoch: fetch.epoch, promisedEpoch: promisedEpoch)
            return afterSync(.send(claimant, .fenced(fenced)), &turn)
        }
        guard copy.epochRuns.epoch(endingAt: fetch.previousOffset) == fetch.previousEpoch else {
            return turn.send(mismatch(at: fetch.previousOffset, fetch.epoch), to: claimant)
        }
        turn.addRequest(
            disk: .read(
                ReadRequest(
                    journal: journal, epoch: fetch.epoch, truncationGeneration: copy.truncationGeneration,
                    offset: fetch.previousOffset,
                    count: Int(min(copy.end - fetch.previousOffset, turn.settings.chunkSize)),
                    purpose: .fetch(by: claimant))))
    }

    mutating func handleReadForFetch(
        _ request: ReadRequest, _ bytes: [UInt8], by claimant: ReplicaID, _ turn: inout ClusterEventContext
    ) {
        guard mayFetch(request.epoch, claimant, turn), request.truncationGeneration == copy.truncationGeneration else {
            return
        }
        let frames = walkFrames(bytes, of: journal, at: request.offset)
        if frames.isEmpty, request.offset < copy.end { return readWholeFrame(request, bytes, &turn) }
        let whole = frames.storedLength
        let fetched = Fetched(
            journal: journal, epoch: request.epoch, offset: request.offset, lastEpoch: copy.lastEpoch, end: copy.end,
            isUndamaged: copy.isUndamaged, bytes: whole == bytes.count ? bytes : Array(bytes[..<whole]))
        turn.send(.fetched(fetched), to: claimant)
    }

    private func mayFetch(_ epoch: UInt64, _ claimant: ReplicaID, _ turn: ClusterEventContext) -> Bool {
        turn.settings.has(.fetchUnfenced) || (promise?.epoch == epoch && promise?.owner == claimant)
    }

    /// Repeats a read that ended inside its first frame, now with that frame's full length.
    func readWholeFrame(_ request: ReadRequest, _ bytes: [UInt8], _ turn: inout ClusterEventContext) {
        guard let length = frameLength(bytes, of: journal, at: request.offset), length > request.count else {
            // A valid frame must start here: either the scan at start-up found it, or this process wrote it.
            return turn.addRequest(
                .exitProcess("journal \(journal): the bytes at \(request.offset) differ from those written"))
        }
        var longer = request
        longer.count = length
        turn.addRequest(disk: .read(longer))
    }
}
