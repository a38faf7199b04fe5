package import Primitives
internal import SMTP

/// A fact about one recipient that is stored apart from its `MailRow`: an upstream's report, a tag, an open or a click.
///
/// Notes form a set. They may arrive repeatedly, in any order, and before their row (`architecture.md`, 'Notes').
package struct MailNote: Codable, Hashable, Sendable {
    /// The raw values are stored on disk, so they must not change.
    package enum Kind: String, Codable, Sendable {
        case delivered, deferred, bounced, complained
        case opened, clicked, unsubscribed, resubscribed
        /// The recipient was queued again after `upstream` had accepted it under the id in `text`.
        case resent
        /// The recipient may have got the message twice, for the reason in `text`.
        case uncertain
        /// Stored once for the whole message, under the empty address.
        case tag
        /// `text` lists the features that the recipient's message uses: `opens`, `clicks`, `list`, `tags`.
        case tracked
        /// The message belongs to the list in `text`. Only searches use it.
        case list

        package var isUpstreamReport: Bool { [.delivered, .deferred, .bounced, .complained].contains(self) }
    }

    /// The recipient that a note is about.
    package struct RecipientKey: Hashable, Sendable {
        package let message: MessageID
        package let address: String

        package init(_ message: MessageID, _ address: String) {
            (self.message, self.address) = (message, address.lowercased().withoutInvisibles)
        }

        /// Rows from releases up to 0.3.0 may have invisible characters.
        fileprivate init(_ row: MailRow) { (message, address) = (row.id, row.address.lowercased()) }
    }

    package typealias WithRecipientKey = (subject: RecipientKey, note: MailNote)

    package var kind: Kind
    /// Distinguishes notes that have the same recipient, kind and upstream.
    package var serial: Int64 = 0
    package var upstream = ""
    /// When the event happened, in Unix milliseconds. `heard` is when Baton learnt of it.
    var happened: Int64
    var heard: Int64
    /// The reply code; 0 if there is none.
    package var code = 0
    /// Depends on `kind`: a report's reply without its code, a clicked URL, an unsubscribed list, or a tag.
    package var text = ""
    /// The host that gave the reply.
    package var host = ""
    /// How a report arrived: `event` (HTTP) or `report` (mail), for a complaint with `uncountedSuffix`. For an open or a click,
    /// the kind of automated client, if any.
    package var source = ""
    /// The node that recorded the report; empty if that was an older release.
    package var node = ""
    /// The message was resent to the recipient, so this report does not determine the delivery status.
    package var isSuperseded = false

    package init(_ kind: Kind, at time: WallTime, heard: WallTime? = nil) {
        (self.kind, happened, self.heard) = (kind, time.milliseconds, (heard ?? time).milliseconds)
    }

    package var time: WallTime { MailNote.clampedTime(happened) }
    package var receivedAt: WallTime { MailNote.clampedTime(heard) }
    package var reply: String { (code == 0 ? "" : text.isEmpty ? "\(code)" : "\(code) ") + text }

    /// `text`, with a clicked link reduced to its origin, because the path or query can be a secret, as in `/reset/TOKEN`.
    package var textWithoutLinkPath: String {
        guard kind == .clicked, let (scheme, rest) = text.split(atFirst: ":") else { return text }
        return "\(scheme)://\(rest.dropFirst(2).prefix { $0 != "/" && $0 != "?" })"
    }

    /// Clamps the time, which may come from another node or a backup.
    private static func clampedTime(_ milliseconds: Int64) -> WallTime {
        WallTime(milliseconds: min(max(0, milliseconds), 1 << 42))
    }
}

/// Delivery and engagement facts derived from the notes. Searches and totals both use these definitions.
extension MailRow {
    package func notes(_ kind: MailNote.Kind) -> [MailNote] { notes.filter { $0.kind == kind } }

    /// The report of this kind from the upstream that last accepted the message.
    func upstreamReport(_ kind: MailNote.Kind) -> MailNote? {
        state == .delivered ? notes(kind).first { $0.upstream == upstream && !$0.isSuperseded } : nil
    }

