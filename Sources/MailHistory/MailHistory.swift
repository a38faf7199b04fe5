internal import Glibc
package import Primitives

/// What became of mail, on this node's disk: a file for each day (`architecture.md`, 'History').
///
/// `HistoryWriter` writes it from the journals; this type answers queries, erases and expires. Its functions block.
package struct MailHistory: Sendable {
    package struct Limits: Hashable, Sendable {
        /// How long messages are kept; nil: there is no history.
        package var retention: Duration? = .days(30)
        package var size = ByteCount.gibibytes(20)
        package var hasSubjects = false
        package init() {}
    }

    /// Sums are kept for 13 months: a report of one month can be compared with the same month of the year before.
    static let sumsFor = 397
    /// Of a search.
    private static let timeout = Duration.seconds(5)

    private let directory: String
    private let me: String

    package init(directory: String, node: String) {
        self.directory = directory
        me = node
    }

    package static func day(of time: WallTime) -> Int { RowKey.day(of: time) }

    // MARK: Files

    private struct File {
        var day: Int
        var path: String
        var hasMessages: Bool
    }

    /// The newest first.
    private func files() -> [File] {
        guard let folder = opendir(directory) else { return [] }
        defer { closedir(folder) }
        var files: [File] = []
        while let entry = readdir(folder) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            let hasMessages = name.hasPrefix("mail-")
            guard name.hasSuffix(".db"), hasMessages || name.hasPrefix("sums-"),
                let time = WallTime(rfc3339: "\(name.dropFirst(5).dropLast(3))T00:00:00.000Z")
            else { continue }
            files.append(File(day: RowKey.day(of: time), path: "\(directory)/\(name)", hasMessages: hasMessages))
        }
        return files.sorted { $0.day > $1.day }
    }

    /// The oldest day with messages.
    package var begin: WallTime? {
        files().last { $0.hasMessages }.map { WallTime(milliseconds: Int64($0.day) * RowKey.day) }
    }

    package var size: ByteCount {
        ByteCount(bytes: files().reduce(0) { $0 + MailHistory.size(of: $1.path) })
    }

    private static func size(of path: String) -> UInt64 {
        ["", "-wal"].reduce(0) { sum, end in
            var status = stat()
            return stat(path + end, &status) == 0 ? sum + UInt64(status.st_size) : sum
        }
    }

    private static func remove(_ path: String) {
        for end in ["", "-wal", "-shm"] { unlink(path + end) }
    }

    // MARK: Questions

    package func find(_ query: MailQuery) throws(DatabaseError) -> MailFindings {
        var findings = MailFindings()
        let (first, last) = (RowKey.day(of: query.since), RowKey.day(of: query.until))
        let began = ContinuousClock.now
        for file in files() where file.hasMessages && (first...max(first, last)).contains(file.day) {
            if let ids = query.ids,
                file.day < RowKey.day(of: ids.lowerBound.time) || file.day > RowKey.day(of: ids.upperBound.time)
            {
                continue
            }
            let left = MailHistory.timeout - began.duration(to: .now)
            do throws(DatabaseError) {
                let search = try DaySearch(file.path, day: file.day, within: left)
                findings.rows += try search.find(query, limit: query.limit - findings.rows.count)
            } catch {
                guard error.isInterrupted else { throw error }
                findings.endedAt = WallTime(milliseconds: Int64(file.day + 1) * RowKey.day)
                break
            }
            guard findings.rows.count < query.limit else { break }
        }
        return findings
    }

    package func report(_ query: ReportQuery) throws(DatabaseError) -> ReportSums {
        var report = ReportSums()
        let days = RowKey.day(of: query.since)...max(RowKey.day(of: query.since), RowKey.day(of: query.until))
        for file in files() where days.contains(file.day) {
            try DayReport(file.path, day: file.day, hasMessages: file.hasMessages).add(query, me: me, to: &report)
        }
        return report
    }

    /// How far a journal was read, and who has it.
    package struct Position: Codable, Hashable, Sendable {
        package var frames: Int
        package var nodes: String
    }

    /// Of each journal in each day's file: `DAY.JOURNAL`. A node that was away when a journal came to its end may never have had its
    /// last frames, and one with a new disk has none.
    package func positions(since: WallTime, until: WallTime) throws(DatabaseError) -> [String: Position] {
        var positions: [String: Position] = [:]
        let days = RowKey.day(of: since)...max(RowKey.day(of: since), RowKey.day(of: until))
        for file in files() where days.contains(file.day) {
            try Database(file.path, .read).run("SELECT id, frames, nodes FROM journals") { row in
                positions[MailHistory.position(file.day, row.blob(0))] = Position(
                    frames: Int(row.integer(1)), nodes: row.text(2))
            }
        }
        return positions
    }

    static func position(_ day: Int, _ journal: [UInt8]) -> String { "\(day).\(ULID(bytes: journal))" }

    /// All recipients of these messages.
    package func find(_ ids: [ULID]) throws(DatabaseError) -> [MailRow] {
        var rows: [MailRow] = []
        let byDay = Dictionary(grouping: ids) { RowKey.day(of: $0.time) }
        for file in files() where file.hasMessages {
            guard let ids = byDay[file.day] else { continue }
            let search = try DaySearch(file.path, day: file.day, within: MailHistory.timeout)
            for id in ids {
                var query = MailQuery()
                query.ids = id...id
                rows += try search.find(query, limit: 10_000)
            }
        }
        return rows
    }

    // MARK: Less

    /// Replaces the local part of an erased address.
    static let erased = "erased"

    /// Erases an address, as recipient and as sender. Returns how many rows had it.
    package func erase(_ address: String) throws(DatabaseError) -> Int {
        let address = address.lowercased()
        let (local, domain) = address.split(atLast: "@") ?? (address, "")
        var count = 0
        for file in files() {
            let database = try Database(file.path, .write)
            try database.execute("PRAGMA secure_delete = ON;")
            try database.transaction { () throws(DatabaseError) in
                try database.run("UPDATE sums SET example = NULL WHERE instr(lower(example), ?) > 0", [.text(address)])
                guard file.hasMessages else { return }
                let chosen = """
                    (sender = (SELECT key FROM names WHERE text = ?1)
                        OR domain = (SELECT key FROM names WHERE text = ?2) AND local = ?3)
                    """
                let values: [Database.Value] = [.text(address), .text(domain), .text(local)]
                try database.run(
                    """
                    INSERT INTO subjects (subjects, rowid, subject)
                    SELECT 'delete', key, subject FROM mail WHERE subject IS NOT NULL AND \(chosen)
                    """, values)
                // Unfinished messages are still to be counted: their rows stay, without the address.
                try database.run(
                    """
                    UPDATE mail SET local = '\(MailHistory.erased)', message_id = NULL, message_hash = NULL, subject = NULL,
                        reply = NULL WHERE state IN (0, 2, 3) AND \(chosen)
                    """, values)
                count += database.changes
                try database.run("DELETE FROM mail WHERE \(chosen)", values)
                count += database.changes
                // Replies to other messages may quote the address.
                try database.run(
                    "UPDATE mail SET reply = NULL WHERE instr(lower(reply), ?) > 0", [.text(address)])
                try database.run("UPDATE names SET text = 'erased ' || key WHERE text = ?", [.text(address)])
            }
            try database.execute("PRAGMA wal_checkpoint(TRUNCATE);")
        }
        return count
    }

    /// Deletes the files of days beyond the retention or the size limit, the oldest first. Their sums are kept.
    ///
    /// - Parameter isTight: Whether free space is close to the mark below which no mail is accepted.
    /// - Returns: The days whose files were deleted.
    package func bound(_ limits: Limits, now: WallTime, isTight: () -> Bool) throws(DatabaseError) -> [Int] {
        var gone: [Int] = []
        let today = RowKey.day(of: now)
        let first = today - Int((limits.retention ?? .zero).components.seconds / 86400)
        var size = self.size.bytes
        for file in files().reversed() {
            guard file.hasMessages else {
                if file.day < today - MailHistory.sumsFor || isTight() { MailHistory.remove(file.path) }
                continue
            }
            let isTight = isTight()
            // Today's file is still being written: it is deleted only when mail would stop.
            guard file.day < first || (size > limits.size.bytes && file.day < today) || isTight else { continue }
            size -= min(size, MailHistory.size(of: file.path))
            // Writing the sums takes space, too.
            if !isTight, file.day < today { try keepSums(of: file) }
            MailHistory.remove(file.path)
            gone.append(file.day)
        }
        return gone
    }

    private func keepSums(of file: File) throws(DatabaseError) {
        let path = "\(directory)/\(DayFile.sumsName(of: file.day))"
        // The day's sums were kept before: this file was made anew by a late outcome and has hardly anything in it.
        guard access(path, F_OK) != 0 else { return }
        // A crash may have left an incomplete one.
        let part = path + ".part"
        MailHistory.remove(part)
        do {
            let database = try Database(part, .create)
            try database.execute(DayFile.sumsSchema)
            try database.run("ATTACH ? AS day", [.text(file.path)])
            try database.transaction { () throws(DatabaseError) in
                for table in ["journals", "sums", "complaints"] {
                    try database.run("INSERT INTO main.\(table) SELECT * FROM day.\(table)")
                }
            }
        }
        guard rename(part, path) == 0 else {
            throw DatabaseError(code: errno, description: "\(path): \(String(cString: strerror(errno)))")
        }
    }

    /// Deletes a damaged history, so that a new one can be made.
    package func discard() {
        for file in files() { MailHistory.remove(file.path) }
        MailHistory.remove(directory + "/mail.db")
    }
}
