package import Configuration
internal import EventLoop
internal import Primitives
internal import Routing
package import SMTP

extension [Configuration.Rewrite] {
    /// The first entry that matches the message.
    package func first(
        user: String, sender: Address?, client: String, recipients: [Address]
    ) -> Configuration.Rewrite? {
        // Most relays have none.
        guard !isEmpty else { return nil }
        let address = SocketAddress(client)?.address ?? IPAddress(client)
        return first { rewrite in
            rewrite.matches(user: user, sender: sender, client: address) && recipients.allSatisfy(rewrite.matches)
        }
    }
}

extension Configuration.Rewrite {
    /// The operator chooses the author, so the client's From has no effect on signing.
    var setsFrom: Bool { (replaced + added).contains { $0.name.lowercased() == "from" } }

    fileprivate func matches(user: String, sender: Address?, client: IPAddress?) -> Bool {
        if !users.isEmpty, user.isEmpty || !users.contains(where: { $0.matches(user.utf8) }) { return false }
        if !senders.isEmpty {
            // Bounces have no sender.
            guard let sender else { return false }
            let whole = Array(sender.description.lowercased().utf8)
            let domain = Array(sender.domainKey.utf8)
            guard senders.contains(where: { $0.matches(whole) || $0.matches(domain) }) else { return false }
        }
        return clients.isEmpty || clients.contains(client)
    }

    fileprivate func matches(recipient: Address) -> Bool {
        recipientDomains.isEmpty || recipientDomains.contains { $0.matches(recipient.domainKey.utf8) }
    }

    /// Applies the rewrite to the fields that routes match: `name:value`, the name in lower case.
    func apply(to fields: inout [[UInt8]], wanted: [[UInt8]]) {
        guard !wanted.isEmpty else { return }
        let gone = (removed + replaced.map(\.name)).map { Array("\($0.lowercased()):".utf8) }
        fields.removeAll { field in gone.contains { field.starts(with: $0) } }
        for field in replaced + added where wanted.contains(Array(field.name.lowercased().utf8)) {
            fields.append(Array("\(field.name.lowercased()):\(field.value)".utf8))
        }
    }

    /// Changes the header, in wire form, at the beginning of a message; returns the change in size.
    func apply(to content: inout [UInt8]) -> Int {
        let before = content.count
        let hasHeader = !HeaderSection(ofStuffed: content, limit: 1024).bytes.isEmpty
        let names = Set((removed + replaced.map(\.name)).map { $0.lowercased() })
        if hasHeader { HeaderSection.remove(names.map { Array($0.utf8) }, fromStuffed: &content) }
        var lines: [UInt8] = []
        for field in replaced + added {
            lines += EncodedField(field.name.lowercased(), Array("\(field.name): \(field.value)\r\n".utf8)).bytes
        }
        if !hasHeader, !content.starts(with: [0x0d, 0x0a]) { lines += [0x0d, 0x0a] }
        content.insert(contentsOf: lines, at: 0)
        return content.count - before
    }
}
