package import Primitives

/// Metadata of a message that is stored among its accept's `headerFields` as ` NAME:VALUE`. No real header field starts
/// with a space, and older versions preserve these entries without interpreting them.
package enum StoredField: String, Sendable {
    /// An application's label, as `name=value`.
    case label
    /// The exact form of a label (`MailEvents/StoredLabels.swift`).
    case metadata
    /// The labels have filled a template, so they are content.
    case templated
    /// The value of a label that is a tag rather than metadata.
    case tag
    /// The id in the response to the API request, if it differs from the message's id.
    case request
    /// A group of messages that are cancelled together.
    case batch
    case list
    /// The header has `List-Unsubscribe`, and the sender does not bypass unsubscribes.
    case unsubscribable
    /// The sender bypasses the suppressions that complaints about its own mail have caused.
    case bypass
    /// Marks bulk mail. The value is the identifier in its `List-Id` field, or empty.
    case bulk
    /// The sender gets no bounce messages or delay warnings. Unlike `NOTIFY=NEVER`, it leaves upstreams' reports to Baton on.
    case silent
    /// Records the message's events even without a webhook. The value lists what is tracked: `opens`, `clicks`, both or neither.
    case events
    /// Why opens and clicks are not tracked, although that was wanted.
    case untracked
    /// The index of the first envelope recipient that is an archive copy. All later ones are archive copies too.
    case archive
    /// A provider whose control fields are in the header, and which must therefore deliver the message.
    case control

    package func encodedField(_ value: String) -> [UInt8] { Array(" \(rawValue):\(value)".utf8) }

    package func values(in fields: [[UInt8]]) -> [String] {
        let name = rawValue.utf8
        let colon = name.count + 1
        return fields.compactMap { field in
            guard field.count > colon, field[colon] == 0x3a, field[0] == 0x20, field.dropFirst().starts(with: name)
            else { return nil }
            return String(decoding: field[(colon + 1)...], as: UTF8.self)
        }
    }

    package func occurs(in fields: [[UInt8]]) -> Bool { !values(in: fields).isEmpty }
}

extension StoredField {
    /// The fields that a backup or export includes, as `NAME:VALUE`, even those that this version does not know. `archive` and
    /// `control` are omitted, because an import recomputes them.
    package static func encodeForExport(_ fields: [[UInt8]]) -> [String] {
        fields.filter { $0.first == 0x20 && !isRecomputed($0) }
            .map { String(decoding: $0.dropFirst(), as: UTF8.self) }
    }

    package static func decodeFromExport(_ fields: [String]) -> [[UInt8]] {
        fields.map { [0x20] + $0.utf8 }.filter { !isRecomputed($0) }
    }

    private static func isRecomputed(_ field: [UInt8]) -> Bool {
        archive.occurs(in: [field]) || control.occurs(in: [field])
    }
}

extension AcceptRecord {
    /// Reads the accept frame at this offset, without its content; nil if the frame is damaged.
    package static func read(
        at offset: UInt64, of journal: JournalID, _ read: (_ offset: UInt64, _ count: Int) throws -> [UInt8]
    ) throws -> AcceptRecord? {
        let head = try read(offset, FrameHeader.size)
        guard head.count == FrameHeader.size,
            case .header(let header) = FrameHeader.parse(head, journal: journal, offset: offset)
        else { return nil }
        var record: AcceptRecord?
        _ = try scanJournal(
            journal, from: offset, epoch: header.epoch, length: offset + UInt64(header.frameLength), afterDamage: .stop,
            read: read, frame: { if case .accept(let accept) = $0.record { record = accept } })
        return record
    }

    /// The number of recipients without the archive copies, which come last and are hidden from the sender.
    package var nonArchiveRecipientCount: Int {
        StoredField.archive.values(in: headerFields).first.flatMap { Int($0) }.map { max(0, $0) } ?? recipients.count
    }

    /// The list whose unsubscribes stop the message; `*` if only those from all lists do, and nil if none do.
    package var unsubscribeScope: String? {
        StoredField.list.values(in: headerFields).first
            ?? (StoredField.unsubscribable.occurs(in: headerFields) ? "*" : nil)
    }

    /// The name of the message's list, or else the identifier in its `List-Id` field.
    package var listName: String? {
        StoredField.list.values(in: headerFields).first
            ?? StoredField.bulk.values(in: headerFields).first { !$0.isEmpty }
    }

    package var categoryNames: [MailCategories.Name] {
        MailCategories.names(list: listName, tags: StoredField.tag.values(in: headerFields))
    }

    /// The hashes of the tags for which `categories` has no room.
    package var laterTagHashes: [UInt32] {
        MailCategories.allNames(list: listName, tags: StoredField.tag.values(in: headerFields))
            .dropFirst(MailCategories.maximumCategories).map(\.stableHash)
    }

    package var categories: MailCategories {
        MailCategories(
            categoryNames,
            isBulk: StoredField.bulk.occurs(in: headerFields) || StoredField.list.occurs(in: headerFields))
    }
}
