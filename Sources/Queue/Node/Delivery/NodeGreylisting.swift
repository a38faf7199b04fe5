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

    /// One failed connection may mean an upstream outage. After two, stop requiring the source address: it may be unusable.
    mutating func failedToConnect() {
        if hasFailedToConnect { sourceIndex = -1 }
        hasFailedToConnect = true
    }
}

/// A greylisting server recognizes a retry by client address, sender and recipient (RFC 6647 §5), so the retry uses the same
/// upstream and source address. This is a preference: if either is unusable, the message takes any other.
extension Node {

    /// Starts the job on an idle connection that has its source address. Returns false if there is none.
    mutating func startOnIdleConnection(_ key: JobKey, from source: Int, insteadOf id: ConnectionID) -> Bool {
        let lane = outbound.connections[id.key].lane
        let match = outbound.lanes[lane].pool.idle.last {
            outbound.connections[$0.key].resultOrigin.sourceAddressIndex == source
        }
        guard let match, !queue.jobs[key].needsFreshConnection else { return false }
        outbound.lanes[lane].pool.removeIdle(match)
        assignJob(to: match, reserved: key)
        return true
    }

}

extension Lane {
    /// Nil if the upstream has no such source address.
    func sourceIndex(of address: String?) -> Int? { address.flatMap { upstream.sourceAddresses.firstIndex(of: $0) } }

    /// The source address at this index; nil without an index, or if a reload has shortened `sourceAddresses`.
    func sourceAddress(at index: Int?) -> String? { index.flatMap { upstream.sourceAddresses.dropFirst($0).first } }
}
