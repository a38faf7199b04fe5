internal import Primitives

/// Generates the hashes that index Message-IDs or queue ids compactly: a partition number in the high bits and the CRC-32C of the
/// text in the low bits. Searches also compare the text, to exclude collisions.
///
/// Rows fill one partition after another, which keeps index writes local. With the checksum alone, each commit would rewrite pages
/// all over a busy day's index, and compete with the journals for the disk.
struct PartitionedHashGenerator {
    enum Column: String {
        case messageID = "message_hash"
        /// In delivered rows, 0 if there is no queue id, and NULL if it is not indexed, as in rows of older releases.
        case queueID = "queue_hash"

        /// The condition of the column's partial index, which a query has to repeat in order to use it.
        var partialIndexCondition: String { self == .messageID ? "message_hash IS NOT NULL" : "state = 1" }
    }

    static let rowsPerPartition: Int64 = 1 << 15

    /// The number of rows so far, assuming that all partitions before the last are full.
    private var rowCount: Int64

    init(_ column: Column, in database: Database) throws(DatabaseError) {
        let last = try PartitionedHashGenerator.lastPartition(column, database)
        let rows = try database.queryInteger(
            "SELECT count(*) FROM mail WHERE \(column.partialIndexCondition) AND \(column.rawValue) > ?",
            [.integer(last << 32)])
        rowCount =
            last * PartitionedHashGenerator.rowsPerPartition + min(rows, PartitionedHashGenerator.rowsPerPartition)
    }

    /// Returns the hash for a new row.
    mutating func nextHash(for text: String) -> Int64 {
        defer { rowCount += 1 }
        return PartitionedHashGenerator.partitionedHash(text, in: rowCount / PartitionedHashGenerator.rowsPerPartition)
    }

    /// A subquery for the keys of the rows that may have this text.
    static func rowKeysSQL(of text: String, _ column: Column, in database: Database) throws(DatabaseError) -> String {
        let hashes = (0...(try lastPartition(column, database))).map { String(partitionedHash(text, in: $0)) }
        return
            "SELECT key FROM mail WHERE \(column.partialIndexCondition) AND \(column.rawValue) IN (\(hashes.joined(separator: ",")))"
    }

    private static func lastPartition(_ column: Column, _ database: Database) throws(DatabaseError) -> Int64 {
        let highest = try database.queryInteger(
            "SELECT max(\(column.rawValue)) FROM mail WHERE \(column.partialIndexCondition)")
        // Clamp the partition number to 16 bits. No real day needs more, but a damaged file may contain a larger value.
        return Int64(UInt16(clamping: highest >> 32))
    }

    private static func partitionedHash(_ text: String, in partition: Int64) -> Int64 {
        var (checksum, text) = (CRC32C(), text)
        text.withUTF8 { checksum.update(UnsafeRawBufferPointer($0).bytes) }
        return partition << 32 | Int64(checksum.value)
    }
}
