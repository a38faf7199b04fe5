internal import Primitives
internal import SMTP

/// All of a sender's mail, or a part of it. The property names are JSON keys and must not change.
package struct SenderScope: Codable, Hashable, Sendable {
    /// A sender is either an API key or user, or the IP address of a client that did not log in.
    package var user, client: String?
    /// Only the mail to this address, in lower case.
    package var to: String?
    /// Only the mail of the broadcast with this id.
    package var broadcast: String?

    /// Empty texts count as absent. Nil if there is no sender, as for Baton's own reports.
    package init?(user: String, client: String = "", to: String = "", broadcast: String = "") {
        if user.isEmpty {
            guard let address = IPAddress(client: client) else { return nil }
            self.client = address.description
        } else {
            self.user = user
        }
        if !to.isEmpty { self.to = to.lowercased() }
        if !broadcast.isEmpty { self.broadcast = broadcast }
    }

    /// All mail of the same sender.
    package var sender: SenderScope { part() }

    func part(to: Address? = nil, broadcast: JournalID? = nil) -> SenderScope {
        var part = self
        (part.to, part.broadcast) = (to?.description.lowercased(), broadcast?.description)
        return part
    }

    package func contains(_ other: SenderScope) -> Bool { self == other || self == other.sender }

    /// The names and values of the options that select this mail.
    package var fields: [(name: String, value: String)] {
        [("user", user), ("client", client), ("to", to), ("broadcast", broadcast)].compactMap { name, value in
            value.map { (name, $0) }
        }
    }

    package var options: String { fields.map { "--\($0.name) \($0.value.shellQuoted)" }.joined(separator: " ") }

    /// The scope as a phrase to follow the word "mail", such as `of user shop to ann@example.net`.
    package var words: String {
        (user.map { "of user \($0)" } ?? "from client \(client ?? "")") + (to.map { " to \($0)" } ?? "")
            + (broadcast.map { " in broadcast \($0)" } ?? "")
    }

    /// The scope's part of a cluster record key. The recipient is hashed, because the key of a removed rule is kept permanently.
    package var key: String {
        fields.map {
            "\($0)/\($0 == "to" ? String(nameKey($1.utf8), radix: 16) : $1.replacing(bytes: "/", with: "//"))"
        }
        .joined(separator: "/")
    }
}
