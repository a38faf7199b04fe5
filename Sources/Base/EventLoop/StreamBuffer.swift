internal import Glibc

/// A contiguous buffer of bytes that wait to be consumed or sent. It borrows memory from the loop's `BufferPool` only
/// while it has bytes, so an idle connection holds none.
package struct StreamBuffer: ~Copyable {
    private var base: UnsafeMutableRawPointer?
    private var capacity = 0
    private var start = 0
    private var end = 0

    /// `shrink` applies to contents up to this size, such as an incomplete command line.
    private static let shrinkThresholdBytes = 2 << 10

    deinit { free(base) }

    package var count: Int { end - start }
    package var isEmpty: Bool { end == start }
    /// The allocated capacity, in bytes.
    var allocatedCapacity: Int { capacity }

    /// Calls `body` with the unconsumed bytes. The pointer is valid only during the call, which must not change the
    /// buffer.
    package func withUnreadBytes<Result: ~Copyable, Failure: Error>(
        _ body: (UnsafeRawBufferPointer) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        try body(UnsafeRawBufferPointer(start: base.map { UnsafeRawPointer($0 + start) }, count: end - start))
    }

    /// Discards the first `count` bytes.
    package mutating func consume(_ count: Int) {
        precondition(count >= 0 && count <= end - start, "consumes more than there is")
        start += count
        if start == end {
            start = 0
            end = 0
        }
    }

    package mutating func consumeAll() { consume(end - start) }
}

extension StreamBuffer {
    /// Returns all free space after the buffered bytes, growing it to at least `minimum`.
    mutating func reserve(_ minimum: Int, from pool: BufferPool) -> UnsafeMutableRawBufferPointer {
        if capacity - end < minimum { makeRoom(minimum, pool) }
        return UnsafeMutableRawBufferPointer(start: base.map { $0 + end }, count: capacity - end)
    }

    /// Records that `count` bytes were written to the space that `reserve` returned.
    mutating func commitWrittenBytes(_ count: Int) {
        assert(count <= capacity - end)
        end += count
    }

    mutating func append(_ bytes: UnsafeRawBufferPointer, from pool: BufferPool) {
        guard let source = bytes.baseAddress else { return }
        reserve(bytes.count, from: pool).baseAddress?.copyMemory(from: source, byteCount: bytes.count)
        end += bytes.count
    }

    mutating func release(to pool: BufferPool) {
        if let base { pool.recycle(base, capacity: capacity) }
        base = nil
        capacity = 0
        start = 0
        end = 0
    }

    /// Moves a few remaining bytes to a small allocation, and returns the large buffer to the pool, because the bytes may stay
    /// unconsumed for a long time.
    mutating func shrink(_ pool: BufferPool) {
        let held = end - start
        guard let base, held <= StreamBuffer.shrinkThresholdBytes, capacity >= BufferPool.bufferSize else { return }
        let smaller = UnsafeMutableRawPointer.allocate(byteCount: held.roundedUpToPowerOfTwo, alignment: 16)
        memcpy(smaller, base + start, held)
        pool.recycle(base, capacity: capacity)
        self.base = smaller
        capacity = held.roundedUpToPowerOfTwo
        start = 0
        end = held
    }

    private mutating func makeRoom(_ minimum: Int, _ pool: BufferPool) {
        let held = end - start
        if let base, start > 0, capacity - held >= max(minimum, held) {
            memmove(base, base + start, held)
        } else if capacity < BufferPool.bufferSize, held + minimum <= BufferPool.bufferSize {
            let piece = pool.allocate()
            if let base {
                memcpy(piece, base + start, held)
                free(base)
            }
            base = piece
            capacity = BufferPool.bufferSize
        } else {
            let size = max((held + minimum).roundedUpToPowerOfTwo, capacity * 2)
            let larger = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 16)
            if let base {
                memcpy(larger, base + start, held)
                pool.recycle(base, capacity: capacity)
            }
            base = larger
            capacity = size
        }
        start = 0
        end = held
    }
}

extension Int {
    var roundedUpToPowerOfTwo: Int { self <= 1 ? 1 : 1 << (Int.bitWidth - (self - 1).leadingZeroBitCount) }
}

/// A loop's pool of equally sized buffers for its connections.
final class BufferPool {
    static let bufferSize = 16 << 10
    /// The limit on buffers kept for reuse. Any beyond it are freed.
    static let maximumFreeBuffers = 256

    private var freeBuffers: [UnsafeMutableRawPointer] = []

    deinit { for piece in freeBuffers { free(piece) } }

    func allocate() -> UnsafeMutableRawPointer {
        freeBuffers.popLast() ?? UnsafeMutableRawPointer.allocate(byteCount: Self.bufferSize, alignment: 16)
    }

    func recycle(_ piece: UnsafeMutableRawPointer, capacity: Int) {
        if capacity == Self.bufferSize, freeBuffers.count < Self.maximumFreeBuffers {
            freeBuffers.append(piece)
        } else {
            free(piece)
        }
    }
}
