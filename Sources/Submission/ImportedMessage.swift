internal import Journal
internal import EventLoop
internal import Node
package import Primitives
package import SMTP

/// An unfinished message from another data directory (`baton journal import`).
package struct ImportedMessage: Sendable {
    /// Its id there. A message that is imported twice is queued once.
    package var id: String
    /// Empty for the null reverse-path.
    package var sender: String
    package var recipients: [String]
    package var user: String
    /// With its header, as an `.eml` file.
    package var content: [UInt8]
    /// Why it is to be held; nil to deliver it at once.
    package var holdReason: String?

    package init(
        id: String, sender: String, recipients: [String], user: String, content: [UInt8], holdReason: String?
    ) {
        self.id = id
        self.sender = sender
        self.recipients = recipients
        self.user = user
        self.content = content
        self.holdReason = holdReason
    }
}

package enum ImportOutcome: Sendable {
    /// A repeat was imported before, and is not queued again.
    case queued(MessageID, isRepeat: Bool)
    case refused(Reply)
}

extension Pipeline {
    /// Queues the message unchanged: it was signed and given its header fields when it was first accepted.
    ///
    /// A message with a `holdReason` is scheduled a minute ahead, in which time the caller must hold it.
    package func submit(_ imported: ImportedMessage) async -> ImportOutcome {
        if let refusal = node.admission() { return .refused(refusal) }
        var envelope = Envelope(
            reversePath: imported.sender.isEmpty ? nil : Address(parsed: Array(imported.sender.utf8)),
            recipients: imported.recipients.map { Address(parsed: Array($0.utf8)) }, body: .eightBit)
        if imported.holdReason != nil { envelope.options.hold = .interval(60) }
        let collector = ContentCollector(maximumSize: settings.maximumMessageSize.bytes, headerFields: headerFields)
        let message = ArrivingMessage(.imported, collector, envelope, in: self)
        defer { message.release() }
        await message.receive(imported.content)
        message.endChunks()
        let content: Submission.Content
        do throws(ArrivingMessage.Refusal) {
            content = try await message.end(envelope, user: imported.user)
        } catch {
            return .refused(error.reply)
        }
        envelope.smtputf8 = message.summary.hasInternationalizedField
        let id = node.allotMessageID()
        let incoming = IncomingMessage(
            id: id, envelope: envelope, content: content, summary: message.summary,
            fingerprint: Fingerprint(envelope, key: Array("import \(imported.id)".utf8), user: imported.user),
            client: "import", user: imported.user)
        switch await incoming.submit(to: self, at: Clock.wall()) {
        case .queued(let queued): return .queued(queued, isRepeat: queued != id)
        case .refused(let reply): return .refused(reply)
        }
    }
}
