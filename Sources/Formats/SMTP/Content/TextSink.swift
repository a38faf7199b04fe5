internal import Primitives

/// Writes text into a preallocated buffer. `Array.append` checks capacity and uniqueness on every call, which costs
/// several times as much as copying a short piece.
struct TextSink: ~Copyable {
    private let start: UnsafeMutablePointer<UInt8>
    private let capacity: Int
    private(set) var count = 0

    init(_ room: UnsafeMutableBufferPointer<UInt8>) {
        guard let first = room.baseAddress else { preconditionFailure("room of no size") }
        start = first
        capacity = room.count
    }

    /// Inserts CRLF at this position of the text written so far.
    mutating func breakLine(at position: Int) {
        precondition(position <= count && capacity - count >= 2)
        (start + position + 2).update(from: start + position, count: count - position)
        (start[position], start[position + 1]) = (0x0d, 0x0a)
        count += 2
    }

    @inline(__always)
    mutating func append(_ byte: UInt8) {
        precondition(count < capacity)
        start[count] = byte
        count += 1
    }

    @inline(__always)
    mutating func append(_ text: StaticString) {
        append(UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    @inline(__always)
    mutating func append(_ bytes: [UInt8]) { bytes.withUnsafeBytes { append($0) } }

    @inline(__always)
    mutating func append(_ bytes: UnsafeRawBufferPointer) {
        precondition(bytes.count <= capacity - count)
        guard let source = bytes.baseAddress else { return }
        UnsafeMutableRawPointer(start + count).copyMemory(from: source, byteCount: bytes.count)
        count += bytes.count
    }

    /// Pads the number with zeros to `width` digits.
    @inline(__always)
    mutating func append(decimal value: UInt64, width: Int = 1) {
        if value < 10, width == 1 { return append(0x30 + UInt8(truncatingIfNeeded: value)) }
        if value < 100, width <= 2 {
            append(0x30 + UInt8(value) / 10)
            return append(0x30 + UInt8(value) % 10)
        }
        append(digitsOf: value, width: width)
    }

    private mutating func append(digitsOf value: UInt64, width: Int) {
        var digits = 1
        var rest = value / 10
        while rest > 0 || digits < width {
            digits += 1
            rest /= 10
        }
        precondition(digits <= capacity - count)
        rest = value
        for position in (count..<count + digits).reversed() {
            start[position] = 0x30 + UInt8(truncatingIfNeeded: rest % 10)
            rest /= 10
        }
        count += digits
    }
}

extension [UInt8] {
    /// Appends the output of `write`, which must not exceed `size` bytes.
    @inline(__always)
    mutating func append(atMost size: Int, _ write: (inout TextSink) -> Void) {
        makeRoom(for: size)
        append(addingCapacity: size) { output in
            output.withUnsafeMutableBufferPointer { buffer, initialized in
                var sink = TextSink(UnsafeMutableBufferPointer(rebasing: buffer[initialized...]))
                write(&sink)
                initialized += sink.count
            }
        }
    }
}
