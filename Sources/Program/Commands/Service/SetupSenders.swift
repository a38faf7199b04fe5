internal import Configuration
internal import Primitives
internal import Routing
internal import SMTP

/// The forced sender, and the sender of bounces.
extension SetupOptions {
    private static let bounceSender = "delivery.bounces.from"

    mutating func applySenders() throws {
        let clients = arguments.texts("client").flatMap(\.listItems)
        if arguments.has("client"), clients.isEmpty || !arguments.has("force-sender") {
            throw UsageError("--client needs an address or network, and --force-sender")
        }
        if let sender = arguments.text("force-sender") { try force(sender, on: clients) }
        try file.update(Self.bounceSender, arguments.text("bounce-from"))
    }

    /// The rewrite rules that only force a sender.
    private var senderRules: [String] {
        file.items("rewrite").filter {
            Set(file.keys($0)).subtracting(["client", "continue"]) == ["envelopeSender", "fromAddress"]
        }
    }

    private mutating func force(_ sender: String, on clients: [String]) throws {
        let rule = senderRules.first { Set(file.strings("\($0).client")) == Set(clients) }
        let former = rule.flatMap { file.string("\($0).envelopeSender") }
        guard !sender.isEmpty else {
            guard let rule else { return notes.append("no such sender is forced; see rewrite in the file") }
            return try file.prune(rule)
        }
        guard let address = Address(addressOrDomain: sender) else {
            throw UsageError("--force-sender: expected a mail address or @DOMAIN, got \(sender)")
        }
        let senders: JSON = ["envelopeSender": sender, "fromAddress": sender]
        let continuing = senderRules.filter { file.has("\($0).continue", .flag(true)) }
        let setsSender = file.items("rewrite").filter { $0 != rule && !continuing.contains($0) }.flatMap(file.keys)
            .contains(where: ["envelopeSender", "fromAddress", "from"].contains)
        if setsSender { notes.append("your own rules in rewrite still set the sender of the mail that they match") }
        if let rule {
            try file.setMembers(rule, senders)
        } else {
            // Later rules win, so the order is: all mail, single clients, and then the operator's rules.
            let index = clients.isEmpty ? 0 : file.items("rewrite").prefix(while: continuing.contains).count
            let condition: JSON = clients.isEmpty ? [:] : ["client": clients]
            try file.insert(condition.merging(senders).adding("continue", true), into: "rewrite", at: index)
        }
        // A provider that accepts only this sender would reject bounces from any other.
        if clients.isEmpty, !address.localPart.isEmpty, [nil, former].contains(file.string(Self.bounceSender)) {
            try file.set(Self.bounceSender, to: sender)
        }
    }
}
