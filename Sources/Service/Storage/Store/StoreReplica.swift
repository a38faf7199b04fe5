internal import Primitives
internal import SQLiteDatabase

/// Carries out the decisions of `Replication` on a file. It has no thread, clock or network of its own.
struct StoreReplica {
    let file: StoreFile
    private(set) var replication: Replication
    /// The size of a replication page: small enough not to delay the journals' frames on the same connection.
    var maximumPageBytes = 256 << 10
    /// The messages to send and the entries that changed. The caller drains both.
    var outbox: [(message: StoreMessage, peer: String)] = []
    var changedEntries: [StoreEntry] = []

    /// - Parameter session: A random, nonzero id for this opening of the file.
    init(_ file: StoreFile, session: Int64) {
        self.file = file
        replication = Replication(session: session, logState: file.logState)
    }

    mutating func tick(peers: Set<String>, at now: Now) throws(DatabaseError) {
        try perform(replication.tick(peers: peers), now)
    }

    mutating func receive(_ message: StoreMessage, from peer: String, at now: Now) throws(DatabaseError) {
        try perform(replication.handleMessage(message, from: peer, at: now.instant), now)
    }

    /// Commits the entries, and returns the log position to pass to `Replication.isHeldByMajority`.
    @discardableResult
    mutating func commit(_ entries: [StoreEntry], _ origin: StoreFile.Origin, at now: Now) throws(DatabaseError)
        -> Int64
    {
        changedEntries += try file.commit(entries, origin, session: replication.session, at: now.wall)
        return try announceLogHead(at: now)
    }

    /// Tells the peers about all changes so far, and returns the log position to pass to `Replication.isHeldByMajority`.
    mutating func announceLogHead(at now: Now) throws(DatabaseError) -> Int64 {
        try perform(replication.handleCommit(file.logState), now)
        return file.logState.head.position
    }

    /// Returns the number to pass to `Replication.hasPassedBarrier`.
    @discardableResult
    mutating func beginReadBarrier(with only: String? = nil, at now: Now) throws(DatabaseError) -> Int64 {
        try perform(replication.beginReadBarrier(with: only), now)
        return replication.latestReadBarrier
    }

    private mutating func perform(_ actions: [Replication.Action], _ now: Now) throws(DatabaseError) {
        for action in actions {
            switch action {
            case .send(let message, let peer): outbox.append((message, peer))
            case .servePage(var page, let after, let peer):
                try file.fill(&page, after: after, bytes: maximumPageBytes)
                outbox.append((.page(page), peer))
            case .apply(let page, let peer):
                changedEntries += try file.commit(
                    page.entries, .peer(peer, session: page.senderSession, cursor: page.endCursor),
                    session: replication.session,
                    at: now.wall)
                try perform(replication.handleAppliedPage(page, from: peer, file.logState, at: now.instant), now)
            }
        }
    }
}
