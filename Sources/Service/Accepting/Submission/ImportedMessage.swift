internal import EventLoop
package import Journal
internal import Node
package import Primitives
package import SMTP

/// An unfinished message from another data directory (`baton journal import`) or from a backup.
package struct ImportedMessage: Sendable {
    /// The message's id at its source. A message that is imported twice is queued once.
    package var sourceID: String
    /// Empty for the null reverse-path.
    package var sender: String
    package var recipients: [String]
    package var user: String
    /// The whole message including its header, as in an `.eml` file.
    package var content: [UInt8]
    /// The holds of each recipient. One without any is delivered at once.
    package var holds: [[Hold]]
    package var options = EnvelopeOptions()
    /// The list, tags and other stored fields, as `StoredField.encodeForExport` returns them.
    package var storedFields: [String] = []
    /// The text that is recorded as the client's address.
    package var client = "import"
    /// The message's id in this cluster, if the caller has already allocated one.
    package var newID: MessageID?

    package init(
        sourceID: String, sender: String, recipients: [String], user: String, content: [UInt8]
    ) {
        self.sourceID = sourceID
        self.sender = sender
        self.recipients = recipients
        self.user = user
        self.content = content
        holds = recipients.map { _ in [] }
    }

    /// Holds the selected recipients that have no hold of their own. A rule's hold does not count: it ends for much mail at once.
    package mutating func holdRemainingRecipients(
        for cause: HoldCause, reason: String, where isSelected: (_ address: String) -> Bool = { _ in true }
    ) {
        let added = Hold(cause, by: client, reason: reason)
        holds = zip(recipients, holds).map { address, existing in
            existing.allSatisfy(\.cause.isRule) && isSelected(address) ? existing + [added] : existing
        }
    }
}

package enum ImportOutcome: Sendable {
    /// `isDuplicate` means that the message was imported before, and was not queued again.
    case queued(MessageID, isRepeat: Bool)
    case refused(Reply)
}

extension Pipeline {
    /// Queues the message unchanged: it was signed and given its header fields when it was first accepted.
    package func submit(_ imported: ImportedMessage) async -> ImportOutcome {
        if let refusal = node.readinessRefusal() { return .refused(refusal) }
        var envelope = Envelope(
            reversePath: imported.sender.isEmpty ? nil : Address(parsed: Array(imported.sender.utf8)),
            recipients: imported.recipients.map { Address(parsed: Array($0.utf8)) }, body: .eightBit)
        envelope.options = imported.options
        let collector = ContentCollector(
            maximumSize: settings.maximumMessageSize.bytes, headerFields: collectedFieldNames)
        let message = ArrivingMessage(.imported, collector, envelope, in: self)
        defer { message.release() }
        await message.receive(imported.content)
        message.endChunks()
        let content: Submission.Content
        do throws(ArrivingMessage.Refusal) {
            content = try await message.finishProcessing(envelope, user: imported.user)
        } catch {
            return .refused(error.reply)
        }
        envelope.smtputf8 = message.summary.hasInternationalizedField
        let id = imported.newID ?? node.allotMessageID()
        var summary = message.summary
        summary.headerFields += StoredField.decodeFromExport(imported.storedFields)
        let incoming = PendingSubmission(
            id: id, envelope: envelope, content: content, summary: summary,
            fingerprint: MessageFingerprint(
                envelope, key: Array("import \(imported.sourceID)".utf8), user: imported.user),
            client: imported.client, user: imported.user,
            holds: Submission.Holds(
                imported.holds, isUncertain: imported.holds.joined().contains { $0.cause == .uncertain }),
            origin: .import)
        switch await incoming.submit(to: self, at: Clock.wall()) {
        case .queued(let queued): return .queued(queued, isRepeat: queued != id)
        case .refused(let reply): return .refused(reply)
        }
    }
}
