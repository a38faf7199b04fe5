package import Primitives

/// The journals of which the history has missed frames, because compaction had replaced them with gaps. Each has the number of a
/// frame after its last gap. They are stored with the read positions until a peer's copy has filled them.
package final class JournalGaps {
    private let database: Database
    private var unwritten: [JournalID: UInt64] = [:]

    init(_ database: Database) throws(DatabaseError) {
        self.database = database
        try database.execute(
            "CREATE TABLE IF NOT EXISTS gaps (id BLOB PRIMARY KEY, frame INTEGER NOT NULL) WITHOUT ROWID")
    }

    package func add(in journal: JournalID, before frame: UInt64) { unwritten[journal] = frame }

    /// Call this in the transaction that stores the read positions.
    func write() throws(DatabaseError) {
        for (journal, frame) in unwritten {
            try database.run(
                "REPLACE INTO gaps VALUES (?, ?)", [.blob(journal.ulid.bytes), .integer(Int64(clamping: frame))])
        }
        unwritten = [:]
    }

    /// Removes these gaps, but none that was found later.
    package func markFilled(_ gaps: [String: Int]) throws(DatabaseError) {
        for (journal, frame) in gaps {
            guard let id = ULID(text: journal) else { continue }
            try database.run("DELETE FROM gaps WHERE id = ? AND frame = ?", [.blob(id.bytes), .integer(Int64(frame))])
        }
    }

    func dropForgottenJournals() throws(DatabaseError) {
        try database.run("DELETE FROM gaps WHERE id NOT IN (SELECT id FROM journals)")
    }
}

extension MailHistory {
    /// Where a journal's reader stands relative to a peer's totals.
    package enum Alignment: Sendable {
        case behind, aligned, ahead
        /// The reader has met another gap, or has finished the journal.
        case obsolete
    }

    /// The stored `JournalGaps`, by journal id.
    package func gaps() throws(DatabaseError) -> [String: Int] {
        try fileLock.reading { () throws(DatabaseError) in
            var gaps: [String: Int] = [:]
            guard let database = try HistoryWriter.openPositions(in: directory, .read), try database.has(table: "gaps")
            else { return gaps }
            try database.run("SELECT id, frame FROM gaps") {
                gaps[ULID(bytes: $0.blob(0)).description] = Int($0.integer(1))
            }
            return gaps
        }
    }

    /// Compares the reader with the totals that are to fill this gap. Call it on the writer's thread.
    package func alignment(with totals: SegmentTotals, day: Int, gap: Int) throws(DatabaseError) -> Alignment {
        guard try gaps()[totals.journal] == gap, let id = ULID(text: totals.journal),
            let framesRead = try lastFrameNumbers(of: [JournalID(id)])[totals.journal]
        else { return .obsolete }
        guard framesRead >= totals.position.frames else { return .behind }
        // Later frames do no harm if they concern other days.
        return try segmentPositions(of: day)[totals.journal]?.frames ?? 0 > totals.position.frames ? .ahead : .aligned
    }
}
