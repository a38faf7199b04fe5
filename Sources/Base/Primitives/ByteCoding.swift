/// Appends little-endian integers, variable-length integers and byte strings to an array. Its generic methods are
/// public and inlinable, for the reason given at `Deque`.
public struct ByteWriter: Sendable {
    /// The bytes written so far.
    public var bytes: [UInt8]

    package init(reserving capacity: Int = 0) {
        bytes = []
        bytes.reserveCapacity(capacity)
    }

    /// Writes an integer at its full width, little-endian.
    @inlinable public mutating func write<T: FixedWidthInteger>(_ value: T) {
        withUnsafeBytes(of: value.littleEndian) { bytes.append(contentsOf: $0) }
    }

    /// Writes a variable-length integer (LEB128), which takes 1 to 10 bytes.
    public mutating func writeVarint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(rest))
    }

    package mutating func write(_ id: ULID) {
        write(id.high)
        write(id.low)
    }

    /// Writes the length as a variable-length integer, followed by the bytes.
    @inlinable public mutating func writeString(_ value: some Collection<UInt8>) {
        writeVarint(UInt64(value.count))
        bytes.append(contentsOf: value)
    }

    package mutating func writeString(_ value: String) { writeString(value.utf8) }

    /// Writes a tagged field: the tag, the length and the bytes. Readers preserve fields whose tags they do not know.
    @inlinable public mutating func writeField(_ tag: UInt64, _ value: some Collection<UInt8>) {
        writeVarint(tag)
        writeString(value)
    }
}

/// A decoding error: the data is truncated, or a value in it is out of range.
public struct MalformedBytes: Error, Hashable, Sendable {
    /// A description of the error, for the operator.
    public var reason: String
    /// Creates an error with a description for the operator.
    public init(_ reason: String) { self.reason = reason }
}

/// An encoded frame or peer message would be longer than its readers accept.
package struct EncodingTooLong: Error, Hashable, Sendable, CustomStringConvertible {
    package let length: Int
    package let limit: Int

    package init(length: Int, limit: Int) { (self.length, self.limit) = (length, limit) }

    package var description: String { "\(length) bytes, and the limit is \(limit)" }
}

/// Decodes the format of `ByteWriter`. It is safe on untrusted bytes: it throws `MalformedBytes` and never traps.
public struct ByteReader: Sendable {
    @usableFromInline package let bytes: [UInt8]
    @usableFromInline package internal(set) var position: Int
    @usableFromInline package let end: Int

    package init(_ bytes: [UInt8]) { self.init(bytes, in: 0..<bytes.count) }

    package init(_ bytes: [UInt8], in range: Range<Int>) {
        precondition(range.lowerBound >= 0 && range.upperBound <= bytes.count)
        self.bytes = bytes
        position = range.lowerBound
        end = range.upperBound
    }

    package var isAtEnd: Bool { position == end }
    /// The number of unread bytes.
    @inlinable public var remaining: Int { end - position }

    /// Reads a little-endian integer at its full width.
    @inlinable public mutating func read<T: FixedWidthInteger>(_ type: T.Type = T.self) throws(MalformedBytes) -> T {
        let size = MemoryLayout<T>.size
        guard remaining >= size else { throw MalformedBytes("the data ends within a number") }
        let value = bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: position, as: T.self) }
        position += size
        return T(littleEndian: value)
    }

    /// Reads a variable-length integer (LEB128).
    @inlinable @inline(__always) public mutating func readVarint() throws(MalformedBytes) -> UInt64 {
        guard position < end, bytes[position] < 0x80 else { return try readMultibyteVarint() }
        position += 1
        return UInt64(bytes[position - 1])
    }

    @usableFromInline mutating func readMultibyteVarint() throws(MalformedBytes) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while true {
            guard position < end else { throw MalformedBytes("the data ends within a number") }
            let byte = bytes[position]
            position += 1
            guard shift < 63 || (shift == 63 && byte <= 1) else { throw MalformedBytes("a number is too long") }
            value |= UInt64(byte & 0x7f) << shift
            if byte & 0x80 == 0 { return value }
            shift += 7
        }
    }

    /// Reads an offset or an epoch. Rejects values from 2^62 on, so that later additions cannot overflow.
    package mutating func readOffsetOrEpoch() throws(MalformedBytes) -> UInt64 {
        let value = try readVarint()
        guard value < 1 << 62 else { throw MalformedBytes("an offset or epoch is too large") }
        return value
    }

    package mutating func readULID() throws(MalformedBytes) -> ULID {
        ULID(high: try read(), low: try read())
    }

    /// Reads a length-prefixed string without copying it, and returns its range in `bytes`.
    package mutating func readStringRange() throws(MalformedBytes) -> Range<Int> {
        let count = try readVarint()
        guard count <= UInt64(remaining) else { throw MalformedBytes("a length exceeds the remaining data") }
        let range = position..<position + Int(count)
        position = range.upperBound
        return range
    }

    package mutating func readBytes(count: Int) throws(MalformedBytes) -> [UInt8] {
        guard count >= 0, count <= remaining else { throw MalformedBytes("a length exceeds the remaining data") }
        defer { position += count }
        return bytes(in: position..<position + count)
    }

    package mutating func readBytes() throws(MalformedBytes) -> [UInt8] {
        bytes(in: try readStringRange())
    }

    package mutating func readText() throws(MalformedBytes) -> String { text(in: try readStringRange()) }

    package func bytes(in range: Range<Int>) -> [UInt8] {
        precondition(range.lowerBound >= 0 && range.upperBound <= end)
        return range.isEmpty ? [] : bytes.withUnsafeBytes { Array(copying: $0[range]) }
    }

    /// Decodes a range as UTF-8, replacing invalid sequences.
    package func text(in range: Range<Int>) -> String { String(decoding: bytes[range], as: UTF8.self) }
}
