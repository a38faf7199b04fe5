internal import Journal
internal import Primitives
internal import Routing

/// The connections to the upstreams, and their transactions.
struct Outbound: ~Copyable, Sendable {
    private var upstreams = PerUpstream<UpstreamState>()
    var connections = Slab<LaneConnection>()
    var transactions = Slab<TransactionState>()
    /// The settlements that wait for their message to be read from disk, so that a report can quote it.
    private(set) var suspendedSettlements: [Ticket: Settlement] = [:]
    var reportComposer = ReportComposer()
    var stallReviewTimer = StallReviewTimer()
    /// Whether any upstream reports on the mail that it has accepted.
    private(set) var hasUpstreamWithFeedback: Bool
    private let layout = InPlaceAccessMarker()

    init(_ upstreams: [Upstream]) {
        hasUpstreamWithFeedback = upstreams.contains(where: \.reportsDeliveryStatus)
        for upstream in upstreams { add(upstream) }
    }

    mutating func reconfigure(_ upstreams: [Upstream]) {
        hasUpstreamWithFeedback = upstreams.contains(where: \.reportsDeliveryStatus)
    }

    mutating func add(_ upstream: Upstream) { upstreams.append(UpstreamState(upstream)) }

    var upstreamIDs: Range<UpstreamID> { upstreams.upstreamIDs }

    subscript(lane: UpstreamID) -> UpstreamState {
        @inline(__always) unsafeAddress { UnsafePointer(upstreams.address(lane)) }
        @inline(__always) unsafeMutableAddress { upstreams.address(lane) }
    }

    func index(of upstream: String) -> UpstreamID? { upstreamIDs.first { self[$0].upstream.name == upstream } }

    /// The upstreams with an idle connection that could take any message.
    var idleMask: Router.UpstreamMask {
        upstreamIDs.reduce(0) { self[$1].hasIdleRelayConnection ? $0 | .only($1) : $0 }
    }

    func connectionIDs(to lane: UpstreamID) -> [ConnectionID] {
        var all: [ConnectionID] = []
        connections.forEach { key, connection in if connection.lane == lane { all.append(ConnectionID(key)) } }
        return all
    }

    func connection(_ id: ConnectionID) -> LaneConnection? {
        connections.contains(id.key) ? connections[id.key] : nil
    }

    mutating func update(_ id: ConnectionID, _ change: (inout LaneConnection) -> Void) {
        guard connections.contains(id.key) else { return }
        change(&connections[id.key])
    }

    /// Aborts the transactions at this upstream that are assigned to a connection but have not started.
    func interruptUnstarted(_ lane: UpstreamID, _ turn: inout Turn) {
        connections.forEach { key, connection in
            guard connection.lane == lane, let next = connection.pipelinedAssignment, next.isAwaitingStart else {
                return
            }
            turn.emit(.interrupt(ConnectionID(key), transaction: next.id))
        }
    }

    func isNextIdleConnectionUnused(_ lane: UpstreamID) -> Bool {
        guard let next = self[lane].pool.idle.last else { return false }
        return connection(next)?.transactionCount == 0
    }

    /// Whether this recipient's outcome is waiting for a read of the message.
    func isSettling(_ key: MessageKey, _ recipient: UInt32) -> Bool {
        suspendedSettlements.values.contains { $0.message == key && $0.verdicts.contains { $0.recipient == recipient } }
    }

    /// Whether a late outcome is waiting for the message to be read from disk. During that wait, the message has no job or pending
    /// command that marks it as busy.
    func isSettlingWithoutJob(_ key: MessageKey) -> Bool {
        suspendedSettlements.values.contains { $0.message == key && $0.job == nil }
    }

    func isDotSent(_ transaction: TransactionState, _ key: SlabKey) -> Bool {
        guard let connection = connection(transaction.connection) else { return false }
        return [connection.currentAssignment, connection.pipelinedAssignment].contains {
            $0?.id == key.number && $0?.isDotSent == true
        }
    }

    mutating func suspend(_ settlement: Settlement, until ticket: Ticket) { suspendedSettlements[ticket] = settlement }

    @discardableResult
    mutating func resumeSettlement(_ ticket: Ticket) -> Settlement? { suspendedSettlements.removeValue(forKey: ticket) }

    /// Applies some of a settlement's verdicts to their recipients, and returns the results for the outcome frame.
    func applyVerdicts(
        _ chunk: ArraySlice<(recipient: UInt32, verdict: Verdict)>, of settlement: Settlement, wait: Duration,
        uncertain: UncertainPolicy, _ queue: inout MessageQueue, _ now: Now
    ) -> [Journal.RecipientResult] {
        let key = settlement.message
        var results: [Journal.RecipientResult] = []
        results.reserveCapacity(chunk.count)
        for (recipient, verdict) in chunk {
            results.append(
                queue[key].apply(
                    verdict, to: Int(recipient), wait: wait, isReplyCut: chunk.count > 10,
                    uncertain: uncertain, now))
            // Mail can be greylisted and then be handed over on its way to another MX host, which counts as not sent.
            if let greylisting = queue[key].recipients[Int(recipient)].greylisting,
                [.deferred, .notSent].contains(results.last?.status),
                self[greylisting.lane].upstream.name == settlement.upstream
            {
                results[results.count - 1].greylistedSource =
                    self[greylisting.lane].sourceAddress(at: greylisting.sourceAddressIndex) ?? ""
            }
            if settlement.upstreamSupportsDSN, queue[key].options.recipient(Int(recipient)).wantsNotification(.success)
            {
                results[results.count - 1].isDSNDelegated = true
            }
        }
        return results
    }
}

struct TransactionState: Sendable {
    let connection: ConnectionID
    let journal: JournalID
    /// When the attempt was committed.
    var attemptCommittedAt: Instant?
    var isAttemptCommitted: Bool { attemptCommittedAt != nil }
    /// Set if this node lost the journal during the transaction.
    var orphan: OrphanedTransaction?
}
