internal import Primitives

/// Mail on its way out: what waits at each upstream, the connections, and their transactions.
struct Outbound: ~Copyable, Sendable {
    var lanes: Lanes
    var connections = Slab<LaneConnection>()
    var transactions = Slab<TransactionState>()
    /// Outcomes that wait for a message's header.
    var settling: [Ticket: Settlement] = [:]
    /// Reports that were signed in this turn.
    var signatures = 0
    /// What others were refused holds up only these, and of what a second upstream took the first is doubted.
    var refusedSenders = RecentRefusals()
    var doubtedUpstreams = RecentRefusals()

    func connection(_ id: ConnectionID) -> LaneConnection? {
        connections.contains(id.key) ? connections[id.key] : nil
    }

    mutating func update(_ id: ConnectionID, _ change: (inout LaneConnection) -> Void) {
        guard connections.contains(id.key) else { return }
        change(&connections[id.key])
    }

    /// No transaction is to begin at this upstream any more, not even one that its connection has already.
    func takeBackAhead(_ lane: Int, _ effects: inout [NodeEffect]) {
        connections.forEach { key, connection in
            guard connection.lane == lane, let next = connection.next, next.isAhead else { return }
            effects.append(.interrupt(ConnectionID(key), transaction: next.id))
        }
    }

    /// Whether the idle connection whose turn it is was never used, and a job waits for such a one.
    func hasUnusedIdle(_ lane: Int) -> Bool {
        guard lanes[lane].freshCount > 0, let last = lanes[lane].idle.last else { return false }
        return connection(last)?.used == 0
    }

    /// Its outcome waits for the message's header.
    func isSettling(_ key: MessageKey, _ recipient: UInt32) -> Bool {
        settling.values.contains { $0.message == key && $0.verdicts.contains { $0.recipient == recipient } }
    }

    /// A late outcome waits for the message's header: no job or command holds the message meanwhile.
    func isSettlingLate(_ key: MessageKey) -> Bool {
        settling.values.contains { $0.message == key && $0.job == nil }
    }

    func isDotSent(_ transaction: TransactionState, _ key: SlabKey) -> Bool {
        guard let connection = connection(transaction.connection) else { return false }
        return [connection.present, connection.next].contains { $0?.id == key.number && $0?.isDotSent == true }
    }
}

/// Where a transaction stands.
struct TransactionState: Sendable {
    let connection: ConnectionID
    let journal: JournalID
    var isAttemptCommitted = false
    /// Its journal was lost meanwhile.
    var orphan: Orphan?
}
