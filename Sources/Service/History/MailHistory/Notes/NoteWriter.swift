internal import Primitives

/// Writes notes to a day's file and keeps their totals in step with the rows, within the caller's transaction.
struct NoteWriter {
    /// `noted` records each row's
    /// last contribution to `note_sums`, and `uncertain` indexes the rows with such a note.
    static let schema = """
        CREATE TABLE IF NOT EXISTS notes (
            message BLOB NOT NULL, address TEXT NOT NULL, kind TEXT NOT NULL, serial INTEGER NOT NULL, via TEXT NOT NULL,
            happened INTEGER, heard INTEGER, status INTEGER, words TEXT, host TEXT, source TEXT, node TEXT,
            is_superseded INTEGER, PRIMARY KEY (message, address, kind, serial, via)) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS noted (
            row INTEGER PRIMARY KEY, segment INTEGER NOT NULL, contributions BLOB, is_bounced INTEGER, is_clicked INTEGER,
            is_tagged INTEGER);
        CREATE INDEX IF NOT EXISTS by_late_bounce ON noted (row) WHERE is_bounced;
        CREATE INDEX IF NOT EXISTS by_click ON noted (row) WHERE is_clicked;
        CREATE TABLE IF NOT EXISTS uncertain (row INTEGER PRIMARY KEY);
        """
    static let sumsSchema = """
        CREATE TABLE IF NOT EXISTS note_sums (
            journal INTEGER NOT NULL, hour INTEGER NOT NULL, provider TEXT NOT NULL, upstream TEXT NOT NULL,
            user TEXT NOT NULL, cause TEXT NOT NULL, notes INTEGER NOT NULL, counts BLOB, example TEXT,
            PRIMARY KEY (journal, hour, provider, upstream, user, cause)) WITHOUT ROWID;
        """
    private static let fillDetailsSQL =
        "happened = ?6, host = ?10, source = ?11, node = ?12 WHERE node = '' AND ?12 <> ''"
    private static let keepLatestSQL = """
        happened = ?6, heard = ?7, status = ?8, words = ?9, host = ?10, source = ?11, node = iif(node = '', ?12, node)
        WHERE node = '' AND ?12 <> '' OR ?12 <> '' AND (?6, ?7, ?9) > (happened, heard, words)
        """

    private let database: Database
    private let classifier: RowClassifier
    /// The highest message id that has a note. Newer messages need no lookup.
    private var highestMessageIDWithNote = ULID.zero
    private var recipientsWithNewNotes: Set<MailNote.RecipientKey> = []
    /// Set to false while storing rows that the totals may already include.
    var updatesTotals = true

    init(_ database: Database, _ classifier: RowClassifier) throws(DatabaseError) {
        (self.database, self.classifier) = (database, classifier)
        try database.run("SELECT max(message) FROM notes") { highestMessageIDWithNote = ULID(bytes: $0.blob(0)) }
    }

    mutating func add(_ note: MailNote, on subject: MailNote.RecipientKey) throws(DatabaseError) {
        // A note from an older release's event lacks some details. Fill them in when that release's feedback file is imported.
        // Of an upstream's deferrals, keep the latest.
        try database.run(
            """
            INSERT INTO notes VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
            ON CONFLICT DO UPDATE SET \(note.kind == .deferred ? Self.keepLatestSQL : Self.fillDetailsSQL)
            """, [.blob(subject.message.ulid.bytes), .text(subject.address)] + note.columnValues)
        if database.changedRowCount > 0 { recipientsWithNewNotes.insert(subject) }
        highestMessageIDWithNote = max(highestMessageIDWithNote, subject.message.ulid)
    }

