/// The body of an HTTP request, held in memory or mapped from a file, and read in place.
// Sendable: the bytes are immutable, and stay valid until the last reference is released.
@usableFromInline package final class RequestBody: @unchecked Sendable {
    @usableFromInline let bytes: UnsafeRawBufferPointer
    private let evictPages: (() -> Void)?
    private let release: () -> Void

    /// About this many bytes of a mapped file stay in memory while it is read sequentially.
    package static let residentWindowBytes = 512 << 10

    /// - Parameters:
    ///   - evictPages: Drops the pages of a mapped file from memory. They are loaded again on their next use.
    ///   - release: Frees the memory. It is called once.
    package init(_ bytes: UnsafeRawBufferPointer, evictPages: (() -> Void)? = nil, release: @escaping () -> Void) {
        self.bytes = bytes
        self.evictPages = evictPages
        self.release = release
    }

    package convenience init(_ bytes: [UInt8]) {
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
        copy.copyBytes(from: bytes)
        self.init(UnsafeRawBufferPointer(copy), release: { copy.deallocate() })
    }

    deinit { release() }

    package var count: Int { bytes.count }
    package var fullRange: Range<Int> { 0..<bytes.count }

    /// Call this after reading a range. It evicts a mapped file's pages after each `residentWindowBytes`, so that few
    /// stay in memory.
    package func didRead(_ range: Range<Int>) {
        if range.lowerBound / RequestBody.residentWindowBytes != range.upperBound / RequestBody.residentWindowBytes {
            evictPages?()
        }
    }

    /// A copy of the part of the range that is inside the body.
    package subscript(range: Range<Int>) -> [UInt8] {
        let range = range.clamped(to: fullRange)
        defer { didRead(range) }
        return Array(UnsafeRawBufferPointer(rebasing: bytes[range]))
    }

    @inlinable package func withBytes<Result, Failure: Error>(
        _ range: Range<Int>, _ read: (UnsafeRawBufferPointer) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        precondition(range.lowerBound >= 0 && range.upperBound <= bytes.count, "beyond the body")
        return try read(UnsafeRawBufferPointer(rebasing: bytes[range]))
    }
}
