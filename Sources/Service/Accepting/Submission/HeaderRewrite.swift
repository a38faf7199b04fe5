package import Configuration
internal import EventLoop
internal import Primitives
internal import Routing
package import SMTP

extension [Configuration.Rewrite] {
    /// Combines the rewrite rules that match the message, in order, up to and including the first one without `continues`.
    package func matching(
        user: String, sender: Address?, client: String, recipients: [Address]
    ) -> Configuration.Rewrite? {
        // Fast path: most relays have no rewrite rules.
        guard !isEmpty else { return nil }
        let address = SocketAddress(client)?.address ?? IPAddress(client)
        var result: Configuration.Rewrite?
        for rewrite in self
        where rewrite.matches(user: user, sender: sender, client: address) && recipients.allSatisfy(rewrite.matches) {
            result = result?.followed(by: rewrite) ?? rewrite
            guard rewrite.continues else { break }
        }
        return result
    }
}

extension Configuration.Rewrite {
    /// Whether the rewrite sets From. The operator then chooses the author, and the client's From has no effect on signing.
    var setsFromHeader: Bool { (replaced + added).contains { $0.name.lowercased() == "from" } }

    func replacesAuthors(of originators: Originators) -> Bool {
        setsFromHeader
            || !authors.isEmpty && !originators.authors.isEmpty
                && originators.authors.allSatisfy { replacement(forAuthor: $0) != nil }
    }

    private func replacement(forAuthor author: Address) -> Address? {
        authors.last { $0.patterns.isEmpty || $0.patterns.matches(author) }?.address.completed(by: author)
    }

    /// Combines two rules into one that has the effect of applying this rule and then `later`.
    fileprivate func followed(by later: Self) -> Self {
        var result = self
        let overridden = Set((later.removed + later.replaced.map(\.name)).map { $0.lowercased() })
        result.replaced = replaced.filter { !overridden.contains($0.name.lowercased()) } + later.replaced
        result.added = added.filter { !overridden.contains($0.name.lowercased()) } + later.added
        result.removed += later.removed
        result.authors += later.authors
        if let sender = later.envelopeSender { result.envelopeSender = envelopeSender.map(sender.completed) ?? sender }
        return result
    }

    fileprivate func matches(user: String, sender: Address?, client: IPAddress?) -> Bool {
        if !users.isEmpty, user.isEmpty || !users.contains(where: { $0.matches(user.utf8) }) { return false }
        // A bounce has no sender, so it never matches a `senders` condition.
        if !senders.isEmpty, sender.map(senders.matches) != true { return false }
        return clients.isEmpty || clients.contains(client)
    }

    fileprivate func matches(recipient: Address) -> Bool {
        recipientDomains.isEmpty || recipientDomains.contains { $0.matches(recipient.domainKey.utf8) }
    }

    /// A predicate that says whether the rule removes or replaces a field, given the field's lower-case name and its value.
    private var shouldRemoveField: (String, ArraySlice<UInt8>) -> Bool {
        let names = Set((removed + replaced.map(\.name)).map { $0.lowercased() })
        let patterns = removed.filter { $0.utf8.contains(where: "*:".utf8.contains) }.map(Glob.init)
        return { name, value in
            if names.contains(name) { return true }
            guard !patterns.isEmpty, Self.canRemove(name) else { return false }
            let line = Array("\(name): ".utf8) + value.split { $0 <= 0x20 }.joined(separator: [0x20])
            return patterns.contains { $0.matches(name.utf8) || $0.matches(line) }
        }
    }

    /// Applies the rewrite to the header fields collected for routing. Each is `name:value`, with the name in lower case.
    func apply(to fields: inout [[UInt8]], wanted: [[UInt8]]) {
        guard !wanted.isEmpty else { return }
        fields.removeAll { field in
            let name = field.prefix { $0 != 0x3a }
            return shouldRemoveField(String(decoding: name, as: UTF8.self), field.dropFirst(name.count + 1))
        }
        for field in replaced + added where wanted.contains(Array(field.name.lowercased().utf8)) {
            fields.append(Array("\(field.name.lowercased()):\(field.value)".utf8))
        }
    }

    /// Rewrites the header at the start of a dot-stuffed message, and returns the change in size.
    ///
    /// - Parameter hops: The number of servers that the message has passed. `X-Baton-Hops` counts those whose `Received` field is
    /// removed, so that mail loops are still detected.
    func apply(to content: inout [UInt8], hops: Int) -> Int {
        let before = content.count
        let hasHeader = !HeaderSection(ofStuffed: content, limit: 1024).bytes.isEmpty
        let isRemoved = shouldRemoveField
        var hiddenHops = hops
        if hasHeader {
            HeaderSection.remove(fromStuffed: &content) { name, value in
                if name == "x-baton-hops" || isRemoved(name, value) { return true }
                if name == "received" { hiddenHops -= 1 }
                return false
            }
        }
        if hasHeader, !authors.isEmpty { HeaderSection.replaceAuthors(inStuffed: &content, by: replacement) }
        var lines = hiddenHops > 0 ? Array("X-Baton-Hops: \(hiddenHops)\r\n".utf8) : []
        for field in replaced + added {
            lines += EncodedField(field.name.lowercased(), Array("\(field.name): \(field.value)\r\n".utf8)).bytes
        }
        if !hasHeader, !content.starts(with: [0x0d, 0x0a]) { lines += [0x0d, 0x0a] }
        content.insert(contentsOf: lines, at: 0)
        return content.count - before
    }
}

extension [Glob] {
    /// Whether a pattern matches the whole address or its domain.
    fileprivate func matches(_ address: Address) -> Bool {
        let (whole, domain) = (address.description.lowercased(), address.domainKey)
        return contains { $0.matches(whole.utf8) || $0.matches(domain.utf8) }
    }
}
