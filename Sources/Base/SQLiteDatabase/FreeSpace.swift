/// Returns the space of deleted rows to the file system (sqlite.org/pragma.html, `auto_vacuum`).
extension Database {
    /// Must run before the first table is created. An existing file changes its mode only with the next `VACUUM`.
    package static let incrementalVacuumSQL = "PRAGMA auto_vacuum = INCREMENTAL;"

    private static let incrementalVacuumMode: Int64 = 2
    /// One step moves this much, so that other work on the file's thread waits only briefly.
    private static let bytesPerVacuumStep: Int64 = 4 << 20

    /// Shrinks the file by one step, if more than a tenth of it and a mebibyte are free. New rows reuse less than that soon.
    /// Returns whether another step should follow.
    ///
    /// - Parameter rewriteLimit: A file from 0.4.0 or earlier must be rewritten once. That waits until its rows take fewer bytes.
    package func releaseFreeSpace(rewritingUpTo rewriteLimit: UInt64) throws(DatabaseError) -> Bool {
        func pragma(_ name: String) throws(DatabaseError) -> Int64 {
            var value: Int64 = 0
            try run("PRAGMA \(name)") { value = $0.integer(0) }
            return value
        }
        let pageSize = try pragma("page_size")
        func sizes() throws(DatabaseError) -> (free: Int64, used: Int64, isWasteful: Bool) {
            let (free, total) = try (pragma("freelist_count") * pageSize, pragma("page_count") * pageSize)
            return (free, total - free, free > max(1 << 20, total / 10))
        }
        let before = try sizes()
        guard before.isWasteful else { return false }
        if try pragma("auto_vacuum") == Database.incrementalVacuumMode {
            try execute("PRAGMA incremental_vacuum(\(Database.bytesPerVacuumStep / pageSize));")
        } else {
            guard before.used <= rewriteLimit else { return false }
            try execute(Database.incrementalVacuumSQL + "VACUUM;")
        }
        // The file shrinks at a checkpoint. A passive one does not wait for readers.
        try execute("PRAGMA wal_checkpoint(PASSIVE);")
        return try sizes().isWasteful
    }
}
