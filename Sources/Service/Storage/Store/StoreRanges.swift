package import Primitives
package import SQLiteDatabase

/// Ordered reading and local deletion (`store.md`).
extension StoreFile {
    /// The entries whose keys lie strictly between `after` and `before`.
    package func entries(
        in collection: String, after: String, before: String, descending: Bool, limit: Int
    ) throws(DatabaseError) -> [StoreEntry] {
        try select(
            "collection = ? AND key > ? AND key < ? ORDER BY key \(descending ? "DESC" : "") LIMIT ?",
            [.text(collection), .text(after), .text(before), .integer(Int64(limit))])
    }

    /// The entries with a value whose keys consist of the prefix and a name in the range.
    package func entries(in collection: String, prefix: String, _ range: ListRange) throws(DatabaseError)
        -> [StoreEntry]
    {
        let order = range.isDescending ? "DESC" : ""
        return try select(
            "collection = ? AND key >= ? AND key < ? AND length(value) > 0 ORDER BY key \(order) LIMIT ? OFFSET ?",
            [
                .text(collection), .text(prefix + range.start), .text(prefix + range.end), .integer(Int64(range.limit)),
                .integer(Int64(range.offset)),
            ])
    }

    /// The number and total size of the values whose keys lie strictly between `after` and `before`, without reading them.
    package func usage(in collection: String, after: String, before: String) throws(DatabaseError) -> (
        count: Int, bytes: Int
    ) {
        var usage = (count: 0, bytes: 0)
        try database.run(
            "SELECT count(*), sum(length(value)) FROM entries WHERE collection = ? AND key > ? AND key < ? AND length(value) > 0",
            [.text(collection), .text(after), .text(before)]
        ) { usage = (Int($0.integer(0)), Int($0.integer(1))) }
        return usage
    }

    /// The entries that expire after the cursor and before the given time, earliest first. `next` is nil at the end.
    package func entries(
        in collection: String, after cursor: ExpiryCursor, expiringBefore end: WallTime, limit: Int
    ) throws(DatabaseError) -> (entries: [StoreEntry], next: ExpiryCursor?) {
        let found = try scanExpiring(collection, after: cursor, limit: limit)
        let entries = found.entries.filter { $0.expiry ?? end < end }
        return (entries, entries.count == limit ? found.next : nil)
    }

    /// The size of the database in bytes, without its free pages.
    package func size() throws(DatabaseError) -> UInt64 {
        var size: Int64 = 0
        try database.run(
            "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
        ) { size = $0.integer(0) }
        return UInt64(clamping: size)
    }

    /// Deletes up to `limit` entries from this node's file, earliest expiry first, and leaves no removal markers. Returns the
    /// number of deleted entries.
    package func discard(in collection: String, expiringBefore end: WallTime, limit: Int) throws(DatabaseError) -> Int {
        try database.run(
            """
            DELETE FROM entries WHERE position IN (
                SELECT position FROM entries WHERE collection = ? AND expiry < ? ORDER BY expiry LIMIT ?)
            """, [.text(collection), .integer(end.milliseconds), .integer(Int64(limit))])
        return database.changedRowCount
    }

    /// Deletes the removal markers that come before the first log entry written at or after `time`. Returns how many it deleted.
    package func discardRemovalMarkers(before time: WallTime, limit: Int) throws(DatabaseError) -> Int {
        try database.run(
            """
            DELETE FROM entries WHERE position IN (
                SELECT position FROM entries WHERE length(value) = 0 AND position < coalesce(
                    (SELECT position FROM entries WHERE time >= ?1 ORDER BY position LIMIT 1), ?2) LIMIT ?3)
            """, [.integer(time.milliseconds), .integer(.max), .integer(Int64(limit))])
        return database.changedRowCount
    }

    /// Deletes those entries that are unchanged since they were read from this node's file, and leaves no removal markers.
    package func discard(_ entries: [StoreEntry], at now: WallTime) throws(DatabaseError) {
        try database.transaction { () throws(DatabaseError) in
            for entry in entries where try self.entry(entry.key, in: entry.collection) == entry {
                let collection = Database.Value.text(entry.collection)
                try database.run(
                    "DELETE FROM entries WHERE collection = ? AND key = ?", [collection, .text(entry.key)])
                guard entry.isVisible(at: now) else { continue }
                try database.run("UPDATE counts SET count = count - 1 WHERE collection = ?", [collection])
            }
        }
    }

    /// Deletes up to `limit` entries of an obsolete collection from this node's file. Returns whether more may remain.
    package func discard(collection: String, limit: Int) throws(DatabaseError) -> Bool {
        try database.run(
            "DELETE FROM entries WHERE position IN (SELECT position FROM entries WHERE collection = ? LIMIT ?)",
            [.text(collection), .integer(Int64(limit))])
        guard database.changedRowCount < limit else { return true }
        try database.run("DELETE FROM counts WHERE collection = ?", [.text(collection)])
        return false
    }
}
