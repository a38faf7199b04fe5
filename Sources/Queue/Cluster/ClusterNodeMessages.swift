internal import Primitives

/// Dispatches peer messages to the journals' replicas, and answers for journals that this node has no copy of.
extension ClusterNode {
    mutating func handleMessage(
        _ message: Message, from sender: ReplicaID, incarnation: UInt64, _ turn: inout ClusterEventContext
    ) {
        switch message {
        case .pulse(let pulse): handleHeartbeat(pulse, from: sender, incarnation: incarnation, &turn)
        case .pulseReply(let reply): handleHeartbeatReply(reply, from: sender, incarnation: incarnation, &turn)
        case .append(let append):
            guard acceptsFrames(append.journal, sender, &turn) else { return }
            ensureReplica(append.journal, &turn)
            journals[append.journal]?.handleAppend(append, from: sender, incarnation: incarnation, &turn)
        case .durable(let durable):
            journals[durable.journal]?.handleDurable(durable, from: sender, &turn)
            deleteJournalIfRetired(durable.journal, &turn)
        case .mismatch(let mismatch):
            journals[mismatch.journal]?.handleAppendMismatch(mismatch, from: sender, &turn)
            journals[mismatch.journal]?.handleFetchMismatch(mismatch, from: sender, &turn)
        case .fenced(let fenced): journals[fenced.journal]?.handleFenced(fenced.epoch, by: fenced.promisedEpoch, &turn)
        case .probe(let request): handleProbe(request, by: sender, &turn)
        case .claim(let request): handleClaim(request, by: sender, incarnation: incarnation, &turn)
        case .claimAnswers(let answers):
            for item in answers.items {
                if case .buried(let journal) = item {
                    handleBuried(journal, from: sender, &turn)
                } else {
                    journals[item.journal]?.handleClaimAnswer(item, sentAt: answers.sentAt, by: sender, &turn)
                    deleteJournalIfRetired(item.journal, &turn)
                }
            }
        case .fetch(let fetch): journals[fetch.journal]?.handleFetch(fetch, by: sender, &turn)
        case .fetched(let fetched): journals[fetched.journal]?.handleFetched(fetched, from: sender, &turn)
        case .release(let epochs):
            for item in epochs { journals[item.journal]?.handleRelease(item.epoch, by: sender, &turn) }
        case .bury(let journal, let disks): handleBuryRequest(journal, disks, by: sender, &turn)
        case .buried(let journal): handleBuried(journal, from: sender, &turn)
        case .lateOutcome(let outcome):
            if journals[outcome.journal] != nil, lateOutcomes.keep(outcome) {
                turn.effects.append(.lateOutcome(outcome))
            }
        case .ask(let ask): turn.effects.append(.requestReceived(sender, ask))
        case .answer(let answer): turn.effects.append(.answerReceived(sender, answer))
        case .possibleAccepts, .taken, .findKey, .unknownKey, .recordsDigest, .recordsDelta, .store, .notHere: break
        }
    }

    /// Whether the journal still accepts frames. For a buried journal it replies `Buried`; during a burial it sends no
    /// reply.
    private func acceptsFrames(_ journal: JournalID, _ sender: ReplicaID, _ turn: inout ClusterEventContext) -> Bool {
        if isJournalDeleted(journal) {
            turn.send(.buried(journal), to: sender)
            return false
        }
        return pendingDeletions[journal] == nil
    }

    /// Creates an empty replica of the journal if this disk has none. A peer's message has shown that this disk should hold one.
    private mutating func ensureReplica(
        _ journal: JournalID, isOpening: Bool = false, _ turn: inout ClusterEventContext
    ) {
        guard journals[journal] == nil else { return }
        journals[journal] = Replica(
            journal: journal, me: me, copy: JournalCopyIndex(), promise: nil, settings: settings, at: turn.now)
        if !isOpening, mayHaveLostCopy(journal) { journals[journal]?.markDamagedUnlessCaughtUp(&turn) }
    }

    /// Refuses to vote while a peer may still report a revert of this disk. New journals are exempt: they have no frames to lose.
    private func refusalDuringRevertCheck(_ item: ClaimRequest.Item, at now: Instant) -> ClaimAnswers.Item? {
        guard !item.isForNewJournal, let end = reportWaitEnd(at: now) else { return nil }
        return .refused(item.journal, epoch: item.epoch, promised: 0, expiresIn: end - now)
    }

    private mutating func handleProbe(_ request: ClaimRequest, by sender: ReplicaID, _ turn: inout ClusterEventContext)
    {
        var items: [ClaimAnswers.Item] = []
        for item in request.items where pendingDeletions[item.journal] == nil {
            if isJournalDeleted(item.journal) {
                items.append(.buried(item.journal))
                continue
            }
            if let refusal = refusalDuringRevertCheck(item, at: turn.now) {
                items.append(refusal)
                continue
            }
            ensureReplica(item.journal, &turn)
            guard let answer = journals[item.journal]?.handleProbe(item, by: sender, &turn) else { continue }
            items.append(answer)
            // The claimant has lost contact with the owner. If this node's connection to the owner has ended too, test again
            // whether the owner's process is dead.
            if case .refused = answer, let owner = journals[item.journal]?.promise?.owner, owner != me {
                let verdict = processWatches[owner]?.retryPortProbe(at: turn.now) ?? .nothing
                act(on: verdict, about: owner, &turn)
            }
        }
        turn.send(.claimAnswers(ClaimAnswers(sentAt: request.sentAt, items: items)), to: sender)
    }

    private mutating func handleClaim(
        _ request: ClaimRequest, by sender: ReplicaID, incarnation: UInt64, _ turn: inout ClusterEventContext
    ) {
        for item in request.items where pendingDeletions[item.journal] == nil {
            if let refusal = isJournalDeleted(item.journal)
                ? .buried(item.journal) : refusalDuringRevertCheck(item, at: turn.now)
            {
                turn.send(.claimAnswers(ClaimAnswers(sentAt: request.sentAt, items: [refusal])), to: sender)
                continue
            }
            ensureReplica(item.journal, isOpening: item.isForNewJournal, &turn)
            journals[item.journal]?.handleClaim(
                item, sentAt: request.sentAt, by: sender, incarnation: incarnation, &turn)
        }
    }
}

extension ClaimRequest.Item {
    fileprivate var isForNewJournal: Bool { epoch == 1 }
}

extension ClaimAnswers.Item {
    var journal: JournalID {
        switch self {
        case .wouldGrant(let offer), .granted(let offer): offer.journal
        case .refused(let journal, _, _, _), .buried(let journal): journal
        }
    }
}
