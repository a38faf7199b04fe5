internal import Primitives

/// The values of the column `message_hash`, which finds a Message-ID without a long index: the number of a partition above the
/// CRC-32C of the text. Two with the same value are told apart by their text.
///
/// Rows fill one partition after another. By the checksum alone each commit would rewrite pages all over the index of a busy day,
/// and take the disk from the journals.
struct MessageHashes {
    static let rowsPerPartition: Int64 = 1 << 15

    /// Rows so far, as if all partitions before the last were full.
    private var count: Int64

    init(_ database: Database) throws(DatabaseError) {
        let last = try MessageHashes.lastPartition(database)
        var rows: Int64 = 0
        try database.run("SELECT count(*) FROM mail WHERE message_hash >= ?", [.integer(last << 32)]) {
            rows = $0.integer(0)
        }
        count = last * MessageHashes.rowsPerPartition + min(rows, MessageHashes.rowsPerPartition)
    }

    /// For a new row.
    mutating func next(for messageID: String) -> Int64 {
        defer { count += 1 }
        return MessageHashes.value(messageID, in: count / MessageHashes.rowsPerPartition)
    }

    /// Those that a row of this file may have.
    static func all(for messageID: String, in database: Database) throws(DatabaseError) -> [Int64] {
        (0...(try lastPartition(database))).map { value(messageID, in: $0) }
    }

    private static func lastPartition(_ database: Database) throws(DatabaseError) -> Int64 {
        var last: Int64 = 0
        try database.run("SELECT max(message_hash) FROM mail WHERE message_hash IS NOT NULL") {
            last = $0.integer(0) >> 32
        }
        // No day has more; a damaged file may say so.
        return Int64(UInt16(clamping: last))
    }

    private static func value(_ messageID: String, in partition: Int64) -> Int64 {
        var (checksum, text) = (CRC32C(), messageID)
        text.withUTF8 { checksum.update(UnsafeRawBufferPointer($0).bytes) }
        return partition << 32 | Int64(checksum.value)
    }
}
