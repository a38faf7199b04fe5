package import Primitives

/// A version vector of cluster records: for each writer, the time up to which the sender has its writes on disk.
package struct RecordsDigest: Hashable, Sendable {
    static let noWritesTime = WallTime(milliseconds: 0)

    package struct WriterVersion: Hashable, Sendable {
        package var node: ReplicaID
        package var through: WallTime
    }

    /// One entry per writer, sorted by writer.
    package private(set) var heads: [WriterVersion]
    /// Requests the next part of a multi-part delta: the `RecordsDelta.upToKeyHash` of the last part received.
    package var afterKeyHash: UInt32?

    package init(heads: [WriterVersion], afterKeyHash: UInt32? = nil) {
        var known: [ReplicaID: WallTime] = [:]
        for head in heads { known[head.node] = max(head.through, known[head.node] ?? head.through) }
        self.heads = known.map { WriterVersion(node: $0.key, through: $0.value) }.sorted { $0.node < $1.node }
        self.afterKeyHash = afterKeyHash
    }

    package func latestWriteTime(_ node: ReplicaID) -> WallTime {
        heads.first { $0.node == node }?.through ?? RecordsDigest.noWritesTime
    }

    func merged(with other: RecordsDigest) -> RecordsDigest { RecordsDigest(heads: heads + other.heads) }

    /// Whether this digest includes every write that `other` includes.
    package func covers(_ other: RecordsDigest) -> Bool {
        other.heads.allSatisfy { latestWriteTime($0.node) >= $0.through }
    }

    /// The approximate encoded size in bytes.
    var size: Int { heads.reduce(0) { $0 + $1.node.node.utf8.count + 24 } }
}

/// The records that the receiver lacks, or one part of them.
///
/// Parts are ordered by a hash of the key, which stays the same when a record is replaced during the transfer. A
/// receiver with all parts therefore has every record that the sender had when it sent the first part, or a newer
/// version. Only then may it adopt the first part's version vector.
package struct RecordsDelta: Hashable, Sendable {
    /// The most record data that one message carries.
    package static let maximumBytes = 64 << 10

    /// The sender's version vector.
    package var senderHeads: [RecordsDigest.WriterVersion]
    /// The key hash at which the previous part ended; nil in the first part.
    package var afterKeyHash: UInt32?
    /// The key hash at which this part ends; nil in the last part.
    package var upToKeyHash: UInt32?
    package var records: [ClusterRecord]

    static func keyHash(of key: String) -> UInt32 {
        var checksum = CRC32C()
        checksum.update(key.utf8)
        return checksum.value
    }
}

// MARK: Encoding, for peer messages and the records file

extension RecordsDigest {
    package func write(to writer: inout ByteWriter) {
        writer.write(heads)
        writer.write(place: afterKeyHash)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init(heads: try reader.readHeads(), afterKeyHash: try reader.readKeyHash())
    }
}

extension RecordsDelta {
    package func write(to writer: inout ByteWriter) {
        writer.write(senderHeads)
        writer.write(place: afterKeyHash)
        writer.write(place: upToKeyHash)
        writer.write(records)
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        senderHeads = try reader.readHeads()
        afterKeyHash = try reader.readKeyHash()
        upToKeyHash = try reader.readKeyHash()
        records = try reader.readRecords()
    }
}

extension ByteWriter {
    mutating func write(_ heads: [RecordsDigest.WriterVersion]) {
        writeList(heads) { writer, head in
            writer.write(head.node)
            writer.writeVarint(UInt64(head.through.milliseconds))
        }
    }

    /// Writes a key hash plus one, or 0 for nil.
    fileprivate mutating func write(place: UInt32?) { writeVarint(place.map { UInt64($0) + 1 } ?? 0) }

    /// Writes records grouped by writer, so that each writer's id is encoded once.
    mutating func write(_ records: [ClusterRecord]) {
        var byNode: [ReplicaID: [ClusterRecord]] = [:]
        for record in records { byNode[record.version.node, default: []].append(record) }
        writeList(byNode.keys.sorted()) { writer, node in
            writer.write(node)
            writer.writeList(byNode[node] ?? []) { writer, record in
                writer.writeString(record.key)
                writer.writeVarint(UInt64(record.version.wall.milliseconds))
                // 0 means no expiry.
                writer.writeVarint(UInt64(record.expiry?.milliseconds ?? 0))
                writer.writeString(record.value)
            }
        }
    }
}

extension ByteReader {
    mutating func readHeads() throws(MalformedBytes) -> [RecordsDigest.WriterVersion] {
        try readList { reader throws(MalformedBytes) in
            RecordsDigest.WriterVersion(node: try reader.readReplica(), through: try reader.readRecordTime())
        }
    }

    fileprivate mutating func readKeyHash() throws(MalformedBytes) -> UInt32? {
        let place = try readVarint()
        guard place <= UInt64(UInt32.max) + 1 else { throw MalformedBytes("invalid record position") }
        return place == 0 ? nil : UInt32(place - 1)
    }

    mutating func readRecords() throws(MalformedBytes) -> [ClusterRecord] {
        let lists = try readList { reader throws(MalformedBytes) in
            let node = try reader.readReplica()
            return try reader.readList { reader throws(MalformedBytes) in try reader.readRecord(by: node) }
        }
        return lists.flatMap { $0 }
    }

    private mutating func readRecord(by node: ReplicaID) throws(MalformedBytes) -> ClusterRecord {
        let key = try readText()
        guard (1...ClusterRecords.maximumKeyBytes).contains(key.utf8.count) else {
            throw MalformedBytes("invalid record name length of \(key.utf8.count) bytes")
        }
        let wall = try readRecordTime()
        let expiry = try readRecordTime()
        let value = try readBytes()
        guard value.count <= ClusterRecords.maximumValueBytes else {
            throw MalformedBytes("invalid record size of \(value.count) bytes")
        }
        return ClusterRecord(
            key: key, value: value, version: RecordVersion(wall: wall, node: node),
            expiry: expiry.milliseconds == 0 ? nil : expiry)
    }

    fileprivate mutating func readRecordTime() throws(MalformedBytes) -> WallTime {
        let milliseconds = try readVarint()
        guard milliseconds <= UInt64(ClusterRecords.maximumWallTime.milliseconds) else {
            throw MalformedBytes("a record's time is beyond the year 9999")
        }
        return WallTime(milliseconds: Int64(milliseconds))
    }
}
