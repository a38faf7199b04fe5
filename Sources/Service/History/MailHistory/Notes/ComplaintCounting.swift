internal import Primitives

/// Every node that has a complaint's row and note counts it, so the count survives as long as the note does. The complaints about
/// one journal's mail form a segment, whose id all nodes derive alike. 0.5.0 copies and counts such segments too.
extension Database {
    /// Counts the complaint about this row, unless it is counted already. Call it within a transaction.
    ///
    /// - Parameter place: The keys of the row and of its journal.
    func count(complaint: MailNote, of row: MailRow, at place: (row: Int64, journal: Int64), provider: String)
        throws(DatabaseError)
    {
        guard !row.isComplaint,
            try queryInteger("SELECT count(*) FROM complaint_marks WHERE key = ?", [.integer(place.row)]) == 0
        else { return }
        var id = ULID.zero
        try run("SELECT id FROM journals WHERE key = ?", [.integer(place.journal)]) { id = ULID(bytes: $0.blob(0)) }
        let segment = try queryInteger(
            """
            INSERT INTO journals (id, frames, nodes) VALUES (?1, 1, ?2)
            ON CONFLICT (id) DO UPDATE SET frames = frames + 1, nodes = iif(nodes = '', ?2, nodes) RETURNING key
            """,
            [.blob(id.complaintSegmentID.bytes), .text("\(complaint.node) \(MailHistory.complaintsSegmentMarker)")])
        try run("INSERT INTO complaint_marks VALUES (?, ?)", [.integer(place.row), .integer(segment)])
        try run(
            "INSERT INTO complaint_copies VALUES (?, ?, ?, ?, ?, 1) ON CONFLICT DO UPDATE SET count = count + 1",
            [.integer(segment), .integer(Int64(row.hour)), .text(provider), .text(row.upstream), .text(row.user)])
    }
}

extension ULID {
    /// A journal's id with the top bit of its time set. A row that was copied with its complaint has that segment as its journal,
    /// and so leads to the same id.
    fileprivate var complaintSegmentID: ULID { ULID(high: high | 1 << 63, low: low) }
}

extension MailNote {
    /// Ends the `source` of a complaint that its receiver has not counted in a segment of its own, as releases up to 0.5.0 do.
    /// They preserve that field, but would drop a new one.
    package static let uncountedSuffix = "-uncounted"

    var isUncountedComplaint: Bool { kind == .complained && source.hasSuffix(MailNote.uncountedSuffix) }
}
