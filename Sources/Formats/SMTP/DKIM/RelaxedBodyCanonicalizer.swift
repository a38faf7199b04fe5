internal import CByteScan

/// Converts a body to DKIM's "relaxed" canonical form (RFC 6376 §3.4.4), whose hash survives changes to white space.
///
/// The input is dot-stuffed, in pieces of any size. White space and line ends are held back until text follows, because they are
/// dropped at the end of a line and of the body, respectively.
struct RelaxedBodyCanonicalizer: Hashable, Sendable {
    /// The next byte begins a line, so a dot there is dot-stuffing and is dropped.
    private var beginsLine = true
    private var endsWithCR = false
    private var hasPendingWhitespace = false
    private var pendingLineEndCount = 0
    private var isEmpty = true

    /// Converts a piece and passes the output to `sink`, except what later input may change. `sink` may be called several times.
    mutating func append(_ wire: UnsafeRawBufferPointer, to sink: Sink) {
        withUnsafeTemporaryAllocation(byteCount: 4096, alignment: 1) { room in
            var output = Output(buffer: room)
            var state = self
            var position = 0
            while position < wire.count {
                state.consume(wire[position], &output, sink)
                position += 1
                guard state.isAfterText else { continue }
                let end = RelaxedBodyCanonicalizer.endOfCanonicalRun(wire, from: position)
                output.put(UnsafeRawBufferPointer(rebasing: wire[position..<end]), sink)
                position = end
            }
            output.flush(sink)
            self = state
        }
    }

    /// Whether the scan is in the middle of a line, with no white space or line ending held back.
    private var isAfterText: Bool {
        !isEmpty && !beginsLine && !endsWithCR && !hasPendingWhitespace && pendingLineEndCount == 0
    }

    /// The end of the run from `start` that is already canonical, as most of a body is. The run never ends in white space.
    private static func endOfCanonicalRun(_ wire: UnsafeRawBufferPointer, from start: Int) -> Int {
        var end = baton_first_not_relaxed(wire.baseAddress, start, wire.count)
        while end > start {
            let isLineEnd = end - start >= 2 && wire[end - 2] == 0x0d && wire[end - 1] == 0x0a
            guard isLineEnd || wire[end - 1] == 0x0d || wire[end - 1] == 0x20 else { break }
            end -= 1
        }
        return end
    }

    /// Ends the body, adding a line ending to the last line if it has none.
    mutating func finish(to sink: Sink) {
        withUnsafeTemporaryAllocation(byteCount: 16, alignment: 1) { room in
            var output = Output(buffer: room)
            if endsWithCR { put(0x0d, &output, sink) }
            if !isEmpty { output.putLineEnd(sink) }
            output.flush(sink)
        }
    }

    typealias Sink = (UnsafeRawBufferPointer) -> Void

    @inline(__always)
    private mutating func consume(_ byte: UInt8, _ output: inout Output, _ sink: Sink) {
        if endsWithCR {
            endsWithCR = false
            if byte == 0x0a {
                hasPendingWhitespace = false
                pendingLineEndCount += 1
                beginsLine = true
                return
            }
            put(0x0d, &output, sink)
        }
        let beganLine = beginsLine
        beginsLine = false
        switch byte {
        case 0x0d: endsWithCR = true
        case 0x20, 0x09: hasPendingWhitespace = true
        case 0x2e where beganLine: break
        default: put(byte, &output, sink)
        }
    }

    @inline(__always)
    private mutating func put(_ byte: UInt8, _ output: inout Output, _ sink: Sink) {
        if pendingLineEndCount > 0 { putLineEnds(&output, sink) }
        if hasPendingWhitespace {
            output.put(0x20, sink)
            hasPendingWhitespace = false
        }
        isEmpty = false
        output.put(byte, sink)
    }

    private mutating func putLineEnds(_ output: inout Output, _ sink: Sink) {
        for _ in 0..<pendingLineEndCount { output.putLineEnd(sink) }
        pendingLineEndCount = 0
    }

    private struct Output {
        let buffer: UnsafeMutableRawBufferPointer
        var count = 0

        @inline(__always)
        mutating func put(_ byte: UInt8, _ sink: Sink) {
            if count == buffer.count { flush(sink) }
            buffer[count] = byte
            count += 1
        }

        /// Appends a run of bytes. A long run goes straight to `sink`, without being copied into the buffer.
        mutating func put(_ run: UnsafeRawBufferPointer, _ sink: Sink) {
            guard run.count <= min(256, buffer.count - count) else {
                flush(sink)
                return sink(run)
            }
            UnsafeMutableRawBufferPointer(rebasing: buffer[count...]).copyMemory(from: run)
            count += run.count
        }

        mutating func putLineEnd(_ sink: Sink) {
            put(0x0d, sink)
            put(0x0a, sink)
        }

        mutating func flush(_ sink: Sink) {
            if count > 0 { sink(UnsafeRawBufferPointer(rebasing: buffer[..<count])) }
            count = 0
        }
    }
}
