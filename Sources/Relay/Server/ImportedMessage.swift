internal import Journal
internal import EventLoop
package import Node
internal import Primitives
internal import SMTP

/// A message that another data directory held unfinished (`baton journal import`).
package struct ImportedMessage: Sendable {
    /// As it was known there: imported twice, it is one message all the same.
    package var id: String
    /// Empty for the null reverse-path.
    package var sender: String
    package var recipients: [String]
    package var user: String
    /// With its header, as an `.eml` file.
    package var content: [UInt8]
    /// Why it waits for a person; nil: it goes at once.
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

extension SMTPServer {
    /// Takes it as it is: it was signed and given its header when its client handed it in.
    func submit(_ imported: ImportedMessage) async -> SubmissionAnswer {
        if let refusal = host.admission() { return .refused(refusal) }
        var envelope = Envelope(
            reversePath: imported.sender.isEmpty ? nil : Address(parsed: Array(imported.sender.utf8)),
            recipients: imported.recipients.map { Address(parsed: Array($0.utf8)) }, body: .eightBit)
        // Until the command that keeps it back is committed.
        if imported.holdReason != nil { envelope.options.hold = .interval(60) }
        let collector = ContentCollector(
            maximumSize: settings.maximumMessageSize.bytes, headerFields: headerFields)
        let message = ArrivingMessage(.imported, collector, envelope, self)
        defer { message.release(self) }
        var rest = imported.content[...]
        while !rest.isEmpty {
            let piece = rest.prefix(ArrivingMessage.slice)
            piece.withUnsafeBytes { message.feed(chunk: $0) }
            rest = rest.dropFirst(piece.count)
            await message.makeRoom(self)
        }
        message.endChunks()
        let content: Submission.Content
        do throws(ArrivingMessage.Refusal) {
            content = try await message.end(envelope, user: imported.user, self)
        } catch {
            return .refused(error.reply)
        }
        envelope.smtputf8 = message.summary.hasInternationalizedField
        let incoming = IncomingMessage(
            id: host.allotMessageID(), envelope: envelope, content: content, summary: message.summary,
            fingerprint: Fingerprint(envelope, key: Array("import \(imported.id)".utf8), user: imported.user),
            client: "import", user: imported.user)
        let answer = await incoming.submit(to: host, at: Clock.wall())
        if case .queued(let id) = answer, let reason = imported.holdReason {
            _ = await host.command(Command(.hold, id, by: "import", reason: reason))
        }
        return answer
    }
}

extension RelayHandle {
    /// Puts a message of another data directory into the queue.
    package func submit(_ imported: ImportedMessage) async -> SubmissionAnswer {
        await onLoopAsync { host in
            await host.server?.submit(imported) ?? .refused(Reply(421, 4, 3, 2, "Shutting down, try again later"))
        }
    }
}
