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
    /// The database that stores the read position of each journal.
    static let fileName = "mail.db"
    /// The maximum number of day files that stay open.
    private static let maximumOpenDayFiles = 16
    /// A day file is closed after this many commits without a change to it, which takes a few minutes.
    private static let idleCommitsBeforeClose = 300

    private let directory: String
    private let classifier: RowClassifier
    private let erasures: Erasures
    private let positionDatabase: Database
    package let gaps: JournalGaps
    private var openDayFiles: [Int: DayFile] = [:]
    /// The first day that is kept. Earlier days are deleted or about to be.
    package var firstRetainedDay = 0
    /// The senders of the deliveries that were recorded since the caller set this. Nil collects none.
    package var deliveredSenders: Set<DeliveredSender>?

    package init(_ history: MailHistory, classifier: ReplyClassifier) throws(DatabaseError) {
        directory = history.directory
        erasures = history.erasures
        try erasures.load()
        self.classifier = RowClassifier(classifier)
        positionDatabase = try Database("\(directory)/\(HistoryWriter.fileName)", .create)
        try positionDatabase.execute(
            """
            PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
            CREATE TABLE IF NOT EXISTS journals (
                id BLOB PRIMARY KEY, frames INTEGER NOT NULL, offset INTEGER NOT NULL, epoch INTEGER NOT NULL,
                nodes TEXT NOT NULL, is_done INTEGER NOT NULL) WITHOUT ROWID;
            CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, value INTEGER NOT NULL) WITHOUT ROWID;
            """)
        gaps = try JournalGaps(positionDatabase)
    }

    // MARK: Positions

    package func position(of journal: JournalID) throws(DatabaseError) -> ReadPosition {
        var position = ReadPosition()
        try positionDatabase.run(
            "SELECT frames, offset, epoch, nodes, is_done FROM journals WHERE id = ?", [.blob(journal.ulid.bytes)]
        ) { row in
            position.lastFrameNumber = UInt64(row.integer(0))
            position.offset = UInt64(row.integer(1))
            position.epoch = UInt64(row.integer(2))
            position.replicaNodes = row.text(3).split(separator: " ").map(String.init)
            position.isReadToEnd = row.integer(4) == 1
        }
        return position
    }

    /// Commits the day files, then the read positions. A crash in between is safe, because day files skip repeated frames.
    ///
    /// - Parameter completeUpTo: The time up to which every frame has been read.
    package func commit(_ read: [JournalID: ReadPosition], completeUpTo: WallTime? = nil) throws(DatabaseError) {
        for (number, day) in openDayFiles {
            try day.commit()
            if day.idleCommitCount > HistoryWriter.idleCommitsBeforeClose { openDayFiles[number] = nil }
        }
        if openDayFiles.count > HistoryWriter.maximumOpenDayFiles {
            for old in openDayFiles.keys.sorted().dropLast(HistoryWriter.maximumOpenDayFiles / 2) {
                openDayFiles[old] = nil
            }
        }
        guard !read.isEmpty else { return }
        try positionDatabase.transaction { () throws(DatabaseError) in
            try gaps.write()
            if let completeUpTo {
                try positionDatabase.run(
                    "REPLACE INTO facts VALUES ('complete', ?)", [.integer(completeUpTo.milliseconds)])
            }
            for (journal, position) in read {
                try positionDatabase.run(
                    "INSERT OR REPLACE INTO journals VALUES (?, ?, ?, ?, ?, ?)",
                    [
                        .blob(journal.ulid.bytes), .integer(Int64(position.lastFrameNumber)),
                        .integer(Int64(position.offset)),
                        .integer(Int64(position.epoch)), .text(position.replicaNodes.joined(separator: " ")),
                        .integer(position.isReadToEnd ? 1 : 0),
                    ])
            }
        }
    }

    /// Drops the positions of journals that are not on the disk any more.
    package func forget(journalsBut present: Set<JournalID>) throws(DatabaseError) {
        var gone: [[UInt8]] = []
        try positionDatabase.run("SELECT id FROM journals") { row in
            let id = row.blob(0)
            if !present.contains(JournalID(ULID(bytes: id))) { gone.append(id) }
        }
        guard !gone.isEmpty else { return }
        try positionDatabase.transaction { () throws(DatabaseError) in
            for id in gone { try positionDatabase.run("DELETE FROM journals WHERE id = ?", [.blob(id)]) }
            try gaps.dropForgottenJournals()
        }
    }

    /// Opens the positions database. Returns nil until a writer has created it.
    static func openPositions(in directory: String, _ mode: Database.Mode) throws(DatabaseError) -> Database? {
        guard access("\(directory)/\(fileName)", F_OK) == 0 else { return nil }
        let database = try Database("\(directory)/\(fileName)", mode)
        return try database.has(table: "journals") ? database : nil
    }

    /// Makes the next writer reread the journals from the start. Intact day files skip the frames that they have already read.
    static func resetReadPositions(in directory: String, includingRetired: Bool) throws(DatabaseError) {
        try openPositions(in: directory, .write)?
            .run("DELETE FROM journals WHERE ? OR NOT is_done", [.integer(includingRetired ? 1 : 0)])
    }

    static func lastFrameNumbers(of journals: Set<JournalID>, in directory: String) throws(DatabaseError) -> [String:
        Int]
    {
        var progress = Dictionary(uniqueKeysWithValues: journals.map { ($0.ulid.description, 0) })
        try openPositions(in: directory, .read)?.run("SELECT id, frames, is_done FROM journals") { row in
            let id = ULID(bytes: row.blob(0)).description
            if progress[id] != nil { progress[id] = row.integer(2) == 1 ? nil : Int(row.integer(1)) }
        }
        return progress
    }

    /// Records the time from which the history is complete. Only the first call has an effect.
    package func recordHistoryStart(at time: WallTime) throws(DatabaseError) {
        try positionDatabase.run("INSERT OR IGNORE INTO facts VALUES ('since', ?)", [.integer(time.milliseconds)])
    }

    /// The time that `commit` last stored, or else the start of the history.
    package func completeUpTo() throws(DatabaseError) -> WallTime {
        WallTime(
            milliseconds: try positionDatabase.queryInteger(
                "SELECT value FROM facts WHERE name IN ('complete', 'since') ORDER BY name LIMIT 1"))
    }

    package var pendingRowCount: Int { openDayFiles.values.reduce(0) { $0 + $1.pendingRowCount } }

    /// Call this after `commit`, before other code changes the day's file.
    package func close(day: Int) { openDayFiles[day] = nil }
    /// Call this before other code writes to the day files.
    package func closeDayFiles() { openDayFiles = [:] }

    // MARK: Frames

    /// - Parameter number: The frame number from `ReadPosition.advance`.
    /// - Parameter subject: Returns the subject of the message in an `accept` frame.
    package func applyFrame(
        _ frame: ScannedFrame, _ number: UInt64, of journal: JournalID, nodes: [String],
        subject: (ScannedFrame) -> String
    ) throws(DatabaseError) {
        switch frame.record {
        case .accept(let accept):
            guard let day = try dayFileForFrame(of: accept.id, number, journal, nodes) else { return }
            try applyAccept(accept, subject(frame), in: day)
        case .outcome(let outcome):
            let day = try dayFileForFrame(of: outcome.message, number, journal, nodes)
            if let day { for result in outcome.results { try applyOutcome(result, outcome, in: day) } }
            guard let notice = outcome.notice else { return }
            // Around midnight, a bounce may belong to a later day than the original message.
            let isOther = RowKey.day(of: notice.id.ulid.time) != RowKey.day(of: outcome.message.ulid.time)
            if let day = isOther ? try self.dayFileForFrame(of: notice.id, number, journal, nodes) : day {
                try applyAccept(notice, "", in: day)
            }
        case .hold(let command):
            try applyStateChange(
                command, to: command.restorableUntil == nil ? .held : .cancelled, number, journal, nodes)
        case .release(let command): try applyStateChange(command, to: .waiting, number, journal, nodes)
        case .cancel(let command): try applyStateChange(command, to: .cancelled, number, journal, nodes)
        case .uncertain(let command):
            if let day = try dayFileForFrame(of: command.message, number, journal, nodes) {
                try applyUncertainMark(command, in: day)
            }
        case .resend(let command, let upstream):
            if let day = try dayFileForFrame(of: command.message, number, journal, nodes) {
                try applyResend(command, upstream, in: day)
            }
        default: break
        }
    }

    /// The file for the message's day. Nil if the file has already read this frame or the day has expired.
    private func dayFileForFrame(
        of message: MessageID, _ number: UInt64, _ journal: JournalID, _ nodes: [String]
    ) throws(DatabaseError) -> DayFile? {
        let day = RowKey.day(of: message.ulid.time)
        guard let file = try open(day) else { return nil }
        return try file.begin(frame: number, of: journal, nodes: nodes) ? file : nil
    }

    /// Opens or creates a day's file. Returns nil if the day has expired.
    private func open(_ day: Int) throws(DatabaseError) -> DayFile? {
        guard day >= firstRetainedDay else { return nil }
        if let known = openDayFiles[day] { return known }
        guard !HistoryFile(day: day, hasMessages: false, in: directory).exists else { return nil }
        let file = try DayFile("\(directory)/\(DayFile.fileName(of: day))", day: day, classifier)
        openDayFiles[day] = file
        return file
    }

    // MARK: Messages

    private func applyAccept(_ accept: AcceptRecord, _ subject: String, in day: DayFile) throws(DatabaseError) {
        let sender = accept.reversePath.map { String(lowercasing: $0[...]).withoutInvisibles } ?? ""
        let messageID = String(decoding: accept.messageIDField.prefix(255), as: UTF8.self)
        // An archive copy belongs to no user, so that API keys do not see it.
        let ownCount = accept.nonArchiveRecipientCount
        let needsUnsubscribeNote =
            StoredField.unsubscribable.occurs(in: accept.headerFields)
            && !StoredField.list.occurs(in: accept.headerFields)
        let listNote = accept.listName.flatMap { MailNote.listNote(naming: $0, at: accept.id.ulid.time) }
        for (index, recipient) in accept.recipients.enumerated() {
            // A message that was moved out of a damaged journal was already counted under that journal.
            if try day.row(accept.id, UInt32(index)) != nil {
                try day.updateRow(accept.id, UInt32(index)) { _ in true }
                continue
            }
            let at = recipient.lastIndex(of: 0x40) ?? recipient.endIndex
            var row = MailRow(
                id: accept.id, recipientIndex: UInt32(index),
                localPart: String(lowercasing: recipient[..<at]).withoutInvisibles,
                domain: String(lowercasing: recipient[at...].dropFirst()).withoutInvisibles, sender: sender,
                user: index < ownCount ? accept.user : "", size: accept.size, messageID: messageID, subject: subject,
                changedAt: accept.id.ulid.time,
                isGeneratedDSN: accept.originalMessageID != nil
                    || accept.reversePath == nil && accept.clientAddress == "baton")
            erasures.redact(&row)
            day.add(row)
            if needsUnsubscribeNote, !row.isErased {
                try day.add(.unsubscribeField(at: row.acceptedAt), on: row.recipientKey)
            }
            if let listNote, !row.isErased, let note = erasures.redacted(listNote, on: row.recipientKey) {
                try day.add(note, on: row.recipientKey)
            }
            // A message that was queued from a backup is already counted in the totals that were restored with it.
            if !row.isGeneratedDSN, accept.clientAddress != AcceptRecord.restoreClientAddress {
                day.updateSums(classifier.key(of: row)) { $0.accepted += 1 }
            }
        }
    }

    private func applyOutcome(_ result: Journal.RecipientResult, _ outcome: OutcomeRecord, in day: DayFile)
        throws(DatabaseError)
    {
        try day.updateRow(outcome.message, result.recipientIndex) { row in
            guard !row.state.isFinal else { return false }
            let isFirstDeferral = !row.wasDeferred
            row.upstream = outcome.upstream.isEmpty ? row.upstream : outcome.upstream
            row.changedAt = max(outcome.time, row.acceptedAt)
            row.code = Int(result.code)
            row.tries = max(row.tries, result.attemptCount)
            // An erased recipient gets no reply text, because replies quote the address.
            let text = row.isErased ? [] : result.reply.prefix(300)
            row.reply = String(unsafeUninitializedCapacity: result.enhanced.utf8.count + 1 + text.count) { reply in
                let start = result.enhanced.isEmpty ? 0 : reply.initialize(fromContentsOf: result.enhanced.utf8) + 1
                if start > 0 { reply[start - 1] = 0x20 }
                return reply[start...].initialize(fromContentsOf: text)
            }
            switch result.status {
            case .delivered:
                row.state = .delivered
                deliveredSenders?.insert(DeliveredSender(row))
            case .failed: row.state = result.isSuppressed ? .suppressed : .bounced
            case .expired: row.state = .expired
            case .deferred, .notSent, .unanswered:
                row.state = result.isHeld ? .held : .deferred
                row.wasDeferred = true
            }
            row.reply = erasures.redacted(row.reply, at: row.acceptedAt)
            addToTotals(row, isFirstDeferral: isFirstDeferral, in: day)
            return true
        }
    }

    /// Records a resend. Its note subtracts the first delivery from the totals, so that the recipient counts once.
    private func applyResend(_ command: CommandRecord, _ upstream: String, in day: DayFile) throws(DatabaseError) {
        var note = MailNote(.resent, at: command.time)
        (note.upstream, note.serial) = (upstream, command.time.milliseconds)
        for recipient in command.recipientIndices {
            guard let row = try day.row(command.message, recipient), !row.isErased else { continue }
            note.text = row.queueID ?? ""
            try day.add(note, on: row.recipientKey)
            try day.updateRow(command.message, recipient) { row in
                guard row.state == .delivered, row.upstream == upstream else { return false }
                (row.state, row.code, row.reply) = (.waiting, 0, "")
                row.changedAt = max(command.time, row.changedAt)
                return true
            }
        }
    }

    private func applyUncertainMark(_ command: CommandRecord, in day: DayFile) throws(DatabaseError) {
        var note = MailNote(.uncertain, at: command.time)
        note.text = command.reason
        for recipient in try recipients(of: command, in: day) {
            guard let row = try day.row(command.message, recipient), !row.isErased else { continue }
            try day.add(note, on: row.recipientKey)
        }
    }

    private func recipients(of command: CommandRecord, in day: DayFile) throws(DatabaseError) -> [UInt32] {
        guard command.recipientIndices.isEmpty else { return command.recipientIndices }
        var count: UInt32 = 0
        while try day.row(command.message, count) != nil { count += 1 }
        return Array(0..<count)
    }

    private func applyStateChange(
        _ command: CommandRecord, to state: MailRow.State, _ number: UInt64, _ journal: JournalID, _ nodes: [String]
    ) throws(DatabaseError) {
        guard let day = try dayFileForFrame(of: command.message, number, journal, nodes) else { return }
        for recipient in try recipients(of: command, in: day) {
            try day.updateRow(command.message, recipient) { row in
                let isRestored = row.state == .cancelled && (state == .waiting || state == .held)
                guard !row.state.isFinal || isRestored else { return false }
                if isRestored { subtractCancellation(row, in: day) }
                row.state = state == .waiting && row.wasDeferred ? .deferred : state
                row.changedAt = max(command.time, row.acceptedAt)
                if state != .waiting {
                    row.setOperatorComment(by: command.issuedBy, reason: command.reason)
                }
                row.reply = erasures.redacted(row.reply, at: row.acceptedAt)
                if state == .cancelled { addToTotals(row, isFirstDeferral: false, in: day) }
                return true
            }
        }
    }

    // MARK: Counting

    private func addToTotals(_ row: MailRow, isFirstDeferral: Bool, in day: DayFile) {
        guard !row.isGeneratedDSN else { return }
        var key = classifier.key(of: row)
        key.upstream = row.upstream
        if row.state != .delivered, row.state != .cancelled, row.state != .suppressed { key.cause = cause(row) }
        day.updateSums(key) { sums in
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
            if !key.cause.isEmpty { sums.exampleReply = (row.code == 0 ? "" : "\(row.code) ") + row.reply }
        }
    }

    /// Reverses the count of a cancellation when the message is restored.
    private func subtractCancellation(_ row: MailRow, in day: DayFile) {
        guard !row.isGeneratedDSN else { return }
        var key = classifier.key(of: row)
        key.upstream = row.upstream
        day.updateSums(key) { $0.cancelled -= 1 }
    }

    private func cause(_ row: MailRow) -> String {
        guard row.code != 0 else { return row.state == .expired ? "expired" : "no-reply" }
        return classifier.cause(row.code, row.reply, at: row.domain)
    }

    // MARK: Notes and copies

    /// Stores notes durably, except those that concern expired days or erased recipients.
    package func store(_ notes: [MailNote.WithRecipientKey]) throws(DatabaseError) {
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
            openDayFiles[day] = nil
            throw error
        }
    }

    /// Counts a complaint that this node received while it ran 0.5.0.
    func recordComplaint(_ message: MessageID, by address: String) throws(DatabaseError) {
        try open(RowKey.day(of: message.ulid.time))?.recordComplaint(message, address, provider: classifier.provider)
    }

    /// Stores and commits rows from another node, with erased addresses redacted.
    package func store(_ page: SegmentRows, day: Int, withSubjects: Bool) throws(DatabaseError) {
        try write(to: day) { file throws(DatabaseError) in
            try file.withCopyTransaction { () throws(DatabaseError) in
                for copy in page.rows { try store(copy, in: file, withSubject: withSubjects) }
            }
        }
    }

    private func store(_ copy: SegmentRows.Row, in file: DayFile, withSubject: Bool) throws(DatabaseError) {
        guard var row = copy.mailRow, RowKey.day(of: row.acceptedAt) == file.day, let journal = ULID(text: copy.journal)
        else { throw .malformed("the row of \(copy.id)") }
        if !withSubject { row.subject = "" }
        erasures.redact(&row)
        for note in copy.allNotes where !row.isErased || note.kind == .tag {
            let subject = note.kind == .tag ? MailNote.RecipientKey(row.id, "") : row.recipientKey
            if let note = erasures.redacted(note, on: subject) { try file.add(note, on: subject) }
        }
        try file.merge(
            row, journal: JournalID(journal), complaint: copy.complaint.flatMap { ULID(text: $0) }.map(JournalID.init))
    }
}
