package import MailEvents
package import Primitives
internal import SMTP

extension MailRequest {
    /// The limit in bytes for each text of a test event, because the event log stores them.
    private static let maximumTestEventFieldBytes = 1000

    /// The `accepted` event of each recipient of a test message.
    package func testEvents(id: MessageID, user: String) -> [MailEvent] {
        func shortened(_ text: String) -> String {
            String(decoding: text.utf8.characterSafePrefix(MailRequest.maximumTestEventFieldBytes), as: UTF8.self)
        }
        var facts = MessageFacts(id, user: user)
        (facts.sender, facts.messageID, facts.tags) = (sender?.description ?? "", "<test.\(id)@baton>", tags)
        facts.metadata = metadata.filter { $0.name != "tag" || !tags.contains($0.value) }
        facts.markAsTestMessage(
            from: from?.text ?? "", to: shortened(toHeaderText), subject: shortened(subject ?? ""), sendAt: sendAt,
            attachments: attachments.filter { !$0.isInline }.prefix(20).map {
                ($0.name, shortened($0.type.split(atFirst: ";")?.before ?? $0.type))
            })
        return recipients.map { MailEvent(.accepted, of: facts, to: $0.description, at: id.ulid.time) }
    }
}
