internal import Journal
internal import Node
internal import Primitives
internal import SMTP

/// Computes the fingerprint that identifies a client's retry of a message. It also removes what recipients must not see
/// from the header: the idempotency key (`smtp.idempotencyHeader`), `Bcc`, `Return-Path`, and an mbox separator.
struct MessageFingerprinter {
    /// Only the server that makes the final delivery may add `Return-Path` (RFC 5321 §4.4).
    static let returnPathFieldName = Array("return-path".utf8)
    static let bccAndReturnPathNames = [Array("bcc".utf8), Array("resent-bcc".utf8), returnPathFieldName]

    /// The name of the idempotency key's field, in lower case; empty for none.
    private let idempotencyHeaderName: [UInt8]
    /// The lower-case names of the fields to remove.
    private let removedFieldNames: [[UInt8]]
    /// Whether `removedFieldNames` includes fields whose presence `ContentSummary` does not report.
    private let removesExtraFields: Bool
    private var checksum = CRC32C()
    private var hasConsumedHeader = false
    /// The subject of a long message, whose header is gone by the time of `finish`.
    private var consumedSubject: [UInt8]?

    init(idempotencyHeaderName: [UInt8], removing names: [[UInt8]], and others: [[UInt8]] = []) {
        self.idempotencyHeaderName = idempotencyHeaderName
        removedFieldNames = others.isEmpty ? names : names + others
        removesExtraFields = !others.isEmpty
    }

    /// Processes a long message's next piece before it is journaled. The first piece contains the whole header.
    mutating func consume(_ piece: inout [UInt8]) {
        if !hasConsumedHeader {
            HeaderSection.remove(removedFieldNames, fromStuffed: &piece)
            if !idempotencyHeaderName.isEmpty { consumedSubject = HeaderSection.normalizedSubject(inStuffed: piece) }
        }
        hasConsumedHeader = true
        checksum.update(piece.span.bytes)
    }

    /// Processes the whole of a short message, or the rest of a long one.
    ///
    /// - Returns: Nil if a retry could not be distinguished from a new message with the same content.
    mutating func finish(
        _ content: inout [UInt8], _ envelope: Envelope, _ summary: inout ContentSummary, user: String
    ) -> MessageFingerprint? {
        let key = takeIdempotencyKey(&summary)
        if !hasConsumedHeader,
            key != nil || summary.hasBccOrReturnPath || summary.hasMboxSeparator || removesExtraFields
        {
            HeaderSection.remove(removedFieldNames, fromStuffed: &content)
        }
        if let key, !key.isEmpty {
            let subject = consumedSubject ?? HeaderSection.normalizedSubject(inStuffed: content)
            return MessageFingerprint(envelope, key: key, user: user, subject: subject)
        }
        guard !summary.messageID.isEmpty, summary.hasDate else { return nil }
        checksum.update(content.span.bytes)
        return MessageFingerprint(envelope, messageID: summary.messageID, size: summary.size, checksum: checksum.value)
    }

    /// Removes the idempotency key from the summary's fields, and returns its value. That is empty if the field may have been
    /// truncated, since different keys would then look alike.
    private func takeIdempotencyKey(_ summary: inout ContentSummary) -> [UInt8]? {
        guard !idempotencyHeaderName.isEmpty, !summary.headerFields.isEmpty else { return nil }
        func isKey(_ field: [UInt8]) -> Bool {
            field.starts(with: idempotencyHeaderName) && field.dropFirst(idempotencyHeaderName.count).first == 0x3a
        }
        guard let field = summary.headerFields.first(where: isKey) else { return nil }
        summary.headerFields.removeAll(where: isKey)
        guard field.count < ContentSummary.maximumHeaderFieldLength else { return [] }
        return Array(field.dropFirst(idempotencyHeaderName.count + 1))
    }
}
