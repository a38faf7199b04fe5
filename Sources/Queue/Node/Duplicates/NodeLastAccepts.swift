internal import Cluster
internal import Journal
internal import Primitives

extension Node {
    /// Nodes of 0.5.0 send their last accepts only to peers that gossip this key.
    static let lastAcceptsGossipKey = "last-accepts"
    static let maximumReportedAccepts = 20_000

    /// A client disconnected before it got its reply, so all nodes must expect it to resubmit the message.
    mutating func submitterGone(_ id: MessageID) {
        let me = duplicates.accepts.accepterIndex(of: configuration.replica)
        let unheard = duplicates.accepts.expectResubmission(id, acceptedBy: me)
        if let unheard {
            duplicates.send(duplicates.acceptReportPeers(cluster), of: [unheard], by: configuration.replica, &turn)
        }
        // The resubmission may still reach a node that does not recognise it.
        if let journal = queue.key(of: id).map({ queue[$0].journal }) ?? unheard?.journal {
            markPossibleDuplicate(id, in: journal, .noReply)
        } else {
            duplicates.possibleDuplicates.add(abandoned: id)
        }
    }

    /// Called when a draining node's clients have all left. Without it, the end of this process would put its last
    /// accepts in doubt, and identical messages would be dropped as repeats.
    mutating func announceAllAnswered(in current: JournalID) {
        let me = duplicates.accepts.accepterIndex(of: configuration.replica)
        guard duplicates.accepts.confirmAnswers(by: me, upTo: current) else { return }
        // Nodes without a copy of this journal may have one of the journal before it.
        for peer in duplicates.acceptReportPeers(cluster) { turn.send(.taken(current, []), to: peer) }
        // A frame that cannot be written would hold up the handover.
        if !diskSpace.isLow { journals.appendFinalAnswered(to: current) }
    }

    // MARK: Receiving reports

    mutating func acceptsConfirmed(_ messages: [ConfirmedAccept], in journal: JournalID, by peer: ReplicaID) {
        // Only `announceAllAnswered` sends an empty list, which 0.5.0 ignores.
        if messages.isEmpty {
            let accepter = duplicates.accepts.accepterIndex(of: peer)
            duplicates.accepts.confirmAnswers(by: accepter, upTo: journal)
        }
        for message in messages {
            duplicates.accepts.addDeduplicationEntry(
                RecentAccepts.Entry(
                    fingerprint: message.fingerprint, id: message.id, journal: journal, endOffset: 0,
                    at: now.instant + (.zero - message.age), isKnownCommitted: true))
            endKeyLookup(message.fingerprint)
        }
    }

}

extension ConfirmedAccept {
    init(_ entry: RecentAccepts.Entry, at now: Instant) {
        self.init(fingerprint: entry.fingerprint, id: entry.id, age: max(.zero, now - entry.at))
    }
}
