internal import Cluster
internal import Journal
internal import Primitives

/// Tracks the exchange of recent accepts after a peer has disconnected.
struct LostPeer: Sendable {
    /// New mail waits until this time for the other nodes' reports. Nil if mail need not wait, for example because only other nodes
    /// lost their connection to the peer.
    var deadline: Instant?
    /// When this entry expires.
    var end: Instant
    /// The nodes that have reported the lost peer's accepts to this node, and those that this node has reported to.
    var heardFrom: Set<ReplicaID> = []
    var told: Set<ReplicaID> = []
}

/// Exchanges the last accepts of a lost node, so that resubmissions are recognised.
///
/// The lost node's clients resubmit within milliseconds, to whichever node the load balancer chooses. That node may
/// lack the original: a commit needs only a majority, and in a large cluster most nodes have no copy of the journal. So
/// each node that sees the disconnect sends the accepts it knows to all others, and mail that could be a repeat waits
/// for these reports. The journal's next owner then tells the nodes without a copy which messages were accepted.
extension Node {
    /// The gossip key by which a node announces that it supports this exchange.
    static let lastAcceptsKey = "last-accepts"
    /// The longest time that new mail waits for the other nodes' reports, which normally take one round trip.
    private static let lastAcceptsTimeout = Duration.milliseconds(500)
    /// The most accepts in one report. The newest are chosen.
    static let maximumReportedAccepts = 20_000

    /// Handles a peer's disconnect, after which its unanswered clients will resubmit to other nodes.
    mutating func lostConnection(
        to peer: ReplicaID, _ end: ProcessWatch.End, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        var lost = inbound.repeats.lostPeers[peer] ?? lostPeer(now)
        lost.end = now.instant + Node.lastAcceptsTimeout
        // If the connection timed out instead, the peer's clients resubmitted long ago, so new mail need not wait.
        if end == .endOfFile || end == .reset { lost.deadline = lost.end }
        inbound.repeats.lostPeers[peer] = lost
        reportAcceptsOfLost(peer, now, &effects)
    }

    /// Reports a lost peer's last accepts to each node once. That includes any node that has sent a report itself, because a node
    /// that has just started may not yet have announced by gossip that it supports this exchange.
    private mutating func reportAcceptsOfLost(_ peer: ReplicaID, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let lost = inbound.repeats.lostPeers[peer], !cluster.isConnected(peer) else { return }
        let others = lost.heardFrom.union(acceptReportPeers).subtracting(lost.told).subtracting([peer])
        inbound.repeats.lostPeers[peer]?.told.formUnion(others)
        send(others.sorted(), of: lastAccepts(of: peer, now), by: peer, &effects)
    }

    /// Reports the last accepts of a silent peer, whose clients a load balancer may have sent elsewhere.
    mutating func reportAcceptsOfSilent(_ peer: ReplicaID, _ now: Now, _ effects: inout [NodeEffect]) {
        send(acceptReportPeers.filter { $0 != peer }, of: lastAccepts(of: peer, now), by: peer, &effects)
    }

    /// Reports the last accepts of a journal that this node has lost. The clients get a 451 and will resubmit, although the
    /// journal's next owner may have their messages.
    mutating func reportLastAccepts(in id: JournalID, _ now: Now, _ effects: inout [NodeEffect]) {
        let last = inbound.repeats.accepts.counted(RecentAccepts.lastSeconds, at: now.instant) { $0.journal == id }
        guard !last.isEmpty else { return }
        send(acceptReportPeers, of: last, by: configuration.replica, &effects)
    }

    /// A client disconnected before it got its reply, so all nodes must expect it to resubmit the message.
    mutating func submitterGone(_ id: MessageID, _ now: Now, _ effects: inout [NodeEffect]) {
        let me = inbound.repeats.accepts.number(of: configuration.replica)
        let unheard = inbound.repeats.accepts.doubt(id, acceptedBy: me)
        if let unheard { send(acceptReportPeers, of: [unheard], by: configuration.replica, &effects) }
        // The resubmission may still reach a node that does not recognise it.
        if let journal = queue.key(of: id).map({ queue[$0].journal }) ?? unheard?.journal {
            mark(id, in: journal, .noReply, now, &effects)
        } else {
            inbound.suspects.add(abandoned: id)
        }
    }

