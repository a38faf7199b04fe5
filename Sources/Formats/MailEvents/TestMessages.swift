package import Primitives

/// Support for Mailgun's test mode: the message is not sent, and applications inspect it through its `accepted` event.
extension MessageFacts {
    private static let attachmentHeaderName = "attachment"
    private static let scheduledHeaderName = "scheduled-for"

    package mutating func markAsTestMessage(
        from: String, to: String, subject: String, sendAt: WallTime?, attachments: [(name: String, type: String)]
    ) {
        flags.insert(.test)
        headers = [Pair("from", from), Pair("to", to), Pair("subject", subject)]
        if let sendAt { headers.append(Pair(MessageFacts.scheduledHeaderName, String(sendAt.milliseconds / 1000))) }
        headers += attachments.map { Pair(MessageFacts.attachmentHeaderName, $0.type + "\n" + $0.name) }
    }

    func mailgunTestModeMessage(id: String) -> JSON {
        let attachments = headers.filter { $0.name == MessageFacts.attachmentHeaderName }.compactMap {
            $0.value.split(atFirst: "\n")
        }
        let fields = ["from", "to", "subject"].map { (name: $0, value: JSON.textUnlessEmpty(header($0) ?? "")) }
        return .object([
            "headers": .members([("message-id", .text(id))] + fields),
            "scheduled-for": header(MessageFacts.scheduledHeaderName).flatMap { Int64($0) }.map(JSON.number) ?? .absent,
            "attachments": .list(attachments.map { .object(["filename": .text($1), "content-type": .text($0)]) }),
        ])
    }
}
