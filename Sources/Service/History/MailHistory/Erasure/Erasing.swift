package import Primitives
internal import SMTP

/// Erasure has two steps: `erase` deletes rows, which hides them from queries, and `rewriteAfterErasure` rewrites each
/// changed file, because SQLite leaves deleted bytes in the search index, in its log and in the unused parts of pages.
extension MailHistory {
    /// The days that have a file, newest first.
    package var days: [Int] {
        get throws(DatabaseError) { try files().map(\.day) }
    }

    /// Erases an address as recipient and as sender, and wherever it is quoted. Returns how many rows had it.
    ///
    /// - Parameter progress: Gets the fraction of the days that are done.
    package func erase(_ address: String, at time: WallTime, key: String? = nil, progress: (Double) -> Void = { _ in })
        throws(DatabaseError) -> Int
    {
        try erasures.load()
        try erasures.add([erasures.entry(for: address, at: time, key: key)])
        try removeRewriteLeftovers()
        var count = 0
        let spellings = spellings(of: address)
        let days = try days
        for (index, day) in days.enumerated() {
            defer { progress(Double(index + 1) / Double(days.count)) }
            for spelling in spellings {
                let erased = try readWithoutLock(day, .write) { file, database throws(DatabaseError) in
                    // Erase regardless of the acceptance time, because another node's clock may be ahead.
                    try DayErasure(file, database).erase(spelling, at: time, until: nil)
                }
                count += erased ?? 0
            }
            // An international domain has further spellings, such as with decomposed letters. Only the hash finds those.
            if spellings.count > 1 { try applyErasures(to: day) }
        }
        return count
    }

    /// Applies erasures for which only the address hash is known: those from other nodes, and those that a crash interrupted.
    package func applyErasures(to day: Int) throws(DatabaseError) {
        _ = try readWithoutLock(day, .write) { file, database throws(DatabaseError) in
            let erasure = DayErasure(file, database)
            for (address, time) in try erasure.addresses(in: erasures) where RowKey.day(of: time) >= day {
                _ = try erasure.erase(address, at: time, until: time)
            }
        }
    }

    package func needsRewriteAfterErasure(_ day: Int) throws(DatabaseError) -> Bool {
        try readWithoutLock(day, .read) { _, database throws(DatabaseError) in
            try database.flags().contains(.needsRewrite)
        }
            == true
    }

    package func rewriteAfterErasure(_ day: Int) throws(DatabaseError) {
        guard let file = file(of: day) else { return }
        try rewrite(file, keeping: file.hasMessages ? .all : .none)
    }
}

/// Erases addresses in one file.
private struct DayErasure {
    private let file: HistoryFile
    private let database: Database

    init(_ file: HistoryFile, _ database: Database) {
        self.file = file
        self.database = database
    }

    /// The erased addresses that occur in the file, with the times of their erasure.
    func addresses(in erasures: Erasures) throws(DatabaseError) -> [(String, WallTime)] {
        var queries = ["SELECT example FROM sums", "SELECT user FROM sums", "SELECT user FROM complaints"]
        if file.hasMessages {
            queries += [
                "SELECT text FROM names",
                """
                SELECT local || '@' || (SELECT text FROM names WHERE key = domain)
                FROM (SELECT DISTINCT domain, local FROM mail)
                """,
                "SELECT reply FROM mail WHERE instr(reply, '@')", "SELECT subject FROM mail WHERE instr(subject, '@')",
            ]
        }
        if try database.has(table: "note_sums") { queries.append("SELECT example FROM note_sums") }
        if try database.hasNotes() {
            queries += ["SELECT DISTINCT address FROM notes", "SELECT words FROM notes WHERE instr(words, '@')"]
        }
        // Use bytes as keys, to compare as SQLite does. Swift strings treat composed and decomposed letters as equal.
        var found: [[UInt8]: WallTime] = [:]
        for query in queries {
            try database.run(query) { row in
                for address in Erasures.addressCandidates(in: row.text(0)) {
                    if let time = erasures.erasureTime(of: address) { found[Array(address.lowercased().utf8)] = time }
                }
            }
        }
        return found.map { (String(decoding: $0.key, as: UTF8.self), $0.value) }
    }

    /// - Parameter until: Mail that was accepted after this time is kept.
    func erase(_ address: String, at time: WallTime, until: WallTime?) throws(DatabaseError) -> Int {
        var count = 0
        try database.transaction { () throws(DatabaseError) in
            let before = try database.queryInteger("SELECT total_changes()")
            let hour = Database.Value.integer(until.map { $0.milliseconds / 3_600_000 } ?? .max)
            for table in ["sums", "note_sums"] where try database.has(table: table) {
                try database.run(
                    "UPDATE \(table) SET example = NULL WHERE hour <= ? AND example GLOB ?",
                    [hour, .containing(address)])
            }
            for table in ["sums", "note_sums", "complaints", "complaint_copies"] where try database.has(table: table) {
                try database.run(
                    "UPDATE OR IGNORE \(table) SET user = ? WHERE hour <= ? AND lower(user) = ?",
                    [.text(Erasures.pseudonym(time)), hour, .text(address)])
            }
            if file.hasMessages { count = try eraseRows(address, at: time, until: until) }
            if try database.queryInteger("SELECT total_changes()") > before { try database.add(flags: .needsRewrite) }
        }
        return count
    }

