package import SQLiteDatabase

/// A separate database connection for long reads, so that they do not delay the store's thread. Its methods block.
package struct StoreSnapshot {
    let database: Database

    /// Sets a time limit. Reads that exceed it fail with an error whose `isInterrupted` is true.
    package func limitRunTime(to time: Duration) { database.limitRunTime(to: time) }

    /// Visits the entries of a collection that have a value, in no order. For speed, their checksums are not verified.
    package func forEach(in collection: String, _ visit: (_ key: String, _ value: [UInt8]) -> Void)
        throws(DatabaseError)
    {
        // A full table scan is about eight times as fast per row as an index scan, so use it for a large collection.
        var isLarge = false
        try database.run(
            "SELECT count * 8 > (SELECT sum(count) FROM counts) FROM counts WHERE collection = ?", [.text(collection)]
        ) { isLarge = $0.integer(0) == 1 }
        try database.run(
            "SELECT key, value FROM entries \(isLarge ? "NOT INDEXED" : "") WHERE collection = ? AND length(value) > 0",
            [.text(collection)]
        ) { visit($0.text(0), $0.blob(1)) }
    }
}
