internal import Primitives

/// What a file records about its own change log and about those of its peers.
struct LogState: Sendable {
    var head = LogMark()
    /// The last position that each session wrote.
    var sessions: [Int64: Int64] = [:]
    /// How far the log of each peer has been applied, by node name.
    var cursors: [String: LogMark] = [:]

    /// How much of this log a peer with this mark has seen. If the file was replaced or restored from an older copy, that is
    /// less than the mark claims.
    func position(of mark: LogMark) -> Int64 { min(mark.position, sessions[mark.session] ?? 0) }
}

/// Decides what a store fetches, serves and acknowledges (`store.md`). It does no I/O.
struct Replication: Sendable {
    enum Action {
        case send(StoreMessage, to: String)
        /// Fill the page with the changes after this position, and send it.
        case serve(StorePage, after: Int64, to: String)
        /// Merge the entries and move the peer's cursor in one transaction, then call `applied`.
        case apply(StorePage, from: String)
    }

    private struct Peer {
        var head: LogMark?
        /// The end of the last page that reached the end of its log. Any other cursor proves nothing: an entry before it
        /// may have been replaced by one after it.
        var held = LogMark()
        /// How far the peer has durably applied this node's log.
        var acknowledged: Int64 = 0
        var requestedAt: Instant?
        var behindSince: Instant?
    }

    /// A request without a response is repeated after this time.
    static let retry = Duration.seconds(2)

    let session: Int64
    /// Includes only changes that are synced to disk.
    private(set) var log: LogState
    /// The other known nodes, alive or not.
    private var peers: [String: Peer] = [:]

    init(session: Int64, log: LogState) {
        self.session = session
        self.log = log
    }

    /// Called periodically, which repairs the loss of any message.
    mutating func tick(peers names: Set<String>) -> [Action] {
        peers = peers.filter { names.contains($0.key) }
        for name in names where peers[name] == nil { peers[name] = Peer() }
        return announcements
    }

    /// A transaction was committed.
    mutating func committed(_ new: LogState) -> [Action] {
        let isUnchanged = new.head == log.head
        log = new
        return isUnchanged ? [] : announcements
    }

    mutating func received(_ message: StoreMessage, from name: String, at now: Instant) -> [Action] {
        guard let peer = peers[name] else { return [] }
        switch message {
        case .status(let head, let held):
            peers[name]?.acknowledged = max(peer.acknowledged, log.position(of: held))
            return follow(name, to: head, at: now)
        case .fetch(let after, let requester):
            let page = StorePage(
                after: after, requester: requester, sender: session, through: log.head.position, head: log.head,
                entries: [])
            return [.serve(page, after: log.position(of: after), to: name)]
        case .page(let page):
            // A page omits what its requester's session sent, so no other session may use it.
            return page.requester == session && page.after == cursor(name) ? [.apply(page, from: name)] : []
        }
    }

    mutating func applied(_ page: StorePage, from name: String, _ new: LogState, at now: Instant) -> [Action] {
        let isUnchanged = new.head == log.head
        log = new
        peers[name]?.requestedAt = nil
        if page.end == page.head { peers[name]?.held = page.head }
        let request = follow(name, to: page.head, at: now)
        return request + (isUnchanged ? [announcement(to: name)] : announcements)
    }

    /// Whether a majority of the known nodes has durably applied this node's log up to this position.
    func isHeldByMajority(_ position: Int64) -> Bool {
        1 + peers.values.count { $0.acknowledged >= position } > (peers.count + 1) / 2
    }

    /// The peers whose announced changes this node has all applied.
    var caughtUp: Set<String> { Set(peers.filter { $0.value.head == $0.value.held }.keys) }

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

    private var announcements: [Action] { peers.keys.sorted().map(announcement) }

    private func announcement(to name: String) -> Action {
        .send(.status(head: log.head, held: peers[name]?.held ?? LogMark()), to: name)
    }

    /// Requests the next page, unless the peer's log has been read to its end or a request is in flight.
    private mutating func follow(_ name: String, to head: LogMark, at now: Instant) -> [Action] {
        guard var peer = peers[name] else { return [] }
        defer { peers[name] = peer }
        peer.head = head
        guard head != peer.held else {
            peer.behindSince = nil
            return []
        }
        peer.behindSince = peer.behindSince ?? now
        if let requested = peer.requestedAt, now - requested < Replication.retry { return [] }
        peer.requestedAt = now
        return [.send(.fetch(after: cursor(name), session: session), to: name)]
    }
}
