package import Primitives

/// A segment's totals, as sent to another node.
///
/// They are read before the segment's rows and stored after them. An interrupted copy therefore leaves the segment's position
/// unchanged, and is simply repeated.
package struct SegmentTotals: Codable, Hashable, Sendable {
    struct Line: Codable, Hashable, Sendable {
        var key: SumKey
        /// Accepted, delivered, deferred, bounced, suppressed, cancelled; or only the number of complaints.
        var counts: [Int32]
        var delays: [UInt8] = []
        var example = ""
        /// Only in the lines of `notes`.
        var noted: NoteCounts?
    }

    package var journal: String
    package var position: MailHistory.SegmentPosition
    var sums: [Line] = []
    var complaints: [Line] = []
    /// The note totals. Older backups lack them.
    var notes: [Line]?
    /// The totals count no row with a higher key.  Older backups lack it.
    package var lastRowKey: Int64?
}

/// A page of segment rows, as sent to another node.
package struct SegmentRows: Codable, Hashable, Sendable {
    struct Row: Codable, Hashable, Sendable {
        var journal: String
        /// The segment that has a complaint about this row.
        var complaint: String?
        var id: String
        /// Local part, domain, sender, user, Message-ID, subject, upstream, reply.
        var texts: [String]
        /// Recipient, size, state, delay, code, tries, was deferred, is a report.
        var numbers: [Int64]
        var notes: [MailNote]?
        /// Backups and peers have the kinds of notes that 0.4.0 added in this separate list.
        var newerNotes: [MailNote]?
        /// Notes of the kind `list`. 0.5.0 cannot decode that kind, but ignores this key.
        var listNotes: [MailNote]?

        var allNotes: [MailNote] {
            [notes, newerNotes, listNotes].flatMap { (part: [MailNote]?) -> [MailNote] in part ?? [] }
        }
    }

    var rows: [Row] = []
    /// The key after which the next page begins; nil on the last page.
    package var next: Int64?

    package var count: Int { rows.count }
}

extension MailHistory {
    /// No further segment is added to a response once it has this many lines.
    private static let totalsLinesPerResponse = 10_000
    private static let noteBytesPerPage = 256 << 10

    // MARK: Sending

    /// The totals of as many of these segments as fit in one response, in the given order.
    package func totals(of journals: [ULID], day: Int) throws(DatabaseError) -> [SegmentTotals] {
        try read(day) { file, database throws(DatabaseError) -> [SegmentTotals] in
            // Read positions and totals from one snapshot. Closing the connection ends the transaction.
            try database.run("BEGIN")
            let positions = try database.segmentPositions(of: file)
            let lastRowKey = file.hasMessages ? try database.queryInteger("SELECT max(key) FROM mail") : nil
            var (all, lines) = ([SegmentTotals](), 0)
            for journal in journals where lines < MailHistory.totalsLinesPerResponse {
                guard let position = positions[journal.description], let key = try database.key(ofSegment: journal)
                else { continue }
                var totals = SegmentTotals(journal: journal.description, position: position, lastRowKey: lastRowKey)
                try totals.read(key, from: database)
                lines += totals.sums.count + totals.complaints.count + (totals.notes?.count ?? 0)
                all.append(totals)
            }
            return all
        } ?? []
    }

    /// Returns one page of the segments' rows, or nil if the day's file is missing or damaged, or lacks one of the segments.
    package func rows(of journals: [ULID], day: Int, after: Int64, limit: Int) throws(DatabaseError) -> SegmentRows? {
        try read(day) { file, database throws(DatabaseError) -> SegmentRows? in
            guard file.hasMessages else { return SegmentRows() }
            var ids: [Int64: String] = [:]
            for journal in journals {
                // The file may have been replaced since the peer read the totals, and then has only some of their rows.
                guard let key = try database.key(ofSegment: journal),
                    try database.queryInteger("SELECT frames FROM journals WHERE key = ?", [.integer(key)]) > 0
                else { return nil }
                ids[key] = journal.description
            }
            let keys = ids.keys.map(String.init).joined(separator: ",")
            let mark =
                try database.has(table: "complaint_marks")
                ? "(SELECT journal FROM complaint_marks WHERE complaint_marks.key = mail.key)" : "NULL"
            var rows: [MailRow] = []
            var segments: [(journal: String, complaint: String?, key: Int64)] = []
            try database.run(
                """
                SELECT \(MailRow.columns), key, journal, iif(is_complaint, \(MailHistory.ownComplaintsSegmentKey), \(mark)) AS complaint
                FROM mail WHERE key > ? AND (journal IN (\(keys)) OR complaint IN (\(keys))) ORDER BY key LIMIT \(limit)
                """, [.integer(after)]
            ) { row in
                let key = row.integer(17)
                let complaint = row.isNull(19) ? nil : ids[row.integer(19)]
                rows.append(MailRow(row, recipient: UInt32(truncatingIfNeeded: key & 0xffff)))
                segments.append((ids[row.integer(18)] ?? complaint ?? "", complaint, key))
            }
            try database.resolveNames(in: &rows)
            try database.addNotes(to: &rows, forCopy: true)
            // Limit the page by the size of its notes too, because they can be numerous and long.
            var room = MailHistory.noteBytesPerPage
            let count = rows.prefix { row in
                defer { room -= row.notes.reduce(0) { $0 + 200 + $1.text.utf8.count } }
                return room > 0
            }.count
            return SegmentRows(
                rows: zip(rows.prefix(count), segments).map {
                    SegmentRows.Row($0, journal: $1.journal, complaint: $1.complaint)
                },
                next: rows.count == limit || count < rows.count ? segments.prefix(count).last?.key : nil)
        } ?? nil
    }

