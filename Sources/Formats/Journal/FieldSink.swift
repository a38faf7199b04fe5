import Primitives

/// The output of a record encoder. Each record has one `write` method that runs twice: first to count the bytes, then
/// to copy them into a buffer of exactly that size. A frame thus needs one allocation, and its length prefixes are
/// known in advance and always match.
protocol FieldSink {
    mutating func writeByte(_ value: UInt8)
    mutating func copy(_ bytes: UnsafeRawBufferPointer)
    mutating func writeFixed64(_ value: UInt64)
    mutating func writeVarint(_ value: UInt64)
}

/// Counts the bytes without storing them.
struct CountingSink: FieldSink {
    private(set) var count = 0

    @inline(__always)
    mutating func writeByte(_ value: UInt8) { count += 1 }
    @inline(__always)
    mutating func copy(_ bytes: UnsafeRawBufferPointer) { count += bytes.count }
    @inline(__always)
    mutating func writeFixed64(_ value: UInt64) { count += 8 }
    @inline(__always)
    mutating func writeVarint(_ value: UInt64) {
        // LEB128 stores 7 bits per byte, and takes at least one byte.
        count += (64 - (value | 1).leadingZeroBitCount + 6) / 7
    }
}

/// Writes into a buffer whose size the counting pass has determined.
struct CopyingSink: FieldSink {
    private let buffer: UnsafeMutableRawBufferPointer
    private(set) var position: Int

    init(_ buffer: UnsafeMutableRawBufferPointer, from position: Int) {
        self.buffer = buffer
        self.position = position
    }

    @inline(__always)
    mutating func writeByte(_ value: UInt8) {
        precondition(position < buffer.count)
        buffer[position] = value
        position += 1
    }

    @inline(__always)
    mutating func copy(_ bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress, let target = buffer.baseAddress, bytes.count > 0 else { return }
        precondition(bytes.count <= buffer.count - position)
        (target + position).copyMemory(from: source, byteCount: bytes.count)
        position += bytes.count
    }

    @inline(__always)
    mutating func writeFixed64(_ value: UInt64) {
        precondition(buffer.count - position >= 8)
        buffer.storeBytes(of: value.littleEndian, toByteOffset: position, as: UInt64.self)
        position += 8
    }

    @inline(__always)
    mutating func writeVarint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            writeByte(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        writeByte(UInt8(truncatingIfNeeded: rest))
    }
}

extension FieldSink {
    @inline(__always)
    mutating func writeID(_ ulid: ULID) {
        writeFixed64(ulid.high)
        writeFixed64(ulid.low)
    }

    @inline(__always)
    mutating func writeTime(_ time: WallTime) { writeFixed64(UInt64(bitPattern: time.milliseconds)) }

    @inline(__always)
    mutating func writeString(_ bytes: [UInt8]) {
        writeVarint(UInt64(bytes.count))
        bytes.withUnsafeBytes { copy($0) }
    }

    @inline(__always)
    mutating func writeString(_ text: String) {
        let utf8 = text.utf8
        writeVarint(UInt64(utf8.count))
        let copied: Void? = utf8.withContiguousStorageIfAvailable { copy(UnsafeRawBufferPointer($0)) }
        if copied == nil { for unit in utf8 { writeByte(unit) } }
    }

    @inline(__always)
    mutating func writeField(_ tag: UInt64, _ bytes: [UInt8]) {
        writeVarint(tag)
        writeString(bytes)
    }

    /// Writes a tagged field unless it is empty.
    @inline(__always)
    mutating func writeOptionalField(_ tag: UInt64, _ bytes: [UInt8]) {
        if !bytes.isEmpty { writeField(tag, bytes) }
    }

    /// Writes a tagged field unless it is empty.
    @inline(__always)
    mutating func writeOptionalField(_ tag: UInt64, _ text: String) {
        if !text.isEmpty {
            writeVarint(tag)
            writeString(text)
        }
    }

    @inline(__always)
    mutating func writeByteField(_ tag: UInt64, _ value: UInt8) {
        writeVarint(tag)
        writeVarint(1)
        writeByte(value)
    }

    /// Writes a boolean as an empty tagged field that is present only if it is true.
    @inline(__always)
    mutating func writeFlag(_ tag: UInt64, _ isSet: Bool) {
        if isSet {
            writeVarint(tag)
            writeVarint(0)
        }
    }

    /// The number of bytes that `writeVarint` writes for this value.
    @inline(__always)
    func varintLength(_ value: UInt64) -> UInt64 {
        var sink = CountingSink()
        sink.writeVarint(value)
        return UInt64(sink.count)
    }
}