    /// Removes the address from the notes, without changing the totals that were computed from them.
    private func eraseNotes(
        _ address: String, until: WallTime?, ofRows isOwn: String, _ values: [Database.Value]
    ) throws(DatabaseError) {
        try database.run("DELETE FROM noted WHERE row IN (SELECT key FROM mail WHERE \(isOwn))", values)
        try database.run(
            """
            DELETE FROM notes WHERE message IN (
                SELECT id FROM mail WHERE \(isOwn) AND sender = (SELECT key FROM names WHERE text = ?1))
            """, values)
        let last = ULID(high: until.map { UInt64(clamping: $0.milliseconds) << 16 | 0xffff } ?? .max, low: .max)
        try database.run("DELETE FROM notes WHERE message <= ? AND address = ?", [.blob(last.bytes), .text(address)])
        try database.run(
            "UPDATE notes SET words = '' WHERE message <= ? AND instr(words, '@') AND words GLOB ?",
            [.blob(last.bytes), .containing(address)])
    }

    /// Deleted rows stop appearing in searches at once, but their words stay in the full-text index until
    /// `rewriteAfterErasure` rebuilds it.
    private func eraseRows(_ address: String, at time: WallTime, until: WallTime?) throws(DatabaseError) -> Int {
        let (local, domain) = address.split(atLast: "@") ?? (address, "")
        var isDue = "1"
        if let until, RowKey.day(of: until) == file.day {
            isDue = "key < \(RowKey.lowestKey(at: until) + RowKey.lowestKey(at: WallTime(milliseconds: 1)))"
        }
        let isOwn = """
            \(isDue) AND (sender = (SELECT key FROM names WHERE text = ?1)
                OR domain = (SELECT key FROM names WHERE text = ?2) AND local = ?3)
            """
        let values: [Database.Value] = [.text(address), .text(domain), .text(local)]
        if try database.hasNotes() { try eraseNotes(address, until: until, ofRows: isOwn, values) }
        try database.run("DELETE FROM mail WHERE state NOT IN (0, 2, 3) AND \(isOwn)", values)
        var count = database.changedRowCount
        // Unfinished messages have yet to be counted, so their rows stay, without the address.
        try database.run(
            """
            UPDATE mail SET local = '\(Erasures.erasedLocalPart)', size = 0, message_id = NULL, message_hash = NULL,
                subject = NULL, reply = NULL WHERE \(isOwn)
            """, values)
        count += database.changedRowCount
        // ?2 ("@domain") is tested before ?1 (the whole address): SQLite finds a literal "@" much faster than a character class.
        let quotes = ["reply", "subject", "message_id"].map { "\($0) GLOB ?2 AND \($0) GLOB ?1" }
        // Clear each hash together with the text that it was computed from.
        var checksums = "message_hash = iif(message_id GLOB ?1, NULL, message_hash)"
        if try database.hasQueueIDHashes() {
            checksums += ", queue_hash = iif(reply GLOB ?1 OR message_id GLOB ?1, NULL, queue_hash)"
        }
        try database.run(
            """
            UPDATE mail SET reply = iif(reply GLOB ?1, NULL, reply), subject = iif(subject GLOB ?1, NULL, subject),
                message_id = iif(message_id GLOB ?1, NULL, message_id), \(checksums)
            WHERE \(isDue) AND (\(quotes.joined(separator: " OR ")))
            """, [.containing(address), .containing("@" + domain)])
        var keys: [Int64] = []
        try database.run("SELECT key FROM names WHERE lower(text) = ?", [.text(address)]) { keys.append($0.integer(0)) }
        for key in keys {
            for (column, name) in [("sender", Erasures.erasedLocalPart), ("user", Erasures.pseudonym(time))] {
                try database.run("INSERT OR IGNORE INTO names (text) VALUES (?)", [.text(name)])
                try database.run(
                    "UPDATE mail SET \(column) = (SELECT key FROM names WHERE text = ?) WHERE \(column) = ? AND \(isDue)",
                    [.text(name), .integer(key)])
            }
            try database.run(
                "DELETE FROM names WHERE key = ?1 AND NOT EXISTS (SELECT 1 FROM mail WHERE sender = ?1 OR user = ?1)",
                [.integer(key)])
        }
        return count
    }
}

extension Database.Value {
    /// A GLOB pattern that matches this text anywhere, in upper or lower case. SQLite's `lower` handles only ASCII.
    static func containing(_ text: String) -> Database.Value {
        let classes = text.unicodeScalars.map { scalar in
            let others = [scalar.properties.lowercaseMapping, scalar.properties.uppercaseMapping]
                .filter { $0.unicodeScalars.count == 1 && !$0.unicodeScalars.contains(scalar) }
            if !others.isEmpty { return "[\(scalar)\(others.joined())]" }
            return "*?[".unicodeScalars.contains(scalar) ? "[\(scalar)]" : String(scalar)
        }
        return .text("*" + classes.joined() + "*")
    }
}