    // MARK: Receiving

    /// Replaces the totals of local segments that are behind these copies. Store the rows first, with `HistoryWriter.store`.
    ///
    /// - Parameters:
    ///   - isExpired: Whether the day is beyond the retention period.
    ///   - hasRows: False if rows were left out.
    package func store(_ segments: [SegmentTotals], day: Int, isExpired: Bool, hasRows: Bool) throws(DatabaseError) {
        let file = file(of: day) ?? HistoryFile(day: day, hasMessages: !isExpired, in: directory)
        let database = try Database(file.path, .create)
        if file.hasMessages { try database.execute("PRAGMA journal_mode = WAL;") }
        try database.execute("PRAGMA synchronous = FULL;")
        try database.transaction { () throws(DatabaseError) in
            try DayFile.createTables(in: database, withMessages: file.hasMessages)
            let existing = try database.segmentPositions(of: file)
            for segment in segments where existing[segment.journal]?.isBehind(segment.position) ?? true {
                try segment.write(to: database, erasures)
                if !hasRows || !segment.position.hasRows { try database.add(flags: .trimmed) }
            }
            // Notes were copied with the rows, but their totals still differ if either node has dropped rows.
            let stored = try database.segmentPositions(of: file)
            for segment in segments where stored[segment.journal]?.lacksNotes(of: segment.position) == true {
                try segment.writeNotes(to: database, erasures)
            }
        }
    }
}

extension DatabaseError {
    private static let sqliteMismatch: Int32 = 20

    static func malformed(_ what: String) -> DatabaseError {
        DatabaseError(code: sqliteMismatch, description: "another node sent malformed history: \(what)")
    }

    package var isMalformedHistory: Bool { code == Self.sqliteMismatch }
}

extension SegmentTotals {
    fileprivate mutating func read(_ key: Int64, from database: Database) throws(DatabaseError) {
        if try database.has(table: "note_sums") {
            notes = []
            try database.run(
                "SELECT hour, provider, upstream, user, cause, counts, example FROM note_sums WHERE journal = ?",
                [.integer(key)]
            ) {
                notes?.append(
                    Line(key: SumKey($0), counts: [], example: $0.text(6), noted: NoteCounts(encoded: $0.blob(5))))
            }
        }
        try database.run(
            "SELECT hour, provider, upstream, user, cause, \(OutcomeSums.columns) FROM sums WHERE journal = ?",
            [.integer(key)]
        ) { row in
            let counts = (5...10).map { Int32(clamping: row.integer($0)) }
            sums.append(Line(key: SumKey(row), counts: counts, delays: row.blob(11), example: row.text(12)))
        }
        let isOwn = key == MailHistory.ownComplaintsSegmentKey
        guard try database.has(table: "complaint_copies") || isOwn else { return }
        let source = isOwn ? "complaints" : "complaint_copies WHERE journal = \(key)"
        try database.run("SELECT hour, provider, upstream, user, '', count FROM \(source)") { row in
            complaints.append(Line(key: SumKey(row), counts: [Int32(clamping: row.integer(5))]))
        }
    }

    private var validHourRange: Range<Int> { 0..<(1 << 32) }

    fileprivate func writeNotes(to database: Database, _ erasures: Erasures) throws(DatabaseError) {
        guard let notes, notes.allSatisfy({ validHourRange.contains($0.key.hour) }), let id = ULID(text: journal),
            let key = try database.key(ofSegment: id)
        else { throw .malformed("the notes of \(journal)") }
        try database.run("DELETE FROM note_sums WHERE journal = ?", [.integer(key)])
        for line in notes.map({ $0.redacted(erasures) }) {
            try database.add(line.noted ?? NoteCounts(), example: line.example, line.key, journal: key)
        }
    }

