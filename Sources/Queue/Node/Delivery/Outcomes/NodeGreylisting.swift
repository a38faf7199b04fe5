internal import Primitives
internal import Routing

/// The upstream and source address from which a recipient was greylisted. It takes four bytes, to fit into struct padding.
struct GreylistedSource: Hashable, Sendable {
    private var sourceIndex: Int16
    private let laneIndex: Int8
    private var hasFailedToConnect = false

    init(lane: UpstreamID, source: Int?) {
        laneIndex = Int8(lane.number)
        sourceIndex = source.flatMap { Int16(exactly: $0) } ?? -1
    }

    var lane: UpstreamID { UpstreamID(number: Int(laneIndex)) }
    /// An index into the upstream's `sourceAddresses`; nil if any will do.
    var sourceAddressIndex: Int? { sourceIndex < 0 ? nil : Int(sourceIndex) }

    func sourceAddressIndex(at upstream: UpstreamID) -> Int? { upstream == lane ? sourceAddressIndex : nil }

    /// One failed connection may mean an upstream outage. After two, stop requiring the source address: it may be unusable.
    mutating func failedToConnect() {
        if hasFailedToConnect { sourceIndex = -1 }
        hasFailedToConnect = true
    }
}

/// A greylisting server recognizes a retry by client address, sender and recipient (RFC 6647 §5), so the retry uses the same
/// upstream and source address. This is a preference: if either is unusable, the message takes any other.
extension Node {
    /// Whether a connection has the source address that the job needs, and does not lead to the address that has just deferred it.
    func suits(_ id: ConnectionID, _ key: JobKey, at lane: UpstreamID) -> Bool {
        if let source = jobs.requiredSourceIndex(of: key, at: lane),
            source != outbound.connections[id.key].resultOrigin.sourceAddressIndex
        {
            return false
        }
        guard let deferring = jobs.read(key, { $0.deferringAddress }) else { return true }
        return deferring.address != outbound.connections[id.key].resultOrigin.remote
    }

    /// Starts the job on an idle connection that suits it. Returns false if there is none.
    mutating func startOnIdleConnection(_ key: JobKey, at lane: UpstreamID) -> Bool {
        guard let match = outbound[lane].pool.idle.last(where: { suits($0, key, at: lane) }),
            !jobs.job(key).needsFreshConnection
        else { return false }
        outbound[lane].pool.removeIdle(match)
        assignJob(to: match, reserved: key)
        return true
    }

    /// Replaces a connection with one that suits the job, so that no connection limit is exceeded. If the connection
    /// is still busy, the job waits at the head of the queue.
    mutating func reconnect(_ id: ConnectionID, for key: JobKey, at lane: UpstreamID) {
        guard outbound.connections[id.key].currentAssignment == nil else {
            return jobs.requeue(key, at: lane, atHead: true, queue, &router, now)
        }
        closeConnection(id)
        let replacement = openConnection(lane, for: key)
        jobs.requeue(key, at: lane, awaiting: replacement)
    }

    /// A connection that was opened for this job has failed.
    mutating func recordSourceFailure(of key: JobKey) {
        guard jobs.contains(key) else { return }
        jobs.record(.sourceFailed, for: key)
        let job = jobs.job(key)
        queue.setGreylisting(job.greylisting, of: job)
    }
}
