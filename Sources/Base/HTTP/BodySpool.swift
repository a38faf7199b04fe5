internal import CZlib
internal import Glibc
internal import Platform
internal import Primitives

/// Decompresses a request's body while it arrives, and collects it up to a limit.
// Sendable: used only by libmicrohttpd's thread.
final class BodySpool: @unchecked Sendable {
    private let limit: Int
    /// Nil once the body is too large.
    private var buffer: BodyBuffer?
    private var size = 0
    private var inflater: Inflater?
    /// The hash of the compressed bytes, which a request signature covers.
    private var hash: SHA256?
    /// Why the body is rejected. The rest is still read, so that the client receives the response.
    private(set) var refusal: (status: Int, text: String)?

    init(in directory: String, limit: Int, isCompressed: Bool) {
        buffer = BodyBuffer(in: directory, memory: 1 << 20)
        self.limit = limit
        inflater = isCompressed ? Inflater() : nil
        hash = isCompressed ? SHA256() : nil
    }

    func append(_ piece: UnsafeRawBufferPointer) {
        guard refusal == nil else { return }
        guard let inflater else { return store(piece) }
        hash?.update(piece)
        if !inflater.append(
            piece,
            {
                store($0); return refusal == nil
            }), refusal == nil
        {
            refusal = (400, "Content-Encoding is gzip, but the body is not valid gzip data")
        }
    }

    private func store(_ piece: UnsafeRawBufferPointer) {
        size += piece.count
        if size > limit { (buffer, refusal) = (nil, (413, "the request is larger than \(limit) bytes")) }
        buffer?.append(piece)
    }

    /// The SHA-256 of the compressed body; nil if it was not compressed. Call this once, when the body is complete.
    func finishCompressedHash() -> [UInt8]? { hash?.finish() }

    /// Returns the complete body, or nil if it was rejected.
    func finish() -> RequestBody? {
        if inflater?.isComplete == false, refusal == nil { refusal = (400, "the body's gzip data is truncated") }
        guard refusal == nil else { return nil }
        do throws(FileError) {
            return try buffer?.finish()
        } catch {
            refusal = (503, "the request cannot be written to disk: \(String(cString: strerror(error.code)))")
            return nil
        }
    }
}

/// Decompresses gzip incrementally (RFC 1952).
private final class Inflater {
    private let stream: UnsafeMutablePointer<z_stream>
    private(set) var isComplete = false

    init() {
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
    func append(_ piece: UnsafeRawBufferPointer, _ take: (UnsafeRawBufferPointer) -> Bool) -> Bool {
        var output = [UInt8](repeating: 0, count: 64 << 10)
        // The cast to a mutable pointer is safe, because zlib does not change its input.
        stream.pointee.next_in = UnsafeMutablePointer(mutating: piece.assumingMemoryBound(to: UInt8.self).baseAddress)
        stream.pointee.avail_in = UInt32(piece.count)
        while stream.pointee.avail_in > 0 {
            guard !isComplete else { return false }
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
