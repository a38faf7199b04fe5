internal import Primitives

/// What this node's store file records about its own change log, and about its progress in each peer's log.
struct LogState: Sendable {
    var head = ChangeLogCursor()
    /// The last log position written by each session. A session is one opening of the file.
    var lastPositionBySession: [Int64: Int64] = [:]
    /// How far the log of each peer has been applied, by node name.
    var cursorsByPeer: [String: ChangeLogCursor] = [:]

    /// The position in this node's log that a peer with this mark has reached. The result is lower than `mark.position` if the
    /// store file was replaced, or restored from an older copy.
    func position(of mark: ChangeLogCursor) -> Int64 { min(mark.position, lastPositionBySession[mark.session] ?? 0) }
}

/// Decides what a store fetches, serves and acknowledges (`store.md`). It does no I/O.
struct Replication: Sendable {
    enum Action {
        case send(StoreMessage, to: String)
        /// Fill the page with the changes after this position, and send it.
        case servePage(StorePage, after: Int64, to: String)
        /// Merge the entries and move the peer's cursor in one transaction, then call `handleAppliedPage`.
        case apply(StorePage, from: String)
    }

    private struct Peer {
        var head: ChangeLogCursor?
        /// The head of this node's log that was last sent to the peer.
        var announcedHead: ChangeLogCursor?
        /// The latest head of the peer's log that this node has fully reached. Only this is acknowledged: a cursor short of the
        /// head may have skipped an entry that was replaced by a later one, which is not fetched yet.
        var appliedHead = ChangeLogCursor()
        /// How far the peer has durably applied this node's log.
        var acknowledgedPosition: Int64 = 0
        var pageRequestedAt: Instant?
        var behindSince: Instant?
        /// The oldest and newest log heads that the peer reported for read barriers and that this node has not reached yet.
        var barrierTargets: [(barrier: Int64, head: ChangeLogCursor)] = []
        /// The latest read barrier for which this node has reached the peer's reported head.
        var passedBarrier: Int64 = 0

        mutating func updatePassedBarrier() {
            for (barrier, head) in barrierTargets
            where head.session == appliedHead.session && head.position <= appliedHead.position {
                passedBarrier = max(passedBarrier, barrier)
            }
            barrierTargets.removeAll { [passedBarrier] in $0.barrier <= passedBarrier }
        }
    }

    /// A request without a response is repeated after this time.
    static let retryInterval = Duration.seconds(2)

    let session: Int64
    /// The state of the log, including only changes that are synced to disk.
    private(set) var logState: LogState
    /// The other known nodes, alive or not.
    private var peers: [String: Peer] = [:]
    /// The number of the latest read barrier.
    private(set) var latestReadBarrier: Int64 = 0

    init(session: Int64, logState: LogState) {
        self.session = session
        self.logState = logState
    }

    /// Updates the set of peers and announces this node's status to them. Periodic calls make up for lost messages.
    mutating func tick(peers names: Set<String>) -> [Action] {
        peers = peers.filter { names.contains($0.key) }
        for name in names where peers[name] == nil { peers[name] = Peer() }
        return peers.keys.sorted().map { announce(logState.head, to: $0) }
    }

    /// Adopts the log's state after a local transaction, and announces its head to the peers that have not been sent it.
    mutating func handleCommit(_ new: LogState) -> [Action] {
        logState = new
        return peers.filter { $0.value.announcedHead != new.head }.keys.sorted().map { announce(new.head, to: $0) }
    }

    mutating func handleMessage(_ message: StoreMessage, from name: String, at now: Instant) -> [Action] {
        guard let peer = peers[name] else { return [] }
        switch message {
        case .status(let head, let held):
            peers[name]?.acknowledgedPosition = max(peer.acknowledgedPosition, logState.position(of: held))
            return fetchIfBehind(name, to: head, at: now)
        case .fetch(let after, let requester):
            peers[name]?.announcedHead = logState.head
            let page = StorePage(
                startCursor: after, requesterSession: requester, senderSession: session,
                endPosition: logState.head.position,
                head: logState.head,
                entries: [])
            return [.servePage(page, after: logState.position(of: after), to: name)]
        case .page(let page) where (1..<latestReadBarrier + 1).contains(page.requesterSession &- session):
            peers[name]?.barrierTargets =
                peer.barrierTargets.prefix(1) + [(page.requesterSession &- session, page.head)]
            peers[name]?.updatePassedBarrier()
            return fetchIfBehind(name, to: page.head, at: now)
        case .page(let page):
            // A page omits the entries that came from the requesting session, so no other session may apply it.
            return page.requesterSession == session && page.startCursor == cursor(name)
                ? [.apply(page, from: name)] : []
        }
    }

