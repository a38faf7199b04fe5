internal import CZlib

/// Decompresses gzip incrementally (RFC 1952).
package final class Inflater {
    private let stream: UnsafeMutablePointer<z_stream>
    package private(set) var isComplete = false

    package init() {
        stream = .allocate(capacity: 1)
        stream.initialize(to: z_stream())
        // Use a 15-bit window. Adding 16 selects the gzip format.
        let result = inflateInit2_(stream, 15 + 16, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(result == Z_OK, "zlib cannot be initialized")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    /// Decompresses a piece and passes the output to `take`. Returns false if the data is not gzip or `take` returns
    /// false.
    package func append(_ piece: UnsafeRawBufferPointer, _ take: (UnsafeRawBufferPointer) -> Bool) -> Bool {
        var output = [UInt8](repeating: 0, count: 64 << 10)
        // The cast to a mutable pointer is safe, because zlib does not change its input.
        stream.pointee.next_in = UnsafeMutablePointer(mutating: piece.assumingMemoryBound(to: UInt8.self).baseAddress)
        stream.pointee.avail_in = UInt32(piece.count)
        while stream.pointee.avail_in > 0 {
            // A file may consist of several members (§2.2).
            if isComplete { inflateReset(stream) }
            let (result, count) = output.withUnsafeMutableBufferPointer { buffer in
                stream.pointee.next_out = buffer.baseAddress
                stream.pointee.avail_out = UInt32(buffer.count)
                let result = inflate(stream, Z_NO_FLUSH)
                return (result, buffer.count - Int(stream.pointee.avail_out))
            }
            guard result == Z_OK || result == Z_STREAM_END || result == Z_BUF_ERROR else { return false }
            isComplete = result == Z_STREAM_END
            let wantsMore = output.withUnsafeBytes { take(UnsafeRawBufferPointer(rebasing: $0[..<count])) }
            if !wantsMore { return false }
        }
        return true
    }
}