    fileprivate func write(to database: Database, _ erasures: Erasures) throws(DatabaseError) {
        guard let id = ULID(text: journal), position.frames >= 0,
            sums.allSatisfy({ $0.counts.count == 6 && validHourRange.contains($0.key.hour) }),
            complaints.allSatisfy({ $0.counts.count == 1 && validHourRange.contains($0.key.hour) })
        else { throw .malformed("the totals of \(journal)") }
        try database.run(
            """
            INSERT INTO journals (id, frames, nodes) VALUES (?, ?, ?)
            ON CONFLICT (id) DO UPDATE SET frames = excluded.frames, nodes = excluded.nodes
            """, [.blob(id.bytes), .integer(Int64(position.frames)), .text(position.nodes)])
        guard let key = try database.key(ofSegment: id) else { throw .malformed("the id \(journal)") }
        try database.run("DELETE FROM sums WHERE journal = ?", [.integer(key)])
        for line in sums.map({ $0.redacted(erasures) }) {
            var sums = OutcomeSums()
            let counts = line.counts.map(Int.init)
            (sums.accepted, sums.delivered, sums.deferred) = (counts[0], counts[1], counts[2])
            (sums.bounced, sums.suppressed, sums.cancelled) = (counts[3], counts[4], counts[5])
            sums.delays.add(encoded: line.delays)
            sums.exampleReply = line.example
            try database.add(sums, line.key, journal: key)
        }
        // The segment can hold this node's own complaints, if a power failure lost the latest ones and a peer had copied them.
        let isOwn = key == MailHistory.ownComplaintsSegmentKey
        try database.execute(isOwn ? "DELETE FROM complaints" : "DELETE FROM complaint_copies WHERE journal = \(key)")
        for line in complaints.map({ $0.redacted(erasures) }) {
            try database.run(
                """
                INSERT INTO \(isOwn ? "complaints VALUES (" : "complaint_copies VALUES (\(key), ")?, ?, ?, ?, ?)
                ON CONFLICT DO UPDATE SET count = count + excluded.count
                """,
                [
                    .integer(Int64(line.key.hour)), .text(line.key.provider), .text(line.key.upstream),
                    .text(line.key.user), .integer(Int64(line.counts[0])),
                ])
        }
    }
}

extension SegmentTotals.Line {
    fileprivate func redacted(_ erasures: Erasures) -> Self {
        let time = WallTime(milliseconds: Int64(key.hour) * 3_600_000)
        var line = self
        line.key.user = erasures.redacted(user: key.user, at: time)
        line.example = erasures.redacted(example, at: time)
        return line
    }
}

extension SegmentRows.Row {
    fileprivate init(_ row: MailRow, journal: String, complaint: String?) {
        let older = row.notes.filter { $0.kind != .uncertain && $0.kind != .list }
        let (newer, lists) = (row.notes(.uncertain), row.notes(.list))
        self.init(
            journal: journal, complaint: complaint, id: row.id.description,
            texts: [
                row.localPart, row.domain, row.sender, row.user, row.messageID, row.subject, row.upstream, row.reply,
            ],
            numbers: [
                Int64(row.recipientIndex), Int64(clamping: row.size), Int64(row.state.rawValue), row.delay.milliseconds,
                Int64(row.code), Int64(row.tries), row.wasDeferred ? 1 : 0, row.isGeneratedDSN ? 1 : 0,
            ], notes: older.isEmpty ? nil : older, newerNotes: newer.isEmpty ? nil : newer,
            listNotes: lists.isEmpty ? nil : lists)
    }

    /// The decoded row; nil if it is malformed.
    var mailRow: MailRow? {
        guard let id = ULID(text: id), texts.count == 8, numbers.count == 8,
            let recipient = UInt16(exactly: numbers[0]), let size = UInt64(exactly: numbers[1]),
            let state = MailRow.State(rawValue: Int(numbers[2])), (0..<1 << 42).contains(numbers[3]),
            let tries = UInt32(exactly: numbers[5])
        else { return nil }
        return MailRow(
            id: MessageID(id), recipientIndex: UInt32(recipient), localPart: texts[0], domain: texts[1],
            sender: texts[2],
            user: texts[3], size: size, messageID: texts[4], subject: texts[5], state: state, upstream: texts[6],
            changedAt: id.time + .milliseconds(numbers[3]), code: Int(numbers[4]), reply: texts[7], tries: tries,
            wasDeferred: numbers[6] == 1, isGeneratedDSN: numbers[7] == 1)
    }
}
