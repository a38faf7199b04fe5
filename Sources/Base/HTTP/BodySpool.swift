internal import Compression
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
    private var compressedBodyHash: SHA256?
    /// Why the body is rejected. The rest is still read, so that the client receives the response.
    private(set) var refusal: (status: Int, text: String)?

    init(in directory: String, limit: Int, isCompressed: Bool) {
        buffer = BodyBuffer(in: directory, memoryLimit: 1 << 20)
        self.limit = limit
        inflater = isCompressed ? Inflater() : nil
        compressedBodyHash = isCompressed ? SHA256() : nil
    }

    func append(_ piece: UnsafeRawBufferPointer) {
        guard refusal == nil else { return }
        guard let inflater else { return store(piece) }
        compressedBodyHash?.update(piece)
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
    func finishCompressedHash() -> [UInt8]? { compressedBodyHash?.finish() }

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
