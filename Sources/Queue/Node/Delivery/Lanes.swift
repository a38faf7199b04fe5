internal import Routing

/// The lanes, by upstream index. They are in manually managed memory, because an array cannot hold noncopyable values.
// Sendable: it is the only owner of its memory.
struct Lanes: ~Copyable, @unchecked Sendable {
    private var lanes = UnsafeMutablePointer<Lane>.allocate(capacity: 0)
    private(set) var count = 0

    init(_ upstreams: [Upstream]) { for upstream in upstreams { append(upstream) } }

    deinit { lanes.deinitialize(count: count).deallocate() }

    var indices: Range<Int> { 0..<count }

    subscript(index: Int) -> Lane {
        unsafeAddress { UnsafePointer(address(index)) }
        unsafeMutableAddress { address(index) }
    }

    func index(of upstream: String) -> Int? { indices.first { self[$0].upstream.name == upstream } }

    mutating func append(_ upstream: Upstream) {
        let larger = UnsafeMutablePointer<Lane>.allocate(capacity: count + 1)
        larger.moveInitialize(from: lanes, count: count)
        (larger + count).initialize(to: Lane(upstream, index: count))
        lanes.deallocate()
        lanes = larger
        count += 1
    }

    @inline(__always)
    private func address(_ index: Int) -> UnsafeMutablePointer<Lane> {
        precondition(index >= 0 && index < count)
        return lanes + index
    }

    /// The upstreams with an idle connection that could take any message.
    var idleMask: Router.UpstreamMask {
        indices.reduce(0) { self[$1].hasIdleRelayConnection ? $0 | 1 << Router.UpstreamMask($1) : $0 }
    }

}
