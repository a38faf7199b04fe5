internal import EventLoop
package import Node
internal import Primitives
package import SMTP

extension Pipeline {
    /// Signs and queues a plain text that Baton has written itself. It can be called from any thread.
    ///
    /// - Parameter subject: Printable ASCII.
    package func submit(notice text: String, subject: String, from: Address, to: [Address]) async -> SubmissionAnswer {
        await loop.perform {
            let (id, now, body) = (self.node.allotMessageID(), Clock.wall(), Base64.encode(Array(text.utf8)))
            let messageID = "<\(id)@\(from.domainKey)>"
            let header = [
                "From: Baton <\(from)>", "To: " + to.map(\.description).joined(separator: ",\r\n "),
                "Subject: \(subject)", "Date: \(now.rfc5322)", "Message-ID: \(messageID)",
                "Auto-Submitted: auto-generated", "MIME-Version: 1.0", "Content-Type: text/plain; charset=utf-8",
                "Content-Transfer-Encoding: base64", "\r\n",
            ]
            var content = Array(header.joined(separator: "\r\n").utf8)
            for start in stride(from: 0, to: body.count, by: 76) {
                content += body[start...].prefix(76) + [0x0d, 0x0a]
            }
            var (summary, digest) = (ContentSummary(), self.signer.newDigest)
            (summary.size, summary.messageID) = (UInt64(content.count), Array(messageID.utf8))
            digest?.append(content)
            var envelope = Envelope(reversePath: from, recipients: to, body: .sevenBit)
            // Raise the priority, so that a notice about a backlog does not wait behind that backlog.
            envelope.options.priority = 4
            let message = PendingSubmission(
                id: id, envelope: envelope, content: .inline(content), summary: summary, digest: digest,
                client: "baton",
                origin: .report)
            return await message.submit(to: self, at: now)
        }
    }
}
