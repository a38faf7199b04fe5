internal import Glibc
package import Journal
package import Primitives
package import Routing
internal import SMTP

/// Turns journal frames into history rows and totals (`architecture.md`, 'History').
///
/// Each journal's frames arrive in order and may be repeated, so each day's file records which frames it has read. Pass only
/// committed frames, because a frame cannot be undone here. The writer is confined to one thread.
package final class HistoryWriter {
    /// How far a journal has been read.
    package struct Position: Hashable, Sendable {
        /// From a checkpoint on, a frame's number is its offset plus this constant, which exceeds any journal's frame count.
        private static let firstOffsetNumber: UInt64 = 1 << 40

        /// The number of the last frame that was read (see `advance`).
        package var frames: UInt64 = 0
        package var offset: UInt64 = 0
        package var epoch: UInt64 = 0
        /// The node that opened the journal, followed by the other replicas.
        package var nodes: [String] = []
        /// Whether the journal is retired and was read to its end.
        package var isDone = false

        package init() {}

        /// Numbers the next frame. Returns false if the history ignores this kind of frame.
        ///
        /// Nodes compare and copy segments by these numbers, so all nodes must give a frame the same number. The number is a
        /// running count that skips content-only frames, because a retired journal's trace file keeps neither those frames nor the
        /// offsets. After a checkpoint a copy may have gaps, which make counting impossible, so the offset is used instead.
        package mutating func advance(to frame: ScannedFrame) -> Bool {
            let byOffset = Position.firstOffsetNumber + frame.offset
            switch frame.record {
            case .body, .abort, .gap, .position, .cursor, .answered, .unknown: return false
            case .checkpoint:
                frames = byOffset
                return false
            case .open(let open):
                nodes = [open.origin.node] + open.replicas.map(\.node).filter { $0 != open.origin.node }
            default: break
            }
            frames = frames < Position.firstOffsetNumber ? frames + 1 : byOffset
            return true
        }
    }

    /// The database that stores the read position of each journal.
    static let fileName = "mail.db"
    /// The maximum number of day files that stay open.
    private static let openDays = 16
    /// A day file is closed after this many commits without a change to it, which takes a few minutes.
    private static let idleCommits = 300

    private let directory: String
    private let classifier: RowClassifier
    private let erasures: Erasures
    private let positions: Database
    private var days: [Int: DayFile] = [:]
    /// The first day that is kept. Earlier days are deleted or about to be.
    package var firstDay = 0

    package init(_ history: MailHistory, classifier: ReplyClassifier) throws(DatabaseError) {
        directory = history.directory
        erasures = history.erasures
        try erasures.load()
        self.classifier = RowClassifier(classifier)
        positions = try Database("\(directory)/\(HistoryWriter.fileName)", .create)
        try positions.execute(
            """
            PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
            CREATE TABLE IF NOT EXISTS journals (
                id BLOB PRIMARY KEY, frames INTEGER NOT NULL, offset INTEGER NOT NULL, epoch INTEGER NOT NULL,
                nodes TEXT NOT NULL, is_done INTEGER NOT NULL) WITHOUT ROWID;
            CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
            """)
    }

    // MARK: Positions

    package func position(of journal: JournalID) throws(DatabaseError) -> Position {
        var position = Position()
        try positions.run(
            "SELECT frames, offset, epoch, nodes, is_done FROM journals WHERE id = ?", [.blob(journal.ulid.bytes)]
        ) { row in
            position.frames = UInt64(row.integer(0))
            position.offset = UInt64(row.integer(1))
            position.epoch = UInt64(row.integer(2))
            position.nodes = row.text(3).split(separator: " ").map(String.init)
            position.isDone = row.integer(4) == 1
        }
        return position
    }

    /// Commits the day files, then the read positions. A crash in between is safe, because day files skip repeated frames.
    package func commit(_ read: [JournalID: Position]) throws(DatabaseError) {
        for (number, day) in days {
            try day.commit()
            if day.idleCommits > HistoryWriter.idleCommits { days[number] = nil }
        }
        if days.count > HistoryWriter.openDays {
            for old in days.keys.sorted().dropLast(HistoryWriter.openDays / 2) { days[old] = nil }
        }
        guard !read.isEmpty else { return }
        try positions.transaction { () throws(DatabaseError) in
            for (journal, position) in read {
                try positions.run(
                    "INSERT OR REPLACE INTO journals VALUES (?, ?, ?, ?, ?, ?)",
                    [
                        .blob(journal.ulid.bytes), .integer(Int64(position.frames)), .integer(Int64(position.offset)),
                        .integer(Int64(position.epoch)), .text(position.nodes.joined(separator: " ")),
                        .integer(position.isDone ? 1 : 0),
                    ])
            }
        }
    }

    /// Drops the positions of journals that are not on the disk any more.
    package func forget(journalsBut present: Set<JournalID>) throws(DatabaseError) {
        var gone: [[UInt8]] = []
        try positions.run("SELECT id FROM journals") { row in
            let id = row.blob(0)
            if !present.contains(JournalID(ULID(bytes: id))) { gone.append(id) }
        }
        guard !gone.isEmpty else { return }
        try positions.transaction { () throws(DatabaseError) in
            for id in gone { try positions.run("DELETE FROM journals WHERE id = ?", [.blob(id)]) }
        }
    }

    /// Opens the positions database. Returns nil until a writer has created it.
    private static func openPositions(in directory: String, _ mode: Database.Mode) throws(DatabaseError) -> Database? {
        guard access("\(directory)/\(fileName)", F_OK) == 0 else { return nil }
        let database = try Database("\(directory)/\(fileName)", mode)
        return try database.has(table: "journals") ? database : nil
    }

    /// Makes the next writer reread the journals from the start. Intact day files skip the frames that they have already read.
    static func rewind(in directory: String, includingRetired: Bool) throws(DatabaseError) {
        try openPositions(in: directory, .write)?
            .run("DELETE FROM journals WHERE ? OR NOT is_done", [.integer(includingRetired ? 1 : 0)])
    }

    static func progress(of journals: Set<JournalID>, in directory: String) throws(DatabaseError) -> [String: Int] {
        var progress = Dictionary(uniqueKeysWithValues: journals.map { ($0.ulid.description, 0) })
        try openPositions(in: directory, .read)?.run("SELECT id, frames, is_done FROM journals") { row in
            let id = ULID(bytes: row.blob(0)).description
            if progress[id] != nil { progress[id] = row.integer(2) == 1 ? nil : Int(row.integer(1)) }
        }
        return progress
    }

    /// Records the time from which the history is complete. Only the first call has an effect.
    package func begin(at time: WallTime) throws(DatabaseError) {
        try positions.run("INSERT OR IGNORE INTO facts VALUES ('since', ?)", [.integer(time.milliseconds)])
    }

    package var pendingRows: Int { days.values.reduce(0) { $0 + $1.pendingRows } }

    /// Call this after `commit`, before other code changes the day's file.
    package func close(day: Int) { days[day] = nil }
    /// Call this before other code writes to the day files.
    package func closeDays() { days = [:] }

    // MARK: Frames

    /// - Parameter number: The frame number from `Position.advance`.
    /// - Parameter subject: Returns the subject of the message in an `accept` frame.
    package func read(
        _ frame: ScannedFrame, _ number: UInt64, of journal: JournalID, nodes: [String],
        subject: (ScannedFrame) -> String
    ) throws(DatabaseError) {
        switch frame.record {
        case .accept(let accept):
            guard let day = try day(of: accept.id, number, journal, nodes) else { return }
            try applyAccept(accept, subject(frame), in: day)
        case .outcome(let outcome):
            let day = try day(of: outcome.message, number, journal, nodes)
            if let day { for result in outcome.results { try applyOutcome(result, outcome, in: day) } }
            guard let notice = outcome.notice else { return }
            // Around midnight, a bounce may belong to a later day than the original message.
            let isOther = RowKey.day(of: notice.id.ulid.time) != RowKey.day(of: outcome.message.ulid.time)
            if let day = isOther ? try self.day(of: notice.id, number, journal, nodes) : day {
                try applyAccept(notice, "", in: day)
            }
        case .hold(let command):
            try change(command, to: command.removal == nil ? .held : .cancelled, number, journal, nodes)
        case .release(let command): try change(command, to: .waiting, number, journal, nodes)
        case .cancel(let command): try change(command, to: .cancelled, number, journal, nodes)
        case .uncertain(let command):
            if let day = try day(of: command.message, number, journal, nodes) {
                try applyUncertainMark(command, in: day)
            }
        case .resend(let command, let upstream):
            if let day = try day(of: command.message, number, journal, nodes) {
                try applyResend(command, upstream, in: day)
            }
        default: break
        }
    }

    /// The file for the message's day. Nil if the file has already read this frame or the day has expired.
    private func day(
        of message: MessageID, _ number: UInt64, _ journal: JournalID, _ nodes: [String]
    ) throws(DatabaseError) -> DayFile? {
        let day = RowKey.day(of: message.ulid.time)
        guard let file = try open(day) else { return nil }
        return try file.begin(frame: number, of: journal, nodes: nodes) ? file : nil
    }

    /// Opens or creates a day's file. Returns nil if the day has expired.
    private func open(_ day: Int) throws(DatabaseError) -> DayFile? {
        guard day >= firstDay else { return nil }
        if let known = days[day] { return known }
        guard !HistoryFile(day: day, hasMessages: false, in: directory).exists else { return nil }
        let file = try DayFile("\(directory)/\(DayFile.name(of: day))", day: day, classifier)
        days[day] = file
        return file
    }

    // MARK: Messages

    private func applyAccept(_ accept: AcceptRecord, _ subject: String, in day: DayFile) throws(DatabaseError) {
        let sender = accept.reversePath.map { String(lowercasing: $0[...]).withoutInvisibles } ?? ""
        let messageID = String(decoding: accept.messageIDField.prefix(255), as: UTF8.self)
        // An archive copy belongs to no user, so that API keys do not see it.
        let ownCount = accept.ownRecipientCount
        for (index, recipient) in accept.recipients.enumerated() {
            // A message that was moved out of a damaged journal was already counted under that journal.
            if try day.row(accept.id, UInt32(index)) != nil {
                try day.change(accept.id, UInt32(index)) { _ in true }
                continue
            }
            let at = recipient.lastIndex(of: 0x40) ?? recipient.endIndex
            var row = MailRow(
                id: accept.id, recipient: UInt32(index), local: String(lowercasing: recipient[..<at]).withoutInvisibles,
                domain: String(lowercasing: recipient[at...].dropFirst()).withoutInvisibles, sender: sender,
                user: index < ownCount ? accept.user : "", size: accept.size, messageID: messageID, subject: subject,
                changed: accept.id.ulid.time,
                isReport: accept.concerns != nil || accept.reversePath == nil && accept.clientAddress == "baton")
            erasures.redact(&row)
            day.add(row)
            // A message that was queued from a backup is already counted in the totals that were restored with it.
            if !row.isReport, accept.clientAddress != AcceptRecord.restoreClient {
                day.count(classifier.key(of: row)) { $0.accepted += 1 }
            }
        }
    }

    private func applyOutcome(_ result: Journal.RecipientResult, _ outcome: OutcomeRecord, in day: DayFile)
        throws(DatabaseError)
    {
        try day.change(outcome.message, result.recipient) { row in
            guard !row.state.isFinal else { return false }
            let isFirstDeferral = !row.wasDeferred
            row.upstream = outcome.upstream.isEmpty ? row.upstream : outcome.upstream
            row.changed = max(outcome.time, row.accepted)
            row.code = Int(result.code)
            row.tries = max(row.tries, result.tries)
            // An erased recipient gets no reply text, because replies quote the address.
            let text = row.isErased ? [] : result.reply.prefix(300)
            row.reply = String(unsafeUninitializedCapacity: result.enhanced.utf8.count + 1 + text.count) { reply in
                let start = result.enhanced.isEmpty ? 0 : reply.initialize(fromContentsOf: result.enhanced.utf8) + 1
                if start > 0 { reply[start - 1] = 0x20 }
                return reply[start...].initialize(fromContentsOf: text)
            }
            switch result.status {
            case .delivered: row.state = .delivered
            case .failed: row.state = result.isSuppressed ? .suppressed : .bounced
            case .expired: row.state = .expired
            case .deferred, .notSent, .unanswered:
                row.state = result.isHeld ? .held : .deferred
                row.wasDeferred = true
            }
            row.reply = erasures.redacted(row.reply, at: row.accepted)
            count(row, isFirstDeferral: isFirstDeferral, in: day)
            return true
        }
    }

    /// Records a resend. Its note subtracts the first delivery from the totals, so that the recipient counts once.
    private func applyResend(_ command: CommandRecord, _ upstream: String, in day: DayFile) throws(DatabaseError) {
        var note = MailNote(.resent, at: command.time)
        (note.upstream, note.serial) = (upstream, command.time.milliseconds)
        for recipient in command.recipients {
            guard let row = try day.row(command.message, recipient), !row.isErased else { continue }
            note.text = row.queueID ?? ""
            try day.add(note, on: row.noteSubject)
            try day.change(command.message, recipient) { row in
                guard row.state == .delivered, row.upstream == upstream else { return false }
                (row.state, row.code, row.reply) = (.waiting, 0, "")
                row.changed = max(command.time, row.changed)
                return true
            }
        }
    }

    private func applyUncertainMark(_ command: CommandRecord, in day: DayFile) throws(DatabaseError) {
        var note = MailNote(.uncertain, at: command.time)
        note.text = command.reason
        for recipient in try recipients(of: command, in: day) {
            guard let row = try day.row(command.message, recipient), !row.isErased else { continue }
            try day.add(note, on: row.noteSubject)
        }
    }

    private func recipients(of command: CommandRecord, in day: DayFile) throws(DatabaseError) -> [UInt32] {
        guard command.recipients.isEmpty else { return command.recipients }
        var count: UInt32 = 0
        while try day.row(command.message, count) != nil { count += 1 }
        return Array(0..<count)
    }

    private func change(
        _ command: CommandRecord, to state: MailRow.State, _ number: UInt64, _ journal: JournalID, _ nodes: [String]
    ) throws(DatabaseError) {
        guard let day = try day(of: command.message, number, journal, nodes) else { return }
        for recipient in try recipients(of: command, in: day) {
            try day.change(command.message, recipient) { row in
                let isRestored = row.state == .cancelled && (state == .waiting || state == .held)
                guard !row.state.isFinal || isRestored else { return false }
                if isRestored { leaveDestinationWindow(row, in: day) }
                row.state = state == .waiting && row.wasDeferred ? .deferred : state
                row.changed = max(command.time, row.accepted)
                if state != .waiting {
                    row.setOperatorComment(by: command.by, reason: command.reason)
                }
                row.reply = erasures.redacted(row.reply, at: row.accepted)
                if state == .cancelled { count(row, isFirstDeferral: false, in: day) }
                return true
            }
        }
    }

    // MARK: Counting

    private func count(_ row: MailRow, isFirstDeferral: Bool, in day: DayFile) {
        guard !row.isReport else { return }
        var key = classifier.key(of: row)
        key.upstream = row.upstream
        if row.state != .delivered, row.state != .cancelled, row.state != .suppressed { key.cause = cause(row) }
        day.count(key) { sums in
            switch row.state {
            case .delivered:
                sums.delivered += 1
                sums.delays.record(row.delay)
            case .deferred, .held: if isFirstDeferral { sums.deferred += 1 }
            case .bounced, .expired: sums.bounced += 1
            case .suppressed: sums.suppressed += 1
            case .cancelled: sums.cancelled += 1
            case .waiting: break
            }
            if !key.cause.isEmpty { sums.example = (row.code == 0 ? "" : "\(row.code) ") + row.reply }
        }
    }

    /// Reverses the count of a cancellation when the message is restored.
    private func leaveDestinationWindow(_ row: MailRow, in day: DayFile) {
        guard !row.isReport else { return }
        var key = classifier.key(of: row)
        key.upstream = row.upstream
        day.count(key) { $0.cancelled -= 1 }
    }

    private func cause(_ row: MailRow) -> String {
        guard row.code != 0 else { return row.state == .expired ? "expired" : "no-reply" }
        return classifier.cause(row.code, row.reply, at: row.domain)
    }

    // MARK: Notes and copies

    /// Stores notes durably, except those that concern expired days or erased recipients.
    package func store(_ notes: [MailNote.Addressed]) throws(DatabaseError) {
        let kept = notes.compactMap { subject, note in erasures.redacted(note, on: subject).map { (subject, $0) } }
        for (day, notes) in Dictionary(grouping: kept, by: { RowKey.day(of: $0.0.message.ulid.time) }) {
            try write(to: day) { file throws(DatabaseError) in try file.store(notes) }
        }
    }

    private func write(to day: Int, _ work: (DayFile) throws(DatabaseError) -> Void) throws(DatabaseError) {
        guard let file = try open(day) else { return }
        do throws(DatabaseError) {
            try work(file)
        } catch {
            // Closing the file rolls its transaction back.
            days[day] = nil
            throw error
        }
    }

    /// Records a recipient's spam complaint about a message.
    package func recordComplaint(_ message: MessageID, by address: String) throws(DatabaseError) {
        try open(RowKey.day(of: message.ulid.time))?.recordComplaint(message, address, provider: classifier.provider)
    }

    /// Stores and commits rows from another node, with erased addresses redacted.
    package func store(_ page: SegmentRows, day: Int, withSubjects: Bool) throws(DatabaseError) {
        try write(to: day) { file throws(DatabaseError) in
            try file.copy { () throws(DatabaseError) in
                for copy in page.rows { try store(copy, in: file, withSubject: withSubjects) }
            }
        }
    }

    private func store(_ copy: SegmentRows.Row, in file: DayFile, withSubject: Bool) throws(DatabaseError) {
        guard var row = copy.mailRow, RowKey.day(of: row.accepted) == file.day, let journal = ULID(text: copy.journal)
        else { throw .malformed("the row of \(copy.id)") }
        if !withSubject { row.subject = "" }
        erasures.redact(&row)
        for note in (copy.notes ?? []) + (copy.newerNotes ?? []) where !row.isErased || note.kind == .tag {
            let subject = note.kind == .tag ? MailNote.Subject(row.id, "") : row.noteSubject
            if let note = erasures.redacted(note, on: subject) { try file.add(note, on: subject) }
        }
        try file.merge(
            row, journal: JournalID(journal), complaint: copy.complaint.flatMap { ULID(text: $0) }.map(JournalID.init))
    }
}
