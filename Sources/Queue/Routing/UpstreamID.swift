/// An upstream's number, assigned by the `Router` and never reused. Numbers are local to this process, so nodes exchange names.
@usableFromInline
package struct UpstreamID: Hashable, Strideable, Sendable {
    @usableFromInline package let number: Int

    @inlinable package init(number: Int) { self.number = number }

    /// The IDs of the first `count` upstreams.
    @inlinable package static func first(_ count: Int) -> Range<UpstreamID> {
        UpstreamID(number: 0)..<UpstreamID(number: count)
    }

    @inlinable package func distance(to other: UpstreamID) -> Int { other.number - number }
    @inlinable package func advanced(by count: Int) -> UpstreamID { UpstreamID(number: number + count) }
}

/// An array with one element per upstream.
extension Array {
    @inlinable package var upstreamIDs: Range<UpstreamID> { UpstreamID.first(count) }

    @inlinable package subscript(upstream: UpstreamID) -> Element {
        @inline(__always) get { self[upstream.number] }
        // A setter would copy the element.
        @inline(__always) _modify { yield &self[upstream.number] }
    }
}

extension Router.UpstreamMask {
    // Not an initializer, which `map(UInt64.init)` could pick in any module.
    @inlinable package static func only(_ upstream: UpstreamID) -> Self { 1 << UInt64(upstream.number) }

    package init(_ upstreams: Range<UpstreamID>, where isIncluded: (UpstreamID) -> Bool) {
        self = upstreams.reduce(0) { isIncluded($1) ? $0 | Self.only($1) : $0 }
    }

    @inlinable package func has(upstream: UpstreamID) -> Bool { self & Self.only(upstream) != 0 }

    /// The upstream with the lowest number; nil if there is none.
    package var firstUpstream: UpstreamID? { self == 0 ? nil : UpstreamID(number: trailingZeroBitCount) }
}
