/// The body of a request, in memory or mapped from a file: read where it lies, however long it is.
// Sendable: nobody changes the bytes, and they stay until nobody refers to them.
@usableFromInline package final class RequestBody: @unchecked Sendable {
    @usableFromInline let bytes: UnsafeRawBufferPointer
    private let release: () -> Void

    /// - Parameter release: Gives the memory back; called once.
    package init(_ bytes: UnsafeRawBufferPointer, release: @escaping () -> Void) {
        self.bytes = bytes
        self.release = release
    }

    package convenience init(_ bytes: [UInt8]) {
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
        copy.copyBytes(from: bytes)
        self.init(UnsafeRawBufferPointer(copy)) { copy.deallocate() }
    }

    deinit { release() }

    package var count: Int { bytes.count }
    package var all: Range<Int> { 0..<bytes.count }

    @inlinable package func withBytes<Result, Failure: Error>(
        _ range: Range<Int>, _ read: (UnsafeRawBufferPointer) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        precondition(range.lowerBound >= 0 && range.upperBound <= bytes.count, "beyond the body")
        return try read(UnsafeRawBufferPointer(rebasing: bytes[range]))
    }
}
