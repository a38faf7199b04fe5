internal import SQLiteDatabase

/// Reads the intact entries of a damaged store file. On a single node, that file is the only copy.
struct DamagedStoreReader {
    private static let rowsPerStep: Int64 = 500
    /// An upper bound on real log positions. Skipping over damage stops at this position.
    private static let maximumPosition: Int64 = 1 << 48

    let path: String
    private var database: Database?
    private var position: Int64 = 0
    /// How far to jump if nothing can be read at `position`; doubles until the damage has been passed.
    private var skipDistance: Int64 = 1

    init(_ path: String) { self.path = path }

    /// The next intact entries, possibly none; nil at the end. Errors other than damage are thrown, and can be retried.
    mutating func next() throws(DatabaseError) -> [StoreEntry]? {
        guard position < DamagedStoreReader.maximumPosition else { return nil }
        var entries: [StoreEntry] = []
        var (rows, last) = (0, position)
        do throws(DatabaseError) {
            if database == nil { database = try Database(path, .read) }
            try database?.run(
                "SELECT \(StoreFile.columns), position FROM entries WHERE position > ? ORDER BY position LIMIT ?",
                [.integer(position), .integer(DamagedStoreReader.rowsPerStep)]
            ) { row in
                rows += 1
                guard let entry = StoreEntry(row) else { return }
                entries.append(entry)
                last = row.integer(6)
            }
            if rows == 0 { return nil }
        } catch {
            guard error.isDamaged else { throw error }
        }
        (position, skipDistance) = last > position ? (last, 1) : (position + skipDistance, skipDistance * 2)
        return entries
    }
}
