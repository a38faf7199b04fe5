internal import Primitives

/// Keeps complaints across a restart, if the node stops before the history has their messages' rows. The address is kept only as
/// a hash, which the row's address is compared with.
extension MailHistory {
    package func postpone(complaints: [MailNote.RecipientKey]) throws(DatabaseError) {
        guard !complaints.isEmpty, let database = try HistoryWriter.openPositions(in: directory, .write) else { return }
        try database.execute(
            "PRAGMA synchronous = FULL; CREATE TABLE IF NOT EXISTS complaints (message BLOB NOT NULL, hash BLOB NOT NULL);"
        )
        try database.transaction { () throws(DatabaseError) in
            for complaint in complaints {
                try database.run(
                    "INSERT INTO complaints VALUES (?, ?)",
                    [.blob(complaint.message.ulid.bytes), .blob(complaint.digest)])
            }
        }
    }

    /// Passes the postponed complaints to `record`, and then deletes them.
    package func takePostponedComplaints(_ record: ([MailNote.RecipientKey]) throws(DatabaseError) -> Void)
        throws(DatabaseError)
    {
        guard let database = try HistoryWriter.openPositions(in: directory, .write),
            try database.has(table: "complaints")
        else { return }
        var (messages, digests) = (Set<ULID>(), Set<[UInt8]>())
        try database.run("SELECT message, hash FROM complaints") { row in
            messages.insert(ULID(bytes: row.blob(0)))
            digests.insert(row.blob(1))
        }
        try record(try find(Array(messages)).map(\.recipientKey).filter { digests.contains($0.digest) })
        try database.execute("PRAGMA secure_delete = ON; DROP TABLE complaints; PRAGMA wal_checkpoint(TRUNCATE);")
    }
}

extension MailNote.RecipientKey {
    fileprivate var digest: [UInt8] { Array(SHA256.hash(message.ulid.bytes + Array(address.utf8))) }
}