    package var lateBounce: MailNote? { upstreamReport(.bounced) }
    /// The upstream's delivery report, unless a bounce was reported too: a mailbox provider can accept mail and bounce it later.
    package var deliveryConfirmation: MailNote? { lateBounce == nil ? upstreamReport(.delivered) : nil }
    /// The upstream's report of a delay, while that is its last word.
    package var reportedDelay: MailNote? {
        state == .delivered ? notes.openDelays.first { $0.upstream == upstream } : nil
    }
    /// The number of opens. A click counts as one open if none was recorded, since the reader may load no images.
    package var openCount: Int { max(notes(.opened).count, min(1, notes(.clicked).count)) }

    var isTagged: Bool { notes(.tracked).contains { $0.text.contains(bytes: "tags") } }
    var recipientKey: MailNote.RecipientKey { MailNote.RecipientKey(self) }
}

/// The notes on one recipient.
extension [MailNote] {
    /// The reports of a delay that neither a result nor a reaction of the recipient has followed. `DaySearch.delayedRowsSQL`
    /// selects the same.
    package var openDelays: [MailNote] {
        guard !contains(where: { [.complained, .opened, .clicked].contains($0.kind) }) else { return [] }
        return filter { delay in
            delay.kind == .deferred && !delay.isSuperseded
                && !contains { [.delivered, .bounced, .resent].contains($0.kind) && $0.upstream == delay.upstream }
        }
    }
}

extension MailNote {
    /// Stands for the address in a note that concerns one of a message's recipients, but does not say which.
    package static let unknownRecipient = "one of its recipients"

    static let columns = "kind, serial, via, happened, heard, status, words, host, source, node, is_superseded"
    /// The SQL condition that joins the table `notes` to the table `mail`.
    static let rowJoinSQL = """
        message = mail.id AND address = rtrim(mail.local || '@' || (SELECT text FROM names WHERE key = mail.domain), '@')
        """

    static let tagJoinSQL = "message = mail.id AND address = '' AND kind = 'tag' AND words <> ''"

    static func hasTagSQL(_ comparison: String) -> String {
        "EXISTS (SELECT 1 FROM notes WHERE \(tagJoinSQL) AND words \(comparison))"
    }

    /// The SQL condition for rows that have a note with these properties.
    static func existsSQL(_ condition: String) -> String {
        "EXISTS (SELECT 1 FROM notes WHERE \(rowJoinSQL) AND \(condition))"
    }

    var columnValues: [Database.Value] {
        [
            .text(kind.rawValue), .integer(serial), .text(upstream), .integer(happened), .integer(heard),
            .integer(Int64(code)), .text(text), .text(host), .text(source), .text(node), .integer(isSuperseded ? 1 : 0),
        ]
    }

    /// Nil for a kind from a newer version.
    init?(_ row: Database.Row) {
        guard let kind = Kind(rawValue: row.text(0)) else { return nil }
        (self.kind, happened, heard) = (kind, row.integer(3), row.integer(4))
        (serial, upstream, code, text) = (row.integer(1), row.text(2), Int(row.integer(5)), row.text(6))
        (host, source, node, isSuperseded) = (row.text(7), row.text(8), row.text(9), row.integer(10) == 1)
    }
}

extension Database {
    /// Files that only older releases have written lack the tables for notes.
    func hasNotes() throws(DatabaseError) -> Bool { try has(table: "notes") }

    /// Oldest first.
    func notes(on subject: MailNote.RecipientKey) throws(DatabaseError) -> [MailNote] {
        var notes: [MailNote] = []
        try run(
            "SELECT \(MailNote.columns) FROM notes WHERE message = ? AND address = ?",
            [.blob(subject.message.ulid.bytes), .text(subject.address)]
        ) { if let note = MailNote($0) { notes.append(note) } }
        return notes.sorted { $0.happened < $1.happened }
    }

