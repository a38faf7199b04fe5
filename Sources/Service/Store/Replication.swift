internal import Primitives

/// What this node's store file records about its own change log, and about its progress in each peer's log.
struct LogState: Sendable {
    var head = LogMark()
    /// The last log position written by each session. A session is one opening of the file.
    var sessions: [Int64: Int64] = [:]
    /// How far the log of each peer has been applied, by node name.
    var cursors: [String: LogMark] = [:]

    /// The position in this node's log that a peer with this mark has reached. The result is lower than `mark.position` if the
    /// store file was replaced, or restored from an older copy.
    func position(of mark: LogMark) -> Int64 { min(mark.position, sessions[mark.session] ?? 0) }
}

/// Decides what a store fetches, serves and acknowledges (`store.md`). It does no I/O.
struct Replication: Sendable {
    enum Action {
        case send(StoreMessage, to: String)
        /// Fill the page with the changes after this position, and send it.
        case serve(StorePage, after: Int64, to: String)
        /// Merge the entries and move the peer's cursor in one transaction, then call `handleAppliedPage`.
        case apply(StorePage, from: String)
    }

    private struct Peer {
        var head: LogMark?
        /// The head of this node's log that was last sent to the peer.
        var announcedHead: LogMark?
        /// The latest head of the peer's log that this node has fully reached. Only this is acknowledged: a cursor short of the
        /// head may have skipped an entry that was replaced by a later one, which is not fetched yet.
        var appliedHead = LogMark()
        /// How far the peer has durably applied this node's log.
        var acknowledgedPosition: Int64 = 0
        var requestedAt: Instant?
        var behindSince: Instant?
        /// The oldest and newest log heads that the peer reported for read barriers and that this node has not reached yet.
        var barrierTargets: [(barrier: Int64, head: LogMark)] = []
        /// The latest read barrier for which this node has reached the peer's reported head.
        var passedBarrier: Int64 = 0

        mutating func passBarriers() {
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
    private(set) var log: LogState
    /// The other known nodes, alive or not.
    private var peers: [String: Peer] = [:]
    /// The number of the latest read barrier.
    private(set) var latestBarrier: Int64 = 0

    init(session: Int64, log: LogState) {
        self.session = session
        self.log = log
    }

    /// Updates the set of peers and announces this node's status to them. Periodic calls make up for lost messages.
    mutating func tick(peers names: Set<String>) -> [Action] {
        peers = peers.filter { names.contains($0.key) }
        for name in names where peers[name] == nil { peers[name] = Peer() }
        return peers.keys.sorted().map { announce(log.head, to: $0) }
    }

    /// Adopts the log's state after a local transaction, and announces its head to the peers that have not been sent it.
    mutating func handleCommit(_ new: LogState) -> [Action] {
        log = new
        return peers.filter { $0.value.announcedHead != new.head }.keys.sorted().map { announce(new.head, to: $0) }
    }

    mutating func handleMessage(_ message: StoreMessage, from name: String, at now: Instant) -> [Action] {
        guard let peer = peers[name] else { return [] }
        switch message {
        case .status(let head, let held):
            peers[name]?.acknowledgedPosition = max(peer.acknowledgedPosition, log.position(of: held))
            return fetchIfBehind(name, to: head, at: now)
        case .fetch(let after, let requester):
            peers[name]?.announcedHead = log.head
            let page = StorePage(
                after: after, requesterSession: requester, senderSession: session, endPosition: log.head.position,
                head: log.head,
                entries: [])
            return [.serve(page, after: log.position(of: after), to: name)]
        case .page(let page) where (1..<latestBarrier + 1).contains(page.requesterSession &- session):
            peers[name]?.barrierTargets =
                peer.barrierTargets.prefix(1) + [(page.requesterSession &- session, page.head)]
            peers[name]?.passBarriers()
            return fetchIfBehind(name, to: page.head, at: now)
        case .page(let page):
            // A page omits the entries that came from the requesting session, so no other session may apply it.
            return page.requesterSession == session && page.after == cursor(name) ? [.apply(page, from: name)] : []
        }
    }

    mutating func handleAppliedPage(_ page: StorePage, from name: String, _ new: LogState, at now: Instant) -> [Action]
    {
        log = new
        peers[name]?.requestedAt = nil
        if page.end == page.head { peers[name]?.appliedHead = page.head }
        peers[name]?.passBarriers()
        let request = fetchIfBehind(name, to: page.head, at: now)
        // The other peers normally get these entries from their writer, so the new head waits for the next tick or commit.
        return request + [announce(peers[name]?.announcedHead ?? log.head, to: name)]
    }

    /// Whether a majority of the known nodes has durably applied this node's log up to this position.
    func isHeldByMajority(_ position: Int64) -> Bool { isMajority { $0.acknowledgedPosition >= position } }

    /// Starts a read barrier, which asks each peer for the head of its log.
    ///
    /// The request is a `fetch` past the end of the log. Its session id, which all releases echo, has the barrier's number added.
    mutating func beginBarrier() -> [Action] {
        latestBarrier += 1
        return peers.sorted { $0.key < $1.key }.map { name, peer in
            let end = LogMark(session: (peer.head ?? cursor(name)).session, position: .max)
            return .send(.fetch(after: end, session: session &+ latestBarrier), to: name)
        }
    }

    /// Whether this node has every change that a majority held when the read barrier began, including all acknowledged writes.
    func hasPassed(_ barrier: Int64) -> Bool { isMajority { $0.passedBarrier >= barrier } }

    private func isMajority(_ agrees: (Peer) -> Bool) -> Bool {
        1 + peers.values.count(where: agrees) > (peers.count + 1) / 2
    }

    /// The peers that have announced changes, but whose log this node has never read to its end.
    var peersInInitialSync: Set<String> {
        Set(peers.filter { $0.value.behindSince != nil && $0.value.appliedHead == LogMark() }.keys)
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

    private func cursor(_ name: String) -> LogMark { log.cursors[name] ?? LogMark() }

    private mutating func announce(_ head: LogMark, to name: String) -> Action {
        peers[name]?.announcedHead = head
        return .send(.status(head: head, held: peers[name]?.appliedHead ?? LogMark()), to: name)
    }

    /// Requests the next page, unless the peer's log has been read to its end or a request is in flight.
    private mutating func fetchIfBehind(_ name: String, to head: LogMark, at now: Instant) -> [Action] {
        guard var peer = peers[name] else { return [] }
        defer { peers[name] = peer }
        peer.head = head
        guard head != peer.appliedHead else {
            peer.behindSince = nil
            return []
        }
        peer.behindSince = peer.behindSince ?? now
        if let requested = peer.requestedAt, now - requested < Replication.retryInterval { return [] }
        peer.requestedAt = now
        return [.send(.fetch(after: cursor(name), session: session), to: name)]
    }
}