    /// After a takeover, confirms the journal's recent accepts to the other nodes.
    mutating func confirmAccepts(in id: JournalID, _ now: Now, _ effects: inout [NodeEffect]) {
        let last = inbound.repeats.accepts.counted(RecentAccepts.memory, at: now.instant) { $0.journal == id }
        let messages = last.suffix(Node.maximumReportedAccepts).map { TakenMessage($0, at: now.instant) }
        send(messages, takenIn: id, to: acceptReportPeers, &effects)
    }

    /// Sends confirmed accepts to the nodes without a copy of the journal. The others read them from their copies.
    func send(
        _ messages: [TakenMessage], takenIn id: JournalID, to others: [ReplicaID], _ effects: inout [NodeEffect]
    ) {
        guard !messages.isEmpty, let replicas = cluster.journals[id]?.replicas else { return }
        for other in others where !replicas.contains(other) {
            effects.append(.cluster(.send(other, .taken(id, messages))))
        }
    }

    // MARK: Receiving reports

    mutating func acceptsReported(
        _ fingerprints: [Fingerprint], by accepter: ReplicaID, from peer: ReplicaID, _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        // Keep the fingerprints for two leases: by then another node has taken over the accepter's journals.
        inbound.repeats.accepts.hear(of: fingerprints, at: now.instant, until: now.instant + configuration.lease * 2)
        var lost = inbound.repeats.lostPeers[accepter] ?? lostPeer(now)
        lost.heardFrom.insert(peer)
        inbound.repeats.lostPeers[accepter] = lost
        reportAcceptsOfLost(accepter, now, &effects)
    }

    mutating func acceptsConfirmed(
        _ messages: [TakenMessage], in journal: JournalID, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        for message in messages {
            inbound.repeats.accepts.count(
                RecentAccepts.Entry(
                    fingerprint: message.fingerprint, id: message.id, journal: journal, end: 0,
                    at: now.instant + (.zero - message.age), isKnownCommitted: true))
            endKeyLookup(message.fingerprint, now, &effects)
        }
    }

    // MARK: Helpers

    private func lostPeer(_ now: Now) -> LostPeer { LostPeer(end: now.instant + Node.lastAcceptsTimeout) }

    private mutating func lastAccepts(of peer: ReplicaID, _ now: Now) -> [RecentAccepts.Entry] {
        let accepter = inbound.repeats.accepts.number(of: peer)
        return inbound.repeats.accepts.counted(RecentAccepts.lastSeconds, at: now.instant) { [journals] entry in
            journals[entry.journal]?.accepter == accepter
        }
    }

    /// The connected peers that support this exchange.
    var acceptReportPeers: [ReplicaID] {
        cluster.otherNodes.filter {
            cluster.isConnected($0) && cluster.gossip.value(Node.lastAcceptsKey, of: $0) != nil
        }
    }

    private func send(
        _ others: [ReplicaID], of entries: [RecentAccepts.Entry], by accepter: ReplicaID, _ effects: inout [NodeEffect]
    ) {
        let fingerprints = entries.suffix(Node.maximumReportedAccepts).map(\.fingerprint)
        for other in others { effects.append(.cluster(.send(other, .maybeTaken(fingerprints, by: accepter)))) }
    }

    /// Whether another node may still have to report accepts of a lost node to this one.
    mutating func awaitsAcceptReports(at now: Now) -> Bool {
        if !inbound.repeats.unsettled.isEmpty, hasUnsettledJournals(now) { return true }
        return inbound.repeats.lostPeers.contains { peer, lost in
            lost.deadline.map { now.instant < $0 } ?? false
                && acceptReportPeers.contains { $0 != peer && !lost.heardFrom.contains($0) }
        }
    }

    /// Whether a journal in `unsettled` still awaits a takeover. After a full cluster outage, the last accepts of a node that
    /// starts late are only on its own disk. A takeover either copies them here or discards them.
    private mutating func hasUnsettledJournals(_ now: Now) -> Bool {
        let isOverdue = now.instant - began > configuration.lease * 2
        inbound.repeats.unsettled = inbound.repeats.unsettled.filter { id in
            !isOverdue && journals[id]?.isSealed == false && cluster.journals[id]?.hasSameOwner == false
        }
        return !inbound.repeats.unsettled.isEmpty
    }
}

extension TakenMessage {
    init(_ entry: RecentAccepts.Entry, at now: Instant) {
        self.init(fingerprint: entry.fingerprint, id: entry.id, age: max(.zero, now - entry.at))
    }
}