    /// Attaches notes to the rows. Repeating all tags for every recipient could be huge, so a search result has at most 20 tags
    /// and 1,000 bytes of tags per row. With `forCopy`, all tags are attached, but only to a message's first row.
    func addNotes(to rows: inout [MailRow], forCopy: Bool = false) throws(DatabaseError) {
        guard !rows.isEmpty, try hasNotes() else { return }
        var (message, tags) = (MessageID(.zero), [MailNote]())
        for index in rows.indices {
            rows[index].notes = try notes(on: rows[index].recipientKey)
            guard rows[index].isTagged, !forCopy || rows[index].id != message else { continue }
            if rows[index].id != message {
                message = rows[index].id
                var room = forCopy ? Int.max : 1000
                tags = try notes(on: MailNote.RecipientKey(message, "")).filter { tag in
                    room -= max(50, tag.text.utf8.count)
                    return room >= 0
                }
            }
            rows[index].notes += tags
        }
    }
}

extension MailHistory {
    /// The notes on each recipient, whether or not this node has its row.
    package func notes(on subjects: [MailNote.RecipientKey]) throws(DatabaseError) -> [MailNote.RecipientKey:
        [MailNote]]
    {
        var found: [MailNote.RecipientKey: [MailNote]] = [:]
        for (day, subjects) in Dictionary(grouping: subjects, by: { RowKey.day(of: $0.message.ulid.time) }) {
            let notes = try fileLock.reading { () throws(DatabaseError) -> [[MailNote]]? in
                guard let file = file(of: day) else { return nil }
                return try runRecordingDamage(file) { () throws(DatabaseError) in
                    try noteReader.withLock { reader throws(DatabaseError) in try reader.notes(on: subjects, in: file) }
                }
            }
            for (subject, notes) in zip(subjects, notes ?? []) { found[subject] = notes }
        }
        return found
    }

    /// The notes on all recipients of a message.
    package func notes(on message: MessageID) throws(DatabaseError) -> [MailNote.WithRecipientKey] {
        var found: [MailNote.WithRecipientKey] = []
        try read(RowKey.day(of: message.ulid.time)) { _, database throws(DatabaseError) in
            guard try database.hasNotes() else { return }
            try database.run(
                "SELECT \(MailNote.columns), address FROM notes WHERE message = ?", [.blob(message.ulid.bytes)]
            ) { if let note = MailNote($0) { found.append((MailNote.RecipientKey(message, $0.text(11)), note)) } }
        }
        return found.compactMap { subject, note in erasures.redacted(note, on: subject).map { (subject, $0) } }
    }
}

extension Erasures {
    /// Nil if the recipient was erased.
    func redacted(_ original: MailNote, on subject: MailNote.RecipientKey) -> MailNote? {
        let time = subject.message.ulid.time
        guard !Erasures.hasErasureMarker(redacted(address: Array(subject.address.utf8), at: time)) else { return nil }
        var note = original
        note.text = redacted(note.text, at: time)
        return note
    }
}

extension MailNote {
    private static let unsubscribeFieldText = "unsubscribe-field"

    /// Marks mail that has its own `List-Unsubscribe`, for a complaint that arrives after its journal is gone.
    static func unsubscribeField(at time: WallTime) -> MailNote {
        var note = MailNote(.tracked, at: time)
        // The serial keeps it apart from the note that the event log may add.
        (note.text, note.serial) = (unsubscribeFieldText, 1)
        return note
    }

    /// Nil for a name that is longer than a `List-Id` may be (RFC 2919), because it is stored for each recipient.
    static func listNote(naming name: String, at time: WallTime) -> MailNote? {
        guard name.utf8.count <= 255 else { return nil }
        var note = MailNote(.list, at: time)
        note.text = name
        return note
    }

    /// Whether the note shows that unsubscribes apply to its message.
    package var marksListMail: Bool {
        kind == .tracked && (text.contains(bytes: "list") || text == MailNote.unsubscribeFieldText)
    }
}
