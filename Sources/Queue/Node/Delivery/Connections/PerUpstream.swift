internal import Routing

/// One element per upstream. They are in manually managed memory, because an array cannot hold noncopyable values.
// Sendable: it is the only owner of its memory.
struct PerUpstream<Element: ~Copyable & Sendable>: ~Copyable, @unchecked Sendable {
    private var elements = UnsafeMutablePointer<Element>.allocate(capacity: 0)
    private(set) var count = 0

    deinit { elements.deinitialize(count: count).deallocate() }

    var upstreamIDs: Range<UpstreamID> { UpstreamID.first(count) }

    subscript(upstream: UpstreamID) -> Element {
        unsafeAddress { UnsafePointer(address(upstream)) }
        unsafeMutableAddress { address(upstream) }
    }

    mutating func append(_ element: consuming Element) {
        let larger = UnsafeMutablePointer<Element>.allocate(capacity: count + 1)
        larger.moveInitialize(from: elements, count: count)
        (larger + count).initialize(to: element)
        elements.deallocate()
        elements = larger
        count += 1
    }

    @inline(__always)
    func address(_ upstream: UpstreamID) -> UnsafeMutablePointer<Element> {
        precondition(upstream.number >= 0 && upstream.number < count)
        return elements + upstream.number
    }
}
