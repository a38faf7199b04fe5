internal import Primitives

/// The complaints that 0.5.0 saved because its history lacked their rows. It kept each address only as a hash.
extension MailHistory {
    /// Counts and deletes them. Call this on the writer's thread, once the history is complete.
    package func countPostponedComplaints(with writer: HistoryWriter) throws(DatabaseError) {
        guard let database = try HistoryWriter.openPositions(in: directory, .write),
            try database.has(table: "complaints")
        else { return }
        var (messages, digests) = (Set<ULID>(), Set<[UInt8]>())
        try database.run("SELECT message, hash FROM complaints") { row in
            messages.insert(ULID(bytes: row.blob(0)))
            digests.insert(row.blob(1))
        }
        for complaint in try find(Array(messages)).map(\.recipientKey) where digests.contains(complaint.digest) {
            try writer.recordComplaint(complaint.message, by: complaint.address)
        }
        for day in Set(messages.map { RowKey.day(of: $0.time) }) { try updateComplaintsSegment(of: day) }
        try database.execute("PRAGMA secure_delete = ON; DROP TABLE complaints; PRAGMA wal_checkpoint(TRUNCATE);")
    }
}

extension MailNote.RecipientKey {
    fileprivate var digest: [UInt8] { Array(SHA256.hash(message.ulid.bytes + Array(address.utf8))) }
}
