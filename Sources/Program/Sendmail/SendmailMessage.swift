internal import Primitives
internal import SMTP

/// A program's message, repaired and prepared for submission.
struct SendmailMessage {
    /// The dot-stuffed message, without the final dot.
    let content: [UInt8]
    /// The addresses in `To`, `Cc` and `Bcc`, or in their `Resent-` forms if the message has any (RFC 5322 §3.6.6).
    let recipients: [String]

    private static let recipientFields = ["to", "cc", "bcc"]
    /// Fields that are private, or that only final delivery should write.
    private static let removedFields = ["bcc", "resent-bcc", "return-path", "content-length"]

    init(_ text: [UInt8], defaults: MessageRepair.AddressDefaults, id: String, date: WallTime) {
        var content = DotStuffing.stuffed(MessageRepair.repaired(text, defaults: defaults))
        func fields(_ names: [String]) -> [Range<Int>] {
            names.flatMap { HeaderSection.fieldRanges(of: Array($0.utf8), inStuffed: content) }
        }
        let resent = fields(Self.recipientFields.map { "resent-" + $0 })
        recipients = (resent.isEmpty ? fields(Self.recipientFields) : resent).flatMap { field in
            Self.addresses(in: content[field].drop { $0 != UInt8(ascii: ":") }.dropFirst())
        }
        // Nodes need both fields to recognize a message that is submitted twice.
        for (name, value) in [("Message-ID", "<\(id)>"), ("Date", date.rfc5322)]
        where fields([name.lowercased()]).isEmpty {
            content.insert(contentsOf: "\(name): \(value)\r\n".utf8, at: 0)
        }
        HeaderSection.remove(Self.removedFields.map { Array($0.utf8) }, fromStuffed: &content)
        self.content = content
    }

    /// Reads an address list, in which complete addresses may also be separated by spaces.
    static func addresses(in list: some Sequence<UInt8>) -> [String] {
        MailboxList.addresses(in: list).flatMap { address in
            let words = address.unicodeScalars.split(separator: " ")
            return words.allSatisfy { $0.contains("@") && !$0.contains("\"") } ? words.map { String($0) } : [address]
        }
    }
}
