internal import Cluster
internal import Journal
internal import Primitives

/// Exchanges the last accepts of a lost node, so that resubmissions are recognised.
///
/// The lost node's clients resubmit within milliseconds, to whichever node the load balancer chooses. That node may
/// lack the original: a commit needs only a majority, and in a large cluster most nodes have no copy of the journal. So
/// each node that sees the disconnect sends the accepts it knows to all others, and mail that could be a repeat waits
/// for these reports. The journal's next owner then tells the nodes without a copy which messages were accepted.
extension Node {
    /// The gossip key by which a node announces that it supports this exchange.
    static let lastAcceptsKey = "last-accepts"
    /// The most accepts in one report. The newest are chosen.
    static let maximumReportedAccepts = 20_000

    /// Handles a peer's disconnect, after which its unanswered clients will resubmit to other nodes.
    mutating func lostConnection(to peer: ReplicaID, _ end: ProcessWatch.End) {
        inbound.reports.recordLoss(of: peer, isSudden: end == .endOfFile || end == .reset, at: now.instant)
        reportAcceptsOfLost(peer)
    }

    /// Reports a lost peer's last accepts to each node once.
    private mutating func reportAcceptsOfLost(_ peer: ReplicaID) {
        guard !cluster.isConnected(peer) else { return }
        let others = inbound.reports.takeRecipients(ofReportOn: peer, among: acceptReportPeers)
        send(others, of: lastAccepts(of: peer), by: peer)
    }

    /// Reports the last accepts of a silent peer, whose clients a load balancer may have sent elsewhere.
    mutating func reportAcceptsOfSilent(_ peer: ReplicaID) {
        send(acceptReportPeers.filter { $0 != peer }, of: lastAccepts(of: peer), by: peer)
    }

    /// Reports the last accepts of a journal that this node has lost. The clients get a 451 and will resubmit, although the
    /// journal's next owner may have their messages.
    mutating func reportLastAccepts(in id: JournalID) {
        let last = inbound.accepts.counted(RecentAccepts.lastSeconds, at: now.instant) { $0.journal == id }
        guard !last.isEmpty else { return }
        send(acceptReportPeers, of: last, by: configuration.replica)
    }

    /// A client disconnected before it got its reply, so all nodes must expect it to resubmit the message.
    mutating func submitterGone(_ id: MessageID) {
        let me = inbound.accepts.number(of: configuration.replica)
        let unheard = inbound.accepts.doubt(id, acceptedBy: me)
        if let unheard { send(acceptReportPeers, of: [unheard], by: configuration.replica) }
        // The resubmission may still reach a node that does not recognise it.
        if let journal = queue.key(of: id).map({ queue[$0].journal }) ?? unheard?.journal {
            mark(id, in: journal, .noReply)
        } else {
            inbound.suspects.add(abandoned: id)
        }
    }

    /// After a takeover, confirms the journal's recent accepts to the other nodes.
    mutating func confirmAccepts(in id: JournalID) {
        let last = inbound.accepts.counted(RecentAccepts.memory, at: now.instant) { $0.journal == id }
        let messages = last.suffix(Node.maximumReportedAccepts).map { TakenMessage($0, at: now.instant) }
        send(messages, takenIn: id, to: acceptReportPeers)
    }

    /// Sends confirmed accepts to the nodes without a copy of the journal. The others read them from their copies.
    mutating func send(_ messages: [TakenMessage], takenIn id: JournalID, to others: [ReplicaID]) {
        guard !messages.isEmpty, let replicas = cluster.journals[id]?.replicas else { return }
        for other in others where !replicas.contains(other) {
            turn.send(.taken(id, messages), to: other)
        }
    }

    // MARK: Receiving reports

    mutating func acceptsReported(_ fingerprints: [Fingerprint], by accepter: ReplicaID, from peer: ReplicaID) {
        // Keep the fingerprints for two leases: by then another node has taken over the accepter's journals.
        inbound.accepts.hear(of: fingerprints, at: now.instant, until: now.instant + configuration.lease * 2)
        inbound.reports.recordReport(on: accepter, from: peer, at: now.instant)
        reportAcceptsOfLost(accepter)
    }

    mutating func acceptsConfirmed(_ messages: [TakenMessage], in journal: JournalID) {
        for message in messages {
            inbound.accepts.count(
                RecentAccepts.Entry(
                    fingerprint: message.fingerprint, id: message.id, journal: journal, end: 0,
                    at: now.instant + (.zero - message.age), isKnownCommitted: true))
            endKeyLookup(message.fingerprint)
        }
    }

    // MARK: Helpers

    private mutating func lastAccepts(of peer: ReplicaID) -> [RecentAccepts.Entry] {
        let accepter = inbound.accepts.number(of: peer)
        return inbound.accepts.counted(RecentAccepts.lastSeconds, at: now.instant) { [journals] entry in
            journals[entry.journal]?.accepter == accepter
        }
    }

    /// The connected peers that support this exchange.
    var acceptReportPeers: [ReplicaID] {
        cluster.otherNodes.filter {
            cluster.isConnected($0) && cluster.gossip.value(Node.lastAcceptsKey, of: $0) != nil
        }
    }

    private mutating func send(_ others: [ReplicaID], of entries: [RecentAccepts.Entry], by accepter: ReplicaID) {
        let fingerprints = entries.suffix(Node.maximumReportedAccepts).map(\.fingerprint)
        for other in others { turn.send(.maybeTaken(fingerprints, by: accepter), to: other) }
    }

    /// Whether another node may still have to report accepts of a lost node to this one.
    mutating func awaitsAcceptReports(at now: Now) -> Bool {
        if !inbound.reports.unsettled.isEmpty, hasUnsettledJournals() { return true }
        return inbound.reports.hasLostPeers && inbound.reports.awaitsReport(from: acceptReportPeers, at: now.instant)
    }

    /// Whether a journal in `unsettled` still awaits a takeover. After a full cluster outage, the last accepts of a node that
    /// starts late are only on its own disk. A takeover either copies them here or discards them.
    private mutating func hasUnsettledJournals() -> Bool {
        let isOverdue = now.instant - began > configuration.lease * 2
        for id in inbound.reports.unsettled {
            let awaitsTakeover = journals[id]?.isSealed == false && cluster.journals[id]?.hasSameOwner == false
            if isOverdue || !awaitsTakeover { inbound.reports.settle(id) }
        }
        return !inbound.reports.unsettled.isEmpty
    }
}

extension TakenMessage {
    init(_ entry: RecentAccepts.Entry, at now: Instant) {
        self.init(fingerprint: entry.fingerprint, id: entry.id, age: max(.zero, now - entry.at))
    }
}
