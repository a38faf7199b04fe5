internal import Cluster
internal import Journal
internal import Primitives

/// Why a message may arrive twice. The raw value is stored in its `uncertain` frame.
enum DuplicateCause: String {
    case noResult = "a delivery attempt has no recorded result"
    case noReply = "its client may have got no confirmation, and may have sent it again"
    case twin = "an identical message was accepted under another id"
}

/// Writes the frames that list possible duplicates (`protocol.md`, 'Possible duplicates').
extension Node {
    /// - Parameter recipients: Empty for all.
    mutating func markPossibleDuplicate(
        _ id: MessageID, recipients: [UInt32] = [], in journal: JournalID, _ cause: DuplicateCause
    ) {
        guard cluster.isActiveOwner(journal), !isMutationEnabled(.uncertainUnlisted) else { return }
        let record = CommandRecord(
            message: id, recipientIndices: recipients.count > Settlement.recipientsPerOutcome ? [] : recipients,
            time: now.wall, issuedBy: Node.systemActorName, reason: cause.rawValue)
        journals.append(.uncertain(record), to: journal, then: .nothing)
        duplicates.fold(uncertain: id, &queue)
        // An attempt without a result is logged with its recipients.
        if cause != .noResult { turn.log(.possibleDuplicate(id, reason: cause.rawValue)) }
    }

    mutating func markOpenAttempts(of key: MessageKey) {
        let open = queue[key].recipients.indices.filter { queue[key].recipients[$0].openAttemptNumber != 0 }
        markPossibleDuplicate(queue[key].id, recipients: open.map { UInt32($0) }, in: queue[key].journal, .noResult)
    }

    /// Marks and returns those messages of a journal just taken over whose clients may have got no `250`.
    mutating func markUnanswered(among keys: [MessageKey], in id: JournalID) -> [MessageKey] {
        guard let held = journals[id], !held.producer.isProducerJournal, !isMutationEnabled(.unansweredUnlisted) else {
            return []
        }
        // Reports and restored messages have no client that would submit them again under another id.
        let unanswered = keys.filter {
            queue[$0].offset >= held.clientReplyOffsets.end && queue[$0].originalMessageID == nil
                && !queue[$0].isRestored
        }

        // No reply was recorded before the migration, which must not make the whole queue a list of possible duplicates.
        let doubted = unanswered.filter { queue[$0].accepted >= configuration.migratedAt ?? .epoch }
        for key in doubted { markPossibleDuplicate(queue[key].id, in: id, .noReply) }
        // This frame comes last, so that no later owner finds it without the marks.
        if !unanswered.isEmpty { journals.appendAnswered(upTo: held.end, to: id) }
        return doubted
    }

    /// Once a second: records the answers that no attempt has implied, and marks the twins that replicas have found.
    mutating func reviewDuplicates() {
        guard duplicates.possibleDuplicates.beginReview(at: now.instant) else { return }
        if let value = duplicates.possibleDuplicates.takeGossipUpdate() {
            cluster.publishGossip(PossibleDuplicates.gossipKey, value)
        }
        guard state == .serving, !diskSpace.isLow else { return }
        let owned = journals.all.filter { cluster.isActiveOwner($0) && !journals.isBeingScanned($0) }
        for id in owned {
            guard let end = journals.withAnsweredOffsets(in: id, { $0.checkIfFrameIsDue() ? $0.end : nil }) else {
                continue
            }
            journals.appendAnswered(upTo: end, to: id)
        }
        let named = cluster.gossip.knownNodes.compactMap { gossipValue(PossibleDuplicates.gossipKey, of: $0) }
        for (id, journal) in duplicates.possibleDuplicates.take(from: named, owned: Set(owned)) {
            markPossibleDuplicate(id, in: journal, .twin)
        }
    }
}
