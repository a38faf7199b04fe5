package import Primitives
package import Routing
package import SMTP

extension Configuration {
    /// An entry of the `rewrite` section, which changes matching mail when it is accepted.
    package struct Rewrite: Hashable, Sendable {
        package struct HeaderField: Hashable, Sendable {
            package var name: String
            package var value: String
        }

        /// A new address for From that keeps the display name.
        package struct FromReplacement: Hashable, Sendable {
            /// The addresses to replace; empty for all.
            package var patterns: [Glob]
            package var address: Address
        }

        /// Patterns of SMTP users and API keys. An empty list matches all mail, including mail without a login.
        package var users: [Glob] = []
        /// Addresses or domains, with `*` for any part.
        package var senders: [Glob] = []
        package var clients: [AddressRange] = []
        /// These patterns must match every recipient, because all recipients get the same content.
        package var recipientDomains: [Glob] = []

        /// Here and in `authors`, `@example.com` replaces only the domain.
        package var envelopeSender: Address?
        package var authors: [FromReplacement] = []
        /// Header fields that replace the message's fields of the same name.
        package var replaced: [HeaderField] = []
        package var added: [HeaderField] = []
        /// Field names, or patterns with `*` for a name or for `Name: value`.
        package var removed: [String] = []
        /// Whether later entries apply too.
        package var continues = false

        package static func canRemove(_ name: String) -> Bool {
            isFieldName(name) && !protectedHeaderNames.contains(name)
                || ["received", "return-path", "dkim-signature", "reply-to"].contains(name)
        }

        package static func canAdd(_ name: String, _ value: String) -> Bool {
            isFieldName(name) && !protectedHeaderNames.contains(name.lowercased()) && isOneLine(value)
        }

        /// What the entry changes, in the words that `baton upstreams explain` prints.
        package var description: String {
            var words = envelopeSender.map { ["envelope sender \($0)"] } ?? []
            words += authors.map { "From address \($0.address)" }
            // Other fields' values may be a provider's token.
            words += replaced.map {
                ["From", "Reply-To"].contains($0.name) ? "\($0.name): \($0.value)" : "replaces \($0.name)"
            }
            words += added.map { "adds \($0.name)" }
            return (words + removed.map { "removes \($0)" }).joined(separator: "; ")
        }
    }

    private static let rewriteKeys = [
        "user", "sender", "client", "recipientDomain", "envelopeSender", "from", "replyTo", "add", "replace", "remove",
        "fromAddress", "continue",
    ]
    /// Fields that `add` and `replace` cannot change: trace and MIME fields, and those with their own keys.
    private static let protectedHeaderNames: Set<String> = [
        "received", "return-path", "dkim-signature", "date", "message-id", "mime-version", "content-type",
        "content-transfer-encoding", "from", "reply-to", "bcc", "resent-bcc",
    ]

    mutating func readRewrites(_ file: ConfigurationSection) {
        for (value, path) in file.list("rewrite") ?? [] {
            guard let section = ConfigurationSection(value, at: path, keys: Configuration.rewriteKeys, file.report)
            else {
                continue
            }
            section.warnOfNegatedPatterns(in: "user", "sender", "recipientDomain")
            var rewrite = Rewrite()
            rewrite.users = (section.strings("user") ?? []).map { Glob($0.text) }
            rewrite.senders = (section.strings("sender") ?? []).map { Glob($0.text.lowercased()) }
            rewrite.recipientDomains = (section.strings("recipientDomain") ?? []).map { Glob($0.text.lowercased()) }
            for item in section.strings("client") ?? [] {
                if let range = AddressRange(item.text) {
                    rewrite.clients.append(range)
                } else {
                    section.report.addError(
                        item.path, item.value.position,
                        "expected an address or range such as \"10.0.3.0/24\", got \"\(item.text)\"")
                }
            }
            if let text = section.string("envelopeSender") {
                rewrite.envelopeSender = Address(addressOrDomain: text) ?? (try? Address(path: text.utf8))
                if rewrite.envelopeSender == nil {
                    section.addError("envelopeSender", "expected a mail address or \"@domain\", got \"\(text)\"")
                }
            }
            if let text = section.string("fromAddress") {
                if let address = Address(addressOrDomain: text)?.withASCIIDomain, !address.isInternationalized {
                    rewrite.authors = [.init(patterns: rewrite.senders, address: address)]
                } else {
                    section.addError("fromAddress", "expected a mail address in ASCII or \"@domain\", got \"\(text)\"")
                }
                if section.value("from") != nil { section.addError("fromAddress", "conflicts with from: set only one") }
            }
            rewrite.continues = section.boolean("continue") ?? false
            for (key, name) in [("from", "From"), ("replyTo", "Reply-To")] {
                guard let text = section.string(key) else { continue }
                let addresses = MailboxList.addresses(in: text.utf8)
                let isList = !addresses.isEmpty && addresses.allSatisfy { $0.contains("@") }
                if isList, key == "replyTo" || addresses.count == 1, Configuration.isOneLine(text) {
                    rewrite.replaced.append(.init(name: name, value: text))
                } else {
                    section.addError(
                        key,
                        "expected a mail address with an optional display name (quote a "
                            + "name that has a comma), got \"\(text)\"")
                }
            }
            rewrite.replaced += readHeaderFields(section, "replace")
            rewrite.added = readHeaderFields(section, "add")
            rewrite.removed = (section.strings("remove") ?? []).compactMap { item in
                let (name, value) = item.text.split(atFirst: ":") ?? (item.text, "")
                guard Rewrite.canRemove(name.lowercased()) || checkHeaderIsChangeable(name, section, "remove") else {
                    return nil
                }
                return value.isEmpty ? name : "\(name): \(value.split(bytes: " ").joined(separator: " "))"
            }
            if rewrite.description.isEmpty {
                file.report.addError(
                    path, value.position,
                    "changes nothing: expected envelopeSender, from, fromAddress, replyTo, add, replace or remove")
            }
            rewrites.append(rewrite)
        }
    }

    func readHeaderFields(_ section: ConfigurationSection, _ key: String) -> [Rewrite.HeaderField] {
        guard let value = section.value(key),
            let object = ConfigurationSection(anyKeysOf: value, at: section.path(key), section.report)
        else { return [] }
        return object.keys.compactMap { name in
            guard let text = object.string(name), checkHeaderIsChangeable(name, section, key) else { return nil }
            guard Configuration.isOneLine(text) else {
                object.addError(name, "expected text without line breaks, up to 900 bytes")
                return nil
            }
            return Rewrite.HeaderField(name: name, value: text)
        }
    }

    private static func isOneLine(_ text: String) -> Bool {
        text.utf8.count <= 900 && text.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f }
    }

    private static func isFieldName(_ name: String) -> Bool {
        (1...76).contains(name.utf8.count) && name.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f && $0 != 0x3a }
    }

    private func checkHeaderIsChangeable(_ name: String, _ section: ConfigurationSection, _ key: String) -> Bool {
        if !Self.isFieldName(name) {
            section.addError(key, "\"\(name)\" is not a valid header field name")
        } else if Configuration.protectedHeaderNames.contains(name.lowercased()) {
            section.addError(
                key, "\(name) cannot be changed this way; for From and Reply-To, use the keys from and replyTo")
        } else {
            return true
        }
        return false
    }
}
