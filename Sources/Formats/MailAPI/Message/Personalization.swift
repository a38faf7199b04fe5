internal import Primitives
internal import SMTP

/// A request to send each recipient a separate copy of a message, with that recipient's variables substituted.
enum Personalization: Sendable {
    /// An object with the variables of each address in `to`.
    case mailgun(JSONNode, field: String)
    /// `X-SMTPAPI`, whose lists have one item for each recipient.
    case sendGrid(SendGridHeader)

    private static let maximumCopies = 1000

    /// The name of the request field or header field that requested personalization.
    var requestFieldName: String {
        switch self {
        case .mailgun(_, let field): field
        case .sendGrid: SendGridHeader.name
        }
    }

    /// One function per `to` recipient, which builds that recipient's copy. Recipients in `cc` and `bcc` get every copy.
    func copyBuilders(of mail: MailRequest) throws(RequestError) -> [() throws(RequestError) -> MailRequest] {
        guard (1...Personalization.maximumCopies).contains(mail.to.count) else {
            throw RequestError(
                .malformed, "to", "expected 1 to \(Personalization.maximumCopies) recipients with \(requestFieldName)")
        }
        var byAddress: [String: JSONNode] = [:]
        switch self {
        case .mailgun(.object(let members), _):
            // Some clients use `Name <address>` as the key, instead of the bare address.
            for (key, value) in members {
                byAddress[(key.split(atLast: "<")?.after.removing(suffix: ">") ?? key).lowercased()] = value
            }
        case .mailgun(let node, _) where !node.isEmpty:
            throw RequestError(.malformed, requestFieldName, "expected an object, got \(node.typeDescription)")
        case .mailgun: break
        case .sendGrid(let header): try header.checkListLengths(recipients: mail.to.count)
        }
        return mail.to.enumerated().map { index, recipient in
            { [byAddress] () throws(RequestError) -> MailRequest in
                var copy = mail
                copy.to = [recipient]
                switch self {
                case .mailgun:
                    var variables = Variables(builtInFor: recipient, requestFieldName)
                    try variables.add(
                        byAddress[recipient.address.description.lowercased()] ?? .null, prefix: "recipient.")
                    try copy.substitute(variables)
                case .sendGrid(let header): try header.personalize(&copy, at: index)
                }
                return copy
            }
        }
    }
}

extension Variables {
    /// The variables that Mailgun defines for every recipient.
    init(builtInFor recipient: Mailbox, _ field: String) {
        self.init(.mailgun, field)
        let names = recipient.name.split(atFirst: " ")
        self.recipient = recipient.address.description
        set("recipient", recipient.text)
        set("recipient_email", recipient.address.description)
        set("recipient_name", recipient.name)
        set("recipient_fname", names?.before ?? recipient.name)
        set("recipient_lname", names?.after ?? "")
    }
}