    mutating func handleAppliedPage(_ page: StorePage, from name: String, _ new: LogState, at now: Instant) -> [Action]
    {
        logState = new
        peers[name]?.pageRequestedAt = nil
        if page.endCursor == page.head { peers[name]?.appliedHead = page.head }
        peers[name]?.updatePassedBarrier()
        let request = fetchIfBehind(name, to: page.head, at: now)
        // The other peers normally get these entries from their writer, so the new head waits for the next tick or commit.
        return request + [announce(peers[name]?.announcedHead ?? logState.head, to: name)]
    }

    /// Whether a majority of the known nodes has durably applied this node's log up to this position.
    func isHeldByMajority(_ position: Int64) -> Bool { isMajority { $0.acknowledgedPosition >= position } }

    /// Starts a read barrier, which asks each peer, or only one, for the head of its log.
    ///
    /// The request is a `fetch` past the end of the log. Its session id, which all releases echo, has the barrier's number added.
    mutating func beginReadBarrier(with only: String? = nil) -> [Action] {
        latestReadBarrier += 1
        return peers.filter { $0.key == only ?? $0.key }.sorted { $0.key < $1.key }.map { name, peer in
            let end = ChangeLogCursor(session: (peer.head ?? cursor(name)).session, position: .max)
            return .send(.fetch(after: end, session: session &+ latestReadBarrier), to: name)
        }
    }

    /// Whether this node has every change that a majority held when the read barrier began, including all acknowledged writes.
    func hasPassedBarrier(_ barrier: Int64) -> Bool { isMajority { $0.passedBarrier >= barrier } }

    func hasPassedBarrier(_ barrier: Int64, with name: String) -> Bool { peers[name]?.passedBarrier ?? 0 >= barrier }

    private func isMajority(_ agrees: (Peer) -> Bool) -> Bool {
        1 + peers.values.count(where: agrees) > (peers.count + 1) / 2
    }

    /// The peers whose announced changes this node has applied completely.
    var caughtUpPeers: Set<String> { Set(peers.filter { $0.value.head == $0.value.appliedHead }.keys) }

    /// An upper bound on the changes still to fetch from each peer that has been ahead of this node since `limit` or earlier.
    func backlog(since limit: Instant) -> [String: Int] {
        var backlog: [String: Int] = [:]
        for (name, peer) in peers {
            guard let since = peer.behindSince, since <= limit, let head = peer.head else { continue }
            let fetched = cursor(name).position
            backlog[name] = Int(head.position - (fetched <= head.position ? fetched : 0))
        }
        return backlog
    }

    private func cursor(_ name: String) -> ChangeLogCursor { logState.cursorsByPeer[name] ?? ChangeLogCursor() }

    private mutating func announce(_ head: ChangeLogCursor, to name: String) -> Action {
        peers[name]?.announcedHead = head
        return .send(.status(head: head, held: peers[name]?.appliedHead ?? ChangeLogCursor()), to: name)
    }

    /// Requests the next page, unless the peer's log has been read to its end or a request is in flight.
    private mutating func fetchIfBehind(_ name: String, to head: ChangeLogCursor, at now: Instant) -> [Action] {
        guard var peer = peers[name] else { return [] }
        defer { peers[name] = peer }
        peer.head = head
        guard head != peer.appliedHead else {
            peer.behindSince = nil
            return []
        }
        peer.behindSince = peer.behindSince ?? now
        if let requested = peer.pageRequestedAt, now - requested < Replication.retryInterval { return [] }
        peer.pageRequestedAt = now
        return [.send(.fetch(after: cursor(name), session: session), to: name)]
    }
}
