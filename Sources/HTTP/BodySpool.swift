internal import CZlib
internal import Glibc
internal import Primitives

/// Collects a request's body: in memory at first, then in an unlinked file, which is mapped once the body is complete.
// Sendable: used by the daemon's thread alone.
final class BodySpool: @unchecked Sendable {
    private static let memory = 1 << 20

    private let directory: String
    private let limit: Int
    private var bytes: [UInt8] = []
    private var size = 0
    private var descriptor: Int32 = -1
    private var inflater: Inflater?
    /// Of the compressed bytes, which a request signature covers.
    private var hash: SHA256?
    /// Why the body is rejected. The rest is still read, so that the client receives the response.
    private(set) var refusal: (status: Int, text: String)?

    init(in directory: String, limit: Int, isCompressed: Bool) {
        self.directory = directory
        self.limit = limit
        inflater = isCompressed ? Inflater() : nil
        hash = isCompressed ? SHA256() : nil
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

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
        guard size <= limit else {
            bytes = []
            refusal = (413, "the request is larger than \(limit) bytes")
            return
        }
        if descriptor < 0 {
            bytes.append(contentsOf: piece)
            if bytes.count > BodySpool.memory { beginFile() }
        } else {
            write(piece)
        }
    }

    private func beginFile() {
        var name = Array("\(directory)/request-XXXXXX".utf8CString)
        descriptor = mkstemp(&name)
        guard descriptor >= 0 else { return fail() }
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        unlink(name)
        bytes.withUnsafeBytes { write($0) }
        bytes = []
    }

    private func write(_ piece: UnsafeRawBufferPointer) {
        var rest = piece[...]
        while !rest.isEmpty {
            let count = Glibc.write(descriptor, UnsafeRawBufferPointer(rebasing: rest).baseAddress, rest.count)
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return fail() }
            rest = rest.dropFirst(count)
        }
    }

    private func fail() {
        refusal = (503, "the request cannot be written to disk: \(String(cString: strerror(errno)))")
        bytes = []
    }

    /// Call it once, when the body is complete; nil if it was not compressed.
    func finishCompressedHash() -> [UInt8]? { hash?.finish() }

    /// Call it when the body is complete; nil if it was rejected.
    func finish() -> RequestBody? {
        if inflater?.isComplete == false, refusal == nil { refusal = (400, "the body's gzip data is truncated") }
        guard refusal == nil else { return nil }
        guard descriptor >= 0 else { return RequestBody(bytes) }
        guard let start = mmap(nil, size, PROT_READ, MAP_PRIVATE, descriptor, 0), start != MAP_FAILED else {
            fail()
            return nil
        }
        let count = size
        return RequestBody(UnsafeRawBufferPointer(start: start, count: count)) { munmap(start, count) }
    }
}

/// Decompresses gzip incrementally (RFC 1952).
private final class Inflater {
    private let stream: UnsafeMutablePointer<z_stream>
    private(set) var isComplete = false

    init() {
        stream = .allocate(capacity: 1)
        stream.initialize(to: z_stream())
        // 15 bits of window, and 16 for gzip's header.
        let result = inflateInit2_(stream, 15 + 16, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(result == Z_OK, "zlib cannot be initialized")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    /// False if the data is not gzip, or `take` returns false.
    func append(_ piece: UnsafeRawBufferPointer, _ take: (UnsafeRawBufferPointer) -> Bool) -> Bool {
        var output = [UInt8](repeating: 0, count: 64 << 10)
        // zlib does not change what it reads.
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