    /// Updates the note totals for recipients with new notes and for `written`, whose rows must be in the file already.
    mutating func updateTotals(_ written: [RowWriter.Entry]) throws(DatabaseError) {
        if highestMessageIDWithNote != .zero {
            for entry in written where entry.row.id.ulid <= highestMessageIDWithNote {
                recipientsWithNewNotes.insert(entry.row.recipientKey)
            }
        }
        var totals: [Int64: [SumKey: (counts: NoteCounts, example: String)]] = [:]
        func count(_ contributions: [NoteContribution], of row: MailRow, in journal: Int64, times factor: Int) {
            for one in contributions where updatesTotals {
                var key = classifier.key(of: row)
                (key.upstream, key.cause) = (one.upstream, one.cause)
                totals[journal, default: [:]][key, default: (NoteCounts(), "")].counts.add(one.counts, times: factor)
                if !one.exampleReply.isEmpty { totals[journal]?[key]?.example = one.exampleReply }
            }
        }
        for subject in recipientsWithNewNotes {
            let notes = try database.notes(on: subject)
            for (key, journal, var row) in notes.isEmpty ? [] : try database.rows(of: subject) {
                row.notes = notes
                try database.run("SELECT contributions, segment FROM noted WHERE row = ?", [.integer(key)]) {
                    count(NoteContribution.decode($0.blob(0)), of: row, in: $0.integer(1), times: -1)
                }
                let contributions = row.noteContributions(classifier)
                count(contributions, of: row, in: journal, times: 1)
                if updatesTotals, let complaint = notes.first(where: \.isUncountedComplaint) {
                    let provider = classifier.provider(of: row.domain)
                    try database.count(complaint: complaint, of: row, at: (key, journal), provider: provider)
                }
                if notes.contains(where: { $0.kind == .uncertain }) {
                    try database.run("REPLACE INTO uncertain VALUES (?)", [.integer(key)])
                }
                let flags = [row.lateBounce != nil, !row.notes(.clicked).isEmpty, row.isTagged]
                try database.run(
                    "REPLACE INTO noted VALUES (?, ?, ?, ?, ?, ?)",
                    [.integer(key), .integer(journal), .blob(NoteContribution.encode(contributions))]
                        + flags.map { .integer($0 ? 1 : 0) })
            }
        }
        recipientsWithNewNotes = []
        for (journal, lines) in totals {
            for (key, line) in lines { try database.add(line.counts, example: line.example, key, journal: journal) }
        }
    }
}

extension Database {
    /// The rows of one address in one message. It uses the recipient index, because a message can have 50,000 rows.
    func rows(of subject: MailNote.RecipientKey) throws(DatabaseError) -> [(key: Int64, journal: Int64, row: MailRow)] {
        let (local, domain) = subject.address.split(atLast: "@") ?? (subject.address, "")
        let keys = RowKey.keys(at: subject.message.ulid.time)
        var (rows, places) = ([MailRow](), [(key: Int64, journal: Int64)]())
        try run(
            """
            SELECT \(MailRow.columns), key, journal FROM mail INDEXED BY by_recipient
            WHERE domain = (SELECT key FROM names WHERE text = ?) AND local = ? AND key BETWEEN ? AND ? AND id = ?
            """,
            [
                .text(domain), .text(local), .integer(keys.lowerBound), .integer(keys.upperBound),
                .blob(subject.message.ulid.bytes),
            ]
        ) { row in
            rows.append(MailRow(row, recipient: UInt32(row.integer(17) & 0xffff)))
            places.append((row.integer(17), row.integer(18)))
        }
        try resolveNames(in: &rows)
        return zip(places, rows).map { ($0.key, $0.journal, $1) }
    }

    /// Adds to a segment's totals of notes.
    func add(_ added: NoteCounts, example: String, _ key: SumKey, journal: Int64) throws(DatabaseError) {
        let place = key.conditionValues(in: journal)
        var (counts, example) = (added, example)
        try run("DELETE FROM note_sums WHERE \(SumKey.matchConditionSQL) RETURNING counts, example", place) {
            counts.add(NoteCounts(encoded: $0.blob(0)))
            if example.isEmpty { example = $0.text(1) }
        }
        guard !counts.isEmpty else { return }
        try run(
            "INSERT INTO note_sums VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
            place + [.integer(Int64(counts[.notes])), .blob(counts.encoded), .textOrNull(example)])
    }
}
