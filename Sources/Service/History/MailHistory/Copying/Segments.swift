package import Primitives

/// A *segment* is the totals and rows that one journal contributed to one day. Nodes copy history segment by segment, and a report
/// counts each segment on exactly one node. Complaints form segments of their own (`ComplaintCounting.swift`). Up to
/// 0.5.0, those that a node received for one day formed one, under a random id.
extension MailHistory {
    /// How complete a node's copy of a segment is.
    package struct SegmentPosition: Codable, Hashable, Sendable {
        /// The number of the last frame that was read (`HistoryWriter.ReadPosition.lastFrameNumber`), or the number of complaints.
        package var frames: Int
        /// The node that opened the journal, then the other replicas.
        package var nodes: String
        /// How many acceptances and outcomes are counted. Unlike `frames`, it reveals skipped frames.
        package var events: Int
        /// Whether the day still has its finished messages.
        package var hasRows: Bool
        /// How many notes are counted. Nil in backups of 0.2.0.
        package var notes: Int?

        package init(frames: Int, nodes: String, events: Int, hasRows: Bool, notes: Int? = nil) {
            self.notes = notes
            self.frames = frames
            self.nodes = nodes
            self.events = events
            self.hasRows = hasRows
        }

        package var nodeNames: [String] { nodes.split(separator: " ").map(String.init) }

        func isBehind(_ other: SegmentPosition) -> Bool { (events, frames) < (other.events, other.frames) }
        func lacksNotes(of other: SegmentPosition) -> Bool { notes ?? .max < other.notes ?? 0 }
    }

    /// The key in the table `journals` of the segment for this node's own complaints (the table `complaints`).
    static let ownComplaintsSegmentKey: Int64 = -1
    /// Marks a segment of complaints. It follows the node's name in the column `journals.nodes`.
    static let complaintsSegmentMarker = "#complaints"

    /// For each day, a stamp that changes whenever its file does. No file is opened.
    package var changeStampsByDay: [Int: String] {
        get throws(DatabaseError) { Dictionary(uniqueKeysWithValues: try files().map { ($0.day, $0.changeStamp) }) }
    }

    /// The positions of a day's segments, keyed by journal id.
    package func segmentPositions(of day: Int) throws(DatabaseError) -> [String: SegmentPosition] {
        try read(day) { file, database throws(DatabaseError) in try database.segmentPositions(of: file) } ?? [:]
    }

    /// The number of the last frame read from each of these journals. Journals that were read to their end are omitted.
    package func lastFrameNumbers(of journals: Set<JournalID>) throws(DatabaseError) -> [String: Int] {
        try fileLock.reading { () throws(DatabaseError) in
            try HistoryWriter.lastFrameNumbers(of: journals, in: directory)
        }
    }

    /// Updates the segment of this node's own complaints, so that peers copy them. Creates the segment if the file lacks it.
    package func updateComplaintsSegment(of day: Int) throws(DatabaseError) {
        _ = try readWithoutLock(day, .write) { _, database throws(DatabaseError) in
            let count = try database.queryInteger("SELECT total(count) FROM complaints")
            let key = Database.Value.integer(MailHistory.ownComplaintsSegmentKey)
            guard try count != database.queryInteger("SELECT frames FROM journals WHERE key = ?", [key]) else { return }
            try database.run(
                """
                INSERT INTO journals VALUES (?, randomblob(16), ?, ?)
                ON CONFLICT (key) DO UPDATE SET frames = excluded.frames
                """,
                [key, .integer(count), .text("\(localNode) \(MailHistory.complaintsSegmentMarker)")])
        }
    }
}

extension Database {
    func segmentPositions(of file: HistoryFile) throws(DatabaseError) -> [String: MailHistory.SegmentPosition] {
        let hasRows = try !flags().contains(.trimmed) && file.hasMessages
        var segments: [String: MailHistory.SegmentPosition] = [:]
        // A complaints segment reports no notes, because its rows' notes are counted in their journals' segments.
        let notes =
            try has(table: "note_sums")
            ? "SELECT total(notes) FROM note_sums WHERE journal = key AND NOT instr(nodes, '\(MailHistory.complaintsSegmentMarker)')"
            : "0"
        // Cancellations are left out, since they can be undone. A copied segment has `frames` 0 until it is complete.
        try run(
            """
            SELECT id, frames, nodes,
                (SELECT total(accepted + delivered + deferred + bounced + suppressed) FROM sums WHERE journal = key),
                (\(notes))
            FROM journals WHERE frames > 0
            """
        ) { row in
            segments[ULID(bytes: row.blob(0)).description] = MailHistory.SegmentPosition(
                frames: Int(row.integer(1)), nodes: row.text(2), events: Int(row.integer(3)), hasRows: hasRows,
                notes: Int(row.integer(4)))
        }
        return segments
    }

    func key(ofSegment id: ULID) throws(DatabaseError) -> Int64? {
        var key: Int64?
        try run("SELECT key FROM journals WHERE id = ?", [.blob(id.bytes)]) { key = $0.integer(0) }
        return key
    }
}
