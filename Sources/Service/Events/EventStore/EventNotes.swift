package import MailEvents
package import MailHistory
internal import Primitives
package import SQLiteDatabase

/// The event log carries notes to the history of every node (`architecture.md`, 'Notes').
extension EventLog {
    private static let batchesPerForwardingStep = 2000
    private static let notesPerForwardingStep = 4000

    /// Passes a batch of new notes to `store`; if that fails, the next call repeats them. Returns whether more are pending.
    package func forwardNotes(to store: ([MailNote.WithRecipientKey]) async throws(DatabaseError) -> Void)
        async throws(DatabaseError) -> Bool
    {
        let keys = try await index.unforwardedBatchKeys(limit: EventLog.batchesPerForwardingStep)
        var (notes, read) = ([MailNote.WithRecipientKey](), 0)
        for key in keys where notes.count < EventLog.notesPerForwardingStep {
            var tagged: Set<MessageID> = []
            for event in try await events(in: key) ?? [] where event.hasNotes {
                quarantine.runUnlessQuarantined(event.message.id, stage: "events") {
                    let event = event.redacted(erasures)
                    notes += event.notes
                    if event.kind == .accepted, tagged.insert(event.message.id).inserted { notes += event.tagNotes }
                }
            }
            read += 1
        }
        if !notes.isEmpty { try await store(notes) }
        if read > 0 { try await index.markForwarded(Array(keys.prefix(read))) }
        return read < keys.count || read == EventLog.batchesPerForwardingStep
    }
}

extension MailEvent {
    /// Whether the event has information that the history cannot read from the journals.
    var hasNotes: Bool {
        guard !message.flags.contains(.test) else { return false }
        return kind == .accepted
            ? !(message.flags.isEmpty && message.tags.isEmpty && message.unsubscribeList.isEmpty)
            : message.flags.contains(.partial)
    }

    package var notes: [MailNote.WithRecipientKey] {
        guard hasNotes else { return [] }
        let subject = MailNote.RecipientKey(message.id, recipient)
        guard kind != .accepted else { return [(subject, trackingFeaturesNote)] }
        guard let kind = MailNote.Kind(rawValue: report?.kind ?? kind.rawValue) else { return [] }
        var note = MailNote(kind, at: report?.time ?? time, heard: time)
        note.upstream = upstream
        if kind.isUpstreamReport {
            note.code = code
            note.text = [enhanced, reply].filter { !$0.isEmpty }.joined(separator: " ")
            if let report {
                (note.source, note.host, note.node) = (report.source, report.host, report.node)
                note.isSuperseded = report.isSuperseded
            }
        } else {
            note.text = kind == .clicked ? MailEvent.sanitizedLink(linkOrListName) : linkOrListName
            (note.serial, note.source) = (Int64(bitPattern: serial), botKind)
        }
        return [(subject, note)]
    }

    /// The URL without user info and fragment. Only `/` or `?` can follow its host, so the origin can be shown without any secrets.
    private static func sanitizedLink(_ url: String) -> String {
        guard let (scheme, rest) = url.split(atFirst: ":") else { return url }
        // Browsers read a backslash like a slash (URL Standard §4.4).
        let link = rest.utf8.drop { $0 == 0x2f || $0 == 0x5c }.prefix { $0 != UInt8(ascii: "#") }
        let authority = link.prefix { !"/\\?".utf8.contains($0) }
        let host = authority.split(separator: UInt8(ascii: "@")).last ?? authority
        var path = String(decoding: link.dropFirst(authority.count), as: UTF8.self)
        // Drop the query if it may contain an address, because erasure cannot find encoded addresses.
        if path.contains(bytes: "@") || path.contains(bytes: "%40") { path = path.split(atFirst: "?")?.before ?? path }
        return "\(scheme)://\(String(decoding: host, as: UTF8.self))"
            + (path.removing(prefix: "\\").map { "/" + $0 } ?? path)
    }

    private var trackingFeaturesNote: MailNote {
        var note = MailNote(.tracked, at: time)
        note.text = [
            (message.flags.contains(.tracksOpens), "opens"), (message.flags.contains(.tracksClicks), "clicks"),
            (!message.unsubscribeList.isEmpty, "list"), (!message.tags.isEmpty, "tags"),
        ].filter(\.0).map(\.1).joined(separator: " ")
        return note
    }

    fileprivate var tagNotes: [MailNote.WithRecipientKey] {
        message.tags.map { tag in
            var note = MailNote(.tag, at: time)
            (note.text, note.serial) = (tag, Int64(MailEvent.serial(of: tag) >> 17))
            return (MailNote.RecipientKey(message.id, ""), note)
        }
    }
}
