internal import Primitives
internal import SMTP

/// All of a sender's mail, or the part that meets every given condition. The property names are JSON keys and must not change.
package struct SenderScope: Codable, Hashable, Sendable {
    package enum Traffic: String, Codable, Sendable { case bulk, repeated }

    /// A sender is either an API key or user, or the IP address of a client that did not log in.
    package var user, client: String?
    /// Only the mail to this address, in lower case.
    package var to: String?
    /// Only the mail of the broadcast with this id.
    package var broadcast: String?

    package var list: String?
    /// One tag, or several with commas between them.
    package var tag: String?
    /// An `AcceptRecord.repeatedContentHash` in hexadecimal digits.
    package var content: String?
    package var traffic: Traffic?

    /// Empty texts count as absent. Nil if there is no sender, as for Baton's own reports.
    package init?(user: String, client: String = "", to: String = "", broadcast: String = "") {
        if user.isEmpty {
            guard var address = IPAddress(client: client) else { return nil }
            if case .v6 = address { address = address.ipv4MappedCounterpart ?? address }
            self.client = address.description
        } else {
            self.user = user
        }
        if !to.isEmpty { self.to = to.lowercased() }
        if !broadcast.isEmpty { self.broadcast = broadcast }
    }

    private init(senderOf other: SenderScope) {
        user = other.user
        client = other.client
    }

    /// All mail of the same sender.
    package var wholeSenderScope: SenderScope { SenderScope(senderOf: self) }

    func narrowed(to: Address? = nil, broadcast: JournalID? = nil, content: UInt32? = nil, traffic: Traffic? = nil)
        -> SenderScope
    {
        var part = wholeSenderScope
        part.to = to?.description.lowercased()
        part.broadcast = broadcast?.description
        part.content = content.map { String($0, radix: 16) }
        part.traffic = traffic
        return part
    }

    /// Whether it selects mail by its list or tag, or because it is bulk mail.
    var hasCategories: Bool { list != nil || tag != nil || traffic == .bulk }
    /// Whether it selects mail as the hold for a loop does.
    var selectsLoopingMail: Bool { to != nil || content != nil || traffic == .repeated }

    /// Whether it selects mail by what the messages are, and not only by their recipient or broadcast.
    var selectsKindOfMail: Bool { list != nil || tag != nil || content != nil || traffic != nil }

    /// Whether all mail in `other` is in this scope.
    package func contains(_ other: SenderScope) -> Bool {
        guard user == other.user, client == other.client, to == nil || to == other.to,
            broadcast == nil || broadcast == other.broadcast, content == nil || content == other.content,
            traffic != .repeated || other.traffic == .repeated || other.content != nil
        else { return false }
        return categories.isSubset(of: other.categories)
    }

    /// What mail must have to be in this scope. The mail of a list or a broadcast is always bulk mail.
    var categories: MailCategories {
        MailCategories(
            MailCategories.names(list: list, tags: tag.map { [$0] } ?? []),
            isBulk: traffic == .bulk || list != nil || broadcast != nil)
    }

    /// Whether this scope includes one recipient's copy of a message. The caller compares the sender.
    func selects(_ message: borrowing Message, to address: Address) -> Bool {
        if let to, to != address.description.lowercased() { return false }
        if let broadcast, broadcast != message.journal.description { return false }
        if let content, UInt32(content, radix: 16) != message.repeatedContentHash { return false }
        if traffic == .repeated, message.repeatedContentHash == 0 { return false }
        guard hasCategories else { return true }
        return categories.isSubset(of: message.categories, and: message.laterTagHashes)
    }

    /// The names and values of the options that select this mail.
    package var fields: [(name: String, value: String)] {
        [
            ("user", user), ("client", client), ("to", to), ("broadcast", broadcast), ("list", list), ("tag", tag),
            ("content", content), ("traffic", traffic?.rawValue),
        ].compactMap { name, value in value.map { (name, $0) } }
    }

    package var commandLineOptions: String {
        fields.map { "--\($0.name) \($0.value.shellQuoted)" }.joined(separator: " ")
    }

    /// The scope as a phrase to follow the word "mail", such as `of user shop to ann@example.net`.
    package var descriptionPhrase: String {
        var words = user.map { "of user \($0)" } ?? "from client \(client ?? "")"
        if let to { words += " to \(to)" }
        if let broadcast { words += " in broadcast \(broadcast)" }
        if let list { words += " on the list \(list)" }
        if let tag { words += " with the tag \(tag)" }
        if let content { words += " with the repeated content \(content)" }
        if let traffic { words += traffic == .bulk ? " sent in bulk" : " with repeated content" }
        return words
    }

    /// The scope's part of a cluster record key. What may name a person is hashed, because the key of a removed rule is kept
    /// permanently.
    package var key: String {
        fields.map { name, value in
            switch name {
            case "to": "to/" + String(caseInsensitiveHash(value.utf8), radix: 16)
            case "list", "tag": "\(name)/" + hexadecimal(SHA256.hash(Array(value.utf8))).prefix(16)
            default: "\(name)/" + value.replacing(bytes: "/", with: "//")
            }
        }
        .joined(separator: "/")
    }
}

extension Message {
    var sender: SenderScope? { SenderScope(user: userName, client: clientIP) }
}
