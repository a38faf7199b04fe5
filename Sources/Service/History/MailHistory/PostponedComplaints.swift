internal import Primitives

/// Keeps complaints across a restart, if the node stops before the history has their messages' rows. The address is kept only as
/// a hash, which the row's address is compared with.
extension MailHistory {
    package func postpone(complaints: [MailNote.RecipientKey]) throws(DatabaseError) {
        guard !complaints.isEmpty, let database = try HistoryWriter.openPositions(in: directory, .write) else { return }
        try database.execute("PRAGMA synchronous = FULL")
        try database.transaction { () throws(DatabaseError) in
            try database.execute("CREATE TABLE IF NOT EXISTS complaints (message BLOB NOT NULL, hash BLOB NOT NULL)")
            for complaint in complaints {
                try database.run(
                    "INSERT INTO complaints VALUES (?, ?)",
                    [.blob(complaint.message.ulid.bytes), .blob(complaint.digest)])
            }
        }
    }

    /// Those whose rows the history has by now.
    package func postponedComplaints() throws(DatabaseError) -> [MailNote.RecipientKey] {
        guard let database = try openPostponedComplaints() else { return [] }
        var (messages, digests) = (Set<ULID>(), Set<[UInt8]>())
        try database.run("SELECT message, hash FROM complaints") { row in
            messages.insert(ULID(bytes: row.blob(0)))
            digests.insert(row.blob(1))
        }
        return try find(Array(messages)).map(\.recipientKey).filter { digests.contains($0.digest) }
    }

    package func deletePostponedComplaints() throws(DatabaseError) {
        try openPostponedComplaints()?
            .execute("PRAGMA secure_delete = ON; DROP TABLE complaints; PRAGMA wal_checkpoint(TRUNCATE);")
    }

    private func openPostponedComplaints() throws(DatabaseError) -> Database? {
        let database = try HistoryWriter.openPositions(in: directory, .write)
        return try database?.has(table: "complaints") == true ? database : nil
    }
}

extension MailNote.RecipientKey {
    fileprivate var digest: [UInt8] { Array(SHA256.hash(message.ulid.bytes + Array(address.utf8))) }
}
