internal import Cluster
internal import Primitives

/// The time of the event that a node is handling, and the effects that it has decided on so far.
struct Turn: Sendable {
    private(set) var now: Now
    private(set) var effects: [NodeEffect] = []
    private var nextTicket: UInt64 = 1
    private let mutations: Set<Mutation>

    init(at now: Now, mutations: Set<Mutation> = []) {
        self.now = now
        self.mutations = mutations
    }

    /// Whether this safety check is disabled. Only tests and `ops/mutants` disable any.
    func isMutationEnabled(_ mutation: Mutation) -> Bool {
        ClusterSettings.allowsMutations && !mutations.isEmpty && mutations.contains(mutation)
    }

    /// A ticket for an effect that the host answers.
    mutating func makeTicket() -> Ticket {
        nextTicket += 1
        // The highest bit distinguishes the node's own tickets from the host's, which count from 1.
        return Ticket(nextTicket | 1 << 63)
    }

    mutating func advance(to time: Now) { now = time }

    /// Borrows the host's array for one event, or gives it back. That saves an allocation and a copy.
    mutating func swapEffectBuffer(_ buffer: inout [NodeEffect]) { swap(&effects, &buffer) }

    mutating func emit(_ effect: NodeEffect) { effects.append(effect) }

    mutating func log(_ event: LogEvent) { emit(.log(event)) }

    mutating func send(_ message: Cluster.Message, to peer: ReplicaID) { emit(.cluster(.send(peer, message))) }
}

extension Instant? {
    /// Keeps the earlier of two deadlines. Nil means none.
    @inline(__always)
    mutating func bringForward(to other: Instant?) {
        if let other, map({ other < $0 }) ?? true { self = other }
    }
}
