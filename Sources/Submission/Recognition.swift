internal import Journal
internal import Node
internal import Primitives
internal import SMTP

/// Gathers while a message arrives what it is recognised by, should its client send it again, and takes out of its header what is
/// not for others: the field with the client's key (`smtp.idempotencyHeader`), `Bcc`, and the line of a mailbox file.
struct Recognition {
    static let blindCopies = [Array("bcc".utf8), Array("resent-bcc".utf8)]

    /// In lower case; empty for none.
    private let keyField: [UInt8]
    /// The names of the fields that go, in lower case.
    private let removed: [[UInt8]]
    /// Whether some of them are fields that the content's summary does not report.
    private let hasUnreportedFields: Bool
    private var checksum = CRC32C()
    private var hasBegun = false

    init(keyField: [UInt8], removing names: [[UInt8]], and others: [[UInt8]] = []) {
        self.keyField = keyField
        removed = others.isEmpty ? names : names + others
        hasUnreportedFields = !others.isEmpty
    }

    /// A long message's next piece, before it goes to the journal. The first has the whole header.
    mutating func consume(_ piece: inout [UInt8]) {
        if !hasBegun { HeaderSection.remove(removed, fromStuffed: &piece) }
        hasBegun = true
        checksum.update(piece.span.bytes)
    }

    /// The whole of a short message, or the rest of a long one.
    ///
    /// - Returns: Nil when nothing tells the message from another that is equal.
    mutating func finish(
        _ content: inout [UInt8], _ envelope: Envelope, _ summary: inout ContentSummary, user: String
    ) -> Fingerprint? {
        let key = takeKey(&summary)
        if !hasBegun, key != nil || summary.hasBlindCopies || summary.hasMailboxLine || hasUnreportedFields {
            HeaderSection.remove(removed, fromStuffed: &content)
        }
        if let key, !key.isEmpty { return Fingerprint(envelope, key: key, user: user) }
        guard !summary.messageID.isEmpty, summary.hasDate else { return nil }
        checksum.update(content.span.bytes)
        return Fingerprint(envelope, messageID: summary.messageID, size: summary.size, checksum: checksum.value)
    }

    /// The value of the field, which nobody else needs to see.
    private func takeKey(_ summary: inout ContentSummary) -> [UInt8]? {
        guard !keyField.isEmpty, !summary.headerFields.isEmpty else { return nil }
        func isKey(_ field: [UInt8]) -> Bool {
            field.starts(with: keyField) && field.dropFirst(keyField.count).first == 0x3a
        }
        guard let field = summary.headerFields.first(where: isKey) else { return nil }
        summary.headerFields.removeAll(where: isKey)
        return Array(field.dropFirst(keyField.count + 1))
    }
}
