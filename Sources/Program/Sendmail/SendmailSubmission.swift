internal import CommandSupport
internal import FoundationEssentials
internal import Primitives
internal import SMTP

/// A message with its envelope, on its way to a server or in the spool.
struct SendmailSubmission: Codable, Equatable {
    /// The envelope sender; empty for the null reverse-path.
    var sender: String
    var recipients: [String]
    var notify: UInt8?
    var returned: UInt8?
    var envelopeID: String?
    /// Why the message is held for the operator; nil if it is not held.
    var holdReason: String?
    /// The dot-stuffed message without its final dot. In a spool file it follows the envelope's line.
    var content: [UInt8] = []

    private enum CodingKeys: CodingKey { case sender, recipients, notify, returned, envelopeID, holdReason }
}

extension SendmailSubmission {
    /// Reads a spool file; nil if it is damaged.
    init?(file: [UInt8]) {
        guard let end = file.firstIndex(of: 0x0a),
            var letter = try? JSONDecoder().decode(SendmailSubmission.self, from: Data(file[..<end]))
        else { return nil }
        letter.content = Array(file[(end + 1)...])
        self = letter
    }

    /// The first line of a spool file, without its LF.
    func envelopeLine() throws(CommandFailure) -> [UInt8] {
        do {
            return Array(try JSONEncoder().encode(self))
        } catch {
            throw CommandFailure("the envelope cannot be encoded: \(error)")
        }
    }

    var recipientOptions: RecipientOptions { RecipientOptions(notify: notify.map { .init(rawValue: $0) }) }

    /// Builds an SMTP transaction for the given recipients. The caller must have checked their syntax.
    func request(id: UInt64, to recipients: [String]) -> TransactionRequest {
        var options = EnvelopeOptions()
        options.returnedContent = returned.flatMap(EnvelopeOptions.ReturnedContent.init)
        // Sanitize or drop an ID that is invalid as ENVID (RFC 3461 §4.4), so that it cannot make the message fail.
        let encoded = XText.encode((envelopeID ?? "").utf8.map { (0x20...0x7e).contains($0) ? $0 : UInt8(ascii: "?") })
        if encoded.count <= 100 { options.envelopeID = encoded }
        for index in recipients.indices { options.set(recipientOptions, of: index) }
        let to = recipients.map { Address(parsed: Array($0.utf8)) }
        let from = sender.isEmpty ? nil : Address(parsed: Array(sender.utf8))
        return TransactionRequest(
            id: id, reversePath: from, recipients: to, size: UInt64(content.count),
            body: content.contains { $0 >= 0x80 } ? .eightBit : .sevenBit,
            smtputf8: (to + [from].compactMap(\.self)).contains(where: \.isInternationalized), options: options)
    }
}
