internal import Cluster
internal import Journal
internal import Primitives

/// What this node and others know of a peer whose connection has just ended.
struct LostPeer: Sendable {
    /// Until then new mail waits for what others know of it; nil while only others have lost it.
    var deadline: Instant?
    /// When this is forgotten.
    var end: Instant
    /// Who has told what he knows, and who was told what this node knows.
    var heardFrom: Set<ReplicaID> = []
    var told: Set<ReplicaID> = []
}

/// What nodes tell each other of the last messages that a lost one took.
///
/// Its clients send them again within milliseconds, to whichever node the balancer gives them, and that one may not have
/// them: a majority was enough, and in a larger cluster most nodes have no copy of the journal. So each node that sees the
/// connection end tells all others which messages it knows of, and until they have, mail that could be one of them waits.
/// The journal's next owner then tells the nodes without a copy which messages were accepted.
extension Node {
    /// What a node says of itself by gossip that sends and reads these messages.
    static let lastAcceptsKey = "last-accepts"
    /// For so long mail waits for nodes that do not say what they know of a lost one. They need a round trip.
    private static let lastAcceptsTimeout = Duration.milliseconds(500)
    /// No more are told of at once: the newest.
    static let mostTold = 20_000

    /// Its connection has ended: whatever its clients did not hear, they ask others for.
    mutating func lostConnection(
        to peer: ReplicaID, _ end: ProcessWatch.End, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        var lost = inbound.repeats.lostPeers[peer] ?? lostPeer(now)
        lost.end = now.instant + Node.lastAcceptsTimeout
        // After a time-out its clients have long gone elsewhere.
        if end == .endOfFile || end == .reset { lost.deadline = lost.end }
        inbound.repeats.lostPeers[peer] = lost
        tellOfLost(peer, now, &effects)
    }

    /// Each node once. One that has just started does not know yet who understands this, but who tells it something does.
    private mutating func tellOfLost(_ peer: ReplicaID, _ now: Now, _ effects: inout [NodeEffect]) {
        guard let lost = inbound.repeats.lostPeers[peer], !cluster.isConnected(peer) else { return }
        let others = lost.heardFrom.union(tellable).subtracting(lost.told).subtracting([peer])
        inbound.repeats.lostPeers[peer]?.told.formUnion(others)
        send(others.sorted(), of: lastAccepts(of: peer, now), by: peer, &effects)
    }

    /// It has been silent for a while, and a balancer may have sent its clients elsewhere.
    mutating func tellOfSilent(_ peer: ReplicaID, _ now: Now, _ effects: inout [NodeEffect]) {
        send(tellable.filter { $0 != peer }, of: lastAccepts(of: peer, now), by: peer, &effects)
    }

    /// This node lost a journal, and its clients hear 451 for mail that the next owner may have.
    mutating func tellLastAccepts(in id: JournalID, _ now: Now, _ effects: inout [NodeEffect]) {
        let last = inbound.repeats.accepts.counted(RecentAccepts.lastSeconds, at: now.instant) { $0.journal == id }
        guard !last.isEmpty else { return }
        send(tellable, of: last, by: configuration.replica, &effects)
    }

    /// A client hung up before it was answered: it may send the message again, to whichever node the balancer gives it.
    mutating func submitterGone(_ id: MessageID, _ now: Now, _ effects: inout [NodeEffect]) {
        let me = inbound.repeats.accepts.number(of: configuration.replica)
        guard let unheard = inbound.repeats.accepts.doubt(id, acceptedBy: me) else { return }
        send(tellable, of: [unheard], by: configuration.replica, &effects)
    }

    /// A journal was taken over, and what is in it was taken.
    mutating func tellTaken(in id: JournalID, _ now: Now, _ effects: inout [NodeEffect]) {
        let last = inbound.repeats.accepts.counted(RecentAccepts.memory, at: now.instant) { $0.journal == id }
        let messages = last.suffix(Node.mostTold).map { TakenMessage($0, at: now.instant) }
        send(messages, takenIn: id, to: tellable, &effects)
    }

    /// Skips the nodes with a copy of the journal, which read the messages there.
    func send(
        _ messages: [TakenMessage], takenIn id: JournalID, to others: [ReplicaID], _ effects: inout [NodeEffect]
    ) {
        guard !messages.isEmpty, let replicas = cluster.journals[id]?.replicas else { return }
        for other in others where !replicas.contains(other) {
            effects.append(.cluster(.send(other, .taken(id, messages))))
        }
    }

    // MARK: Hearing

    mutating func heardOfAccepts(
        _ fingerprints: [Fingerprint], by accepter: ReplicaID, from peer: ReplicaID, _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        // By then somebody has taken its journals over.
        inbound.repeats.accepts.hear(of: fingerprints, at: now.instant, until: now.instant + configuration.lease * 2)
        var lost = inbound.repeats.lostPeers[accepter] ?? lostPeer(now)
        lost.heardFrom.insert(peer)
        inbound.repeats.lostPeers[accepter] = lost
        tellOfLost(accepter, now, &effects)
    }

    mutating func heardOfTaken(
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

    /// Connected, and of a version that understands.
    var tellable: [ReplicaID] {
        cluster.otherNodes.filter {
            cluster.isConnected($0) && cluster.gossip.value(Node.lastAcceptsKey, of: $0) != nil
        }
    }

    private func send(
        _ others: [ReplicaID], of entries: [RecentAccepts.Entry], by accepter: ReplicaID, _ effects: inout [NodeEffect]
    ) {
        let fingerprints = entries.suffix(Node.mostTold).map(\.fingerprint)
        for other in others { effects.append(.cluster(.send(other, .maybeTaken(fingerprints, by: accepter)))) }
    }

    /// Whether some node may know of messages that a lost one took and has not told of them yet.
    mutating func mayHearOfMore(at now: Now) -> Bool {
        if !inbound.repeats.unsettled.isEmpty, hasUnsettledJournals(now) { return true }
        return inbound.repeats.lostPeers.contains { peer, lost in
            lost.deadline.map { now.instant < $0 } ?? false
                && tellable.contains { $0 != peer && !lost.heardFrom.contains($0) }
        }
    }

    /// After an outage of the whole cluster, the last accepts of a node that starts late are only on its own disk. A takeover
    /// either copies them here or discards them.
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
