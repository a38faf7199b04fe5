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
        // Read the recipients before they get a domain, which would hide that they are local.
        let emptyLine = text.indices.dropFirst(2).first {
            text[$0] == 0x0a && (text[$0 - 1] == 0x0a || text[$0 - 1] == 0x0d && text[$0 - 2] == 0x0a)
        }
        let start = Array(text.prefix((emptyLine ?? text.count) + 1))
        let header = DotStuffing.stuffed(MessageRepair.repaired(start, defaults: .init(domain: "", author: nil)))
        let resent = Self.fields(Self.recipientFields.map { "resent-" + $0 }, in: header)
        recipients = (resent.isEmpty ? Self.fields(Self.recipientFields, in: header) : resent).flatMap { field in
            Self.addresses(in: header[field].drop { $0 != UInt8(ascii: ":") }.dropFirst())
        }
        // Nodes need both fields to recognize a message that is submitted twice.
        for (name, value) in [("Message-ID", "<\(id)>"), ("Date", date.rfc5322)]
        where Self.fields([name.lowercased()], in: content).isEmpty {
            content.insert(contentsOf: "\(name): \(value)\r\n".utf8, at: 0)
        }
        HeaderSection.remove(Self.removedFields.map { Array($0.utf8) }, fromStuffed: &content)
        self.content = content
    }

    private static func fields(_ names: [String], in content: [UInt8]) -> [Range<Int>] {
        names.flatMap { HeaderSection.fieldRanges(of: Array($0.utf8), inStuffed: content) }
    }

    /// Reads an address list, in which complete addresses may also be separated by spaces.
    static func addresses(in list: some Sequence<UInt8>) -> [String] {
        MailboxList.addresses(in: list).flatMap { address in
            let words = address.unicodeScalars.split(separator: " ")
            return words.allSatisfy { $0.contains("@") && !$0.contains("\"") } ? words.map { String($0) } : [address]
        }
    }
}
