/// The body of a message in the form that its hash is taken of: 'relaxed' (RFC 6376 §3.4.4), in which a receiver still knows
/// it after white space has been changed on the way.
///
/// Takes the dot-stuffed wire form, in pieces of any size. White space and line ends wait until something follows them: at
/// the end of a line the one is dropped, at the end of the body the other.
struct RelaxedBody: Hashable, Sendable {
    /// The next byte begins a line, where a dot is a stuffed one.
    private var beginsLine = true
    private var endsWithReturn = false
    private var hasBlank = false
    private var lineEnds = 0
    private var isEmpty = true

    /// Hands what is certain to `sink`, in pieces; long runs of empty lines, which count only once text follows them, in many.
    mutating func append(_ wire: UnsafeRawBufferPointer, to sink: Sink) {
        withUnsafeTemporaryAllocation(byteCount: 4096, alignment: 1) { room in
            var output = Output(room: room)
            var state = self
            var position = 0
            while position < wire.count {
                state.consume(wire[position], &output, sink)
                position += 1
                guard state.isAfterText else { continue }
                let end = RelaxedBody.endOfUnchanged(wire, from: position)
                output.put(UnsafeRawBufferPointer(rebasing: wire[position..<end]), sink)
                position = end
            }
            output.flush(sink)
            self = state
        }
    }

    /// Nothing is pending, and the next byte is within a line.
    private var isAfterText: Bool { !isEmpty && !beginsLine && !endsWithReturn && !hasBlank && lineEnds == 0 }

    /// Most of a body is already in canonical form. Returns the end of such a run, which never ends in white space.
    private static func endOfUnchanged(_ wire: UnsafeRawBufferPointer, from start: Int) -> Int {
        // Unchecked for speed: both loops read at most one byte ahead, and stop before the last one.
        guard let bytes = wire.baseAddress?.assumingMemoryBound(to: UInt8.self) else { return start }
        var end = start
        // The compiler turns a block of fixed size into vector instructions.
        while end + 32 < wire.count {
            var found: UInt8 = 0
            for index in 0..<32 { found |= changes(bytes[end &+ index], before: bytes[end &+ index &+ 1]) }
            if found != 0 { break }
            end += 32
        }
        while end + 1 < wire.count, changes(bytes[end], before: bytes[end + 1]) == 0 { end += 1 }
        while end > start {
            let isLineEnd = end - start >= 2 && bytes[end - 2] == 0x0d && bytes[end - 1] == 0x0a
            guard isLineEnd || bytes[end - 1] == 0x0d || bytes[end - 1] == 0x20 else { break }
            end -= 1
        }
        return end
    }

    /// 1 for a tab, a space before white space, and a line end before a stuffed dot. It has no branches.
    @inline(__always)
    private static func changes(_ byte: UInt8, before next: UInt8) -> UInt8 {
        func bit(_ condition: Bool) -> UInt8 { condition ? 1 : 0 }
        return bit(byte == 0x09) | bit(byte == 0x20) & bit(next <= 0x20) | bit(byte == 0x0a) & bit(next == 0x2e)
    }

    /// The body has ended; its last line gets a line end if it had none.
    mutating func finish(to sink: Sink) {
        withUnsafeTemporaryAllocation(byteCount: 16, alignment: 1) { room in
            var output = Output(room: room)
            if endsWithReturn { put(0x0d, &output, sink) }
            if !isEmpty { output.putLineEnd(sink) }
            output.flush(sink)
        }
    }

    typealias Sink = (UnsafeRawBufferPointer) -> Void

    @inline(__always)
    private mutating func consume(_ byte: UInt8, _ output: inout Output, _ sink: Sink) {
        if endsWithReturn {
            endsWithReturn = false
            if byte == 0x0a {
                hasBlank = false
                lineEnds += 1
                beginsLine = true
                return
            }
            put(0x0d, &output, sink)
        }
        let beganLine = beginsLine
        beginsLine = false
        switch byte {
        case 0x0d: endsWithReturn = true
        case 0x20, 0x09: hasBlank = true
        case 0x2e where beganLine: break
        default: put(byte, &output, sink)
        }
    }

    @inline(__always)
    private mutating func put(_ byte: UInt8, _ output: inout Output, _ sink: Sink) {
        if lineEnds > 0 { putLineEnds(&output, sink) }
        if hasBlank {
            output.put(0x20, sink)
            hasBlank = false
        }
        isEmpty = false
        output.put(byte, sink)
    }

    private mutating func putLineEnds(_ output: inout Output, _ sink: Sink) {
        for _ in 0..<lineEnds { output.putLineEnd(sink) }
        lineEnds = 0
    }

    private struct Output {
        let room: UnsafeMutableRawBufferPointer
        var count = 0

        @inline(__always)
        mutating func put(_ byte: UInt8, _ sink: Sink) {
            if count == room.count { flush(sink) }
            room[count] = byte
            count += 1
        }

        /// A long run is passed on without a copy.
        mutating func put(_ run: UnsafeRawBufferPointer, _ sink: Sink) {
            guard run.count <= min(256, room.count - count) else {
                flush(sink)
                return sink(run)
            }
            UnsafeMutableRawBufferPointer(rebasing: room[count...]).copyMemory(from: run)
            count += run.count
        }

        mutating func putLineEnd(_ sink: Sink) {
            put(0x0d, sink)
            put(0x0a, sink)
        }

        mutating func flush(_ sink: Sink) {
            if count > 0 { sink(UnsafeRawBufferPointer(rebasing: room[..<count])) }
            count = 0
        }
    }
}
