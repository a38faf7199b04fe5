internal import Routing

/// The lanes, by upstream index. They are in manually managed memory, because an array cannot hold noncopyable values.
// Sendable: it is the only owner of its memory.
struct Lanes: ~Copyable, @unchecked Sendable {
    private var lanes = UnsafeMutablePointer<Lane>.allocate(capacity: 0)
    private(set) var count = 0

    init(_ upstreams: [Upstream]) { for upstream in upstreams { append(upstream) } }

    deinit { lanes.deinitialize(count: count).deallocate() }

    var upstreamIDs: Range<UpstreamID> { UpstreamID.first(count) }

    subscript(index: UpstreamID) -> Lane {
        unsafeAddress { UnsafePointer(address(index)) }
        unsafeMutableAddress { address(index) }
    }

    func index(of upstream: String) -> UpstreamID? { upstreamIDs.first { self[$0].upstream.name == upstream } }

    mutating func append(_ upstream: Upstream) {
        let larger = UnsafeMutablePointer<Lane>.allocate(capacity: count + 1)
        larger.moveInitialize(from: lanes, count: count)
        (larger + count).initialize(to: Lane(upstream, index: UpstreamID(number: count)))
        lanes.deallocate()
        lanes = larger
        count += 1
    }

    @inline(__always)
    private func address(_ index: UpstreamID) -> UnsafeMutablePointer<Lane> {
        precondition(index.number >= 0 && index.number < count)
        return lanes + index.number
    }

    /// The upstreams with an idle connection that could take any message.
    var idleMask: Router.UpstreamMask {
        upstreamIDs.reduce(0) { self[$1].hasIdleRelayConnection ? $0 | .only($1) : $0 }
    }

}
