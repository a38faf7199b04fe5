internal import Primitives
internal import Routing

/// The state of delivery: each upstream's lane, the connections, and their transactions.
struct Outbound: ~Copyable, Sendable {
    var lanes: Lanes
    var connections = Slab<LaneConnection>()
    var transactions = Slab<TransactionState>()
    /// The settlements that wait for their message to be read from disk, so that a report can quote it.
    var settling: [Ticket: Settlement] = [:]
    var reports = ReportComposer()
    var stalls = StallReview()
    /// Whether any upstream reports on the mail that it has accepted.
    var hasFeedback = false

    /// Lets mail try its MX site at once, with a new lookup.
    mutating func resetSites() { for lane in lanes.indices { lanes[lane].sites.reset() } }

    func connection(_ id: ConnectionID) -> LaneConnection? {
        connections.contains(id.key) ? connections[id.key] : nil
    }

    mutating func update(_ id: ConnectionID, _ change: (inout LaneConnection) -> Void) {
        guard connections.contains(id.key) else { return }
        change(&connections[id.key])
    }

    /// Aborts the transactions at this upstream that are assigned to a connection but have not started.
    func takeBackAhead(_ lane: Int, _ turn: inout Turn) {
        connections.forEach { key, connection in
            guard connection.lane == lane, let next = connection.next, next.isAhead else { return }
            turn.emit(.interrupt(ConnectionID(key), transaction: next.id))
        }
    }

    /// Whether a job needs a new connection, and the next idle connection has never been used.
    func hasUnusedIdle(_ lane: Int) -> Bool {
        guard lanes[lane].freshCount > 0, let last = lanes[lane].pool.idle.last else { return false }
        return connection(last)?.used == 0
    }

    /// Whether this recipient's outcome is waiting for a read of the message.
    func isSettling(_ key: MessageKey, _ recipient: UInt32) -> Bool {
        settling.values.contains { $0.message == key && $0.verdicts.contains { $0.recipient == recipient } }
    }

    /// Whether a late outcome is waiting for the message to be read from disk. During that wait, the message has no job or pending
    /// command that marks it as busy.
    func isSettlingLate(_ key: MessageKey) -> Bool {
        settling.values.contains { $0.message == key && $0.job == nil }
    }

    func isDotSent(_ transaction: TransactionState, _ key: SlabKey) -> Bool {
        guard let connection = connection(transaction.connection) else { return false }
        return [connection.current, connection.next].contains { $0?.id == key.number && $0?.isDotSent == true }
    }
}

struct TransactionState: Sendable {
    let connection: ConnectionID
    let journal: JournalID
    /// When the attempt was committed.
    var committed: Instant?
    var isAttemptCommitted: Bool { committed != nil }
    /// Set if this node lost the journal during the transaction.
    var orphan: Orphan?
}
