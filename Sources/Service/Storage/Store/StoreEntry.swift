package import Primitives

/// The value of one key in one collection, or the marker of its removal.
package struct StoreEntry: Hashable, Sendable {
    /// The maximum length in bytes of a key or a collection name.
    package static let maximumKeySize = 512
    package static let maximumValueSize = 1 << 20
    /// The valid times in milliseconds. The limit is far beyond any real clock, and leaves room against overflow.
    private static let validTimeRange: ClosedRange<Int64> = 0...1 << 60

    package var collection: String
    package var key: String
    /// Empty in a removal marker.
    package var value: [UInt8]
    package var expiry: WallTime?
    /// When the entry was written. The writing node ensures that this is later than the time of the entry being replaced.
    package var writtenAt: WallTime

    package init(
        collection: String, key: String, value: [UInt8], expiry: WallTime? = nil,
        writtenAt: WallTime = WallTime(milliseconds: 0)
    ) {
        self.collection = collection
        self.key = key
        self.value = value
        self.expiry = expiry
        self.writtenAt = writtenAt
    }

    package func isVisible(at now: WallTime) -> Bool { !value.isEmpty && expiry.map { now < $0 } ?? true }

    /// A total order, so that all nodes pick the same winner of two concurrent writes. At equal times a removal wins.
    package func supersedes(_ other: StoreEntry) -> Bool {
        if writtenAt != other.writtenAt { return writtenAt > other.writtenAt }
        if value != other.value { return value.lexicographicallyPrecedes(other.value) }
        return expiry?.milliseconds ?? .max > other.expiry?.milliseconds ?? .max
    }

    /// Why the entry cannot be stored; nil if it can.
    package var validationError: String? {
        for name in [collection, key] where name.isEmpty || name.utf8.count > StoreEntry.maximumKeySize {
            return "a key or collection name must have 1 to \(StoreEntry.maximumKeySize) bytes, got \(name.utf8.count)"
        }
        if value.count > StoreEntry.maximumValueSize {
            return "a value can have at most \(StoreEntry.maximumValueSize) bytes, got \(value.count)"
        }
        let isInRange = StoreEntry.validTimeRange.contains(writtenAt.milliseconds) && expiry?.milliseconds ?? 1 > 0
        return isInRange ? nil : "the time or expiry of \(key) is out of range"
    }

    /// Detects corrupt row content, which would otherwise be replicated. SQLite detects only damage to its own structure.
    var checksum: Int64 {
        var writer = ByteWriter(reserving: value.count + 128)
        write(to: &writer)
        var checksum = CRC32C()
        // The span does not outlive the closure.
        writer.bytes.withUnsafeBytes { checksum.update($0.bytes) }
        return Int64(checksum.value)
    }

    func write(to writer: inout ByteWriter) {
        writer.writeString(Array(collection.utf8))
        writer.writeString(Array(key.utf8))
        writer.writeString(value)
        writer.writeVarint(UInt64(bitPattern: expiry?.milliseconds ?? 0))
        writer.writeVarint(UInt64(bitPattern: writtenAt.milliseconds))
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        collection = try reader.readText()
        key = try reader.readText()
        value = try reader.readBytes()
        let end = Int64(bitPattern: try reader.readVarint())
        expiry = end == 0 ? nil : WallTime(milliseconds: end)
        writtenAt = WallTime(milliseconds: Int64(bitPattern: try reader.readVarint()))
        if let validationError { throw MalformedBytes(validationError) }
    }
}
