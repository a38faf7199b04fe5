internal import Configuration
internal import Primitives
internal import Routing
internal import SMTP

/// The forced sender, and the sender of bounces.
extension SetupOptionApplier {
    private static let bounceSenderSettingPath = "delivery.bounces.from"

    mutating func applySenderOptions() throws {
        let clients = arguments.texts("client").flatMap(\.listItems)
        if arguments.has("client"), clients.isEmpty || !arguments.has("force-sender") {
            throw UsageError("--client needs an address or network, and --force-sender")
        }
        if let invalid = clients.first(where: { AddressRange($0) == nil }) {
            throw UsageError("--client: expected an address or a network such as 10.0.0.0/24, got \(invalid)")
        }
        if let sender = arguments.text("force-sender") {
            // Each network gets its own rule, because lists of networks cannot be ordered from wide to narrow.
            let groups = clients.isEmpty || forcedSenderRulePath(for: clients) != nil ? [clients] : clients.map { [$0] }
            for group in groups {
                if sender.isEmpty { try stopForcingSender(on: group) } else { try forceSender(sender, on: group) }
            }
            if !sender.isEmpty { explainEffects(of: sender, on: clients) }
        }
        try file.applyOptionValue(Self.bounceSenderSettingPath, arguments.text("bounce-from"))
    }

    /// The rewrite rules that only force a sender.
    private var forcedSenderRulePaths: [String] {
        file.itemPaths("rewrite").filter {
            Set(file.keys($0)).subtracting(["client", "continue"]) == ["envelopeSender", "fromAddress"]
        }
    }

    private var senderRulePathsWithContinue: [String] {
        forcedSenderRulePaths.filter { file.has("\($0).continue", .bool(true)) }
    }

    private func forcedSenderRulePath(for clients: [String]) -> String? {
        forcedSenderRulePaths.first { Set(file.strings("\($0).client").networks) == Set(clients.networks) }
    }

    private mutating func forceSender(_ sender: String, on clients: [String]) throws {
        guard let address = Address(addressOrDomain: sender) else {
            throw UsageError("--force-sender: expected a mail address or @DOMAIN, got \(sender)")
        }
        let rule = forcedSenderRulePath(for: clients)
        let former = rule.flatMap { file.string("\($0).envelopeSender") }
        let senders: JSON = ["envelopeSender": sender, "fromAddress": sender]
        if let rule {
            try file.setMembers(rule, senders)
        } else {
            let index = clients.networks.first.map(indexOfNewRule) ?? 0
            let condition: JSON = clients.isEmpty ? [:] : ["client": clients]
            try file.insert(condition.merging(senders).adding("continue", true), into: "rewrite", at: index)
        }
        // A provider that accepts only this sender would reject bounces from any other.
        if clients.isEmpty, !address.localPart.isEmpty,
            [nil, former].contains(file.string(Self.bounceSenderSettingPath))
        {
            try file.set(Self.bounceSenderSettingPath, to: sender)
        }
    }

    /// Later rules win, so a rule directly follows the wider ones, and precedes narrower ones and the operator's.
    private func indexOfNewRule(for network: AddressRange) -> Int {
        let wider = senderRulePathsWithContinue.filter { rule in
            let networks = file.strings("\(rule).client").networks
            return networks.isEmpty || networks.contains { $0.covers(network) }
        }
        return file.itemPaths("rewrite").lastIndex(where: wider.contains).map { $0 + 1 } ?? 0
    }

    private mutating func stopForcingSender(on clients: [String]) throws {
        guard let rule = forcedSenderRulePath(for: clients) else {
            let others = forcedSenderRulePaths.map { file.strings("\($0).client").joined(separator: ",") }
                .map { $0.isEmpty ? "no --client" : "--client \($0)" }
            let remedy =
                others.isEmpty ? "see rewrite in the file" : "to remove another, give \(others.joinedAsList("or"))"
            return operatorNotes.append(
                "no rule forces a sender for \(clients.isEmpty ? "all clients" : formatList(clients)); \(remedy)")
        }
        // The operator may have chosen the same address with --bounce-from, so it stays.
        if clients.isEmpty, !arguments.has("bounce-from"), let sender = file.string(Self.bounceSenderSettingPath),
            sender == file.string("\(rule).envelopeSender")
        {
            operatorNotes.append("bounces are still sent from \(sender); to undo that too, use --bounce-from ''")
        }
        try file.removeWithEmptyParents(rule)
    }

    private mutating func explainEffects(of sender: String, on clients: [String]) {
        let mail = clients.isEmpty ? "all mail" : "mail from \(formatList(clients))"
        for (index, route) in file.itemPaths("routes").enumerated() {
            let patterns = senderPatterns(of: route)
            guard !patterns.isEmpty else { continue }
            warnings.append(
                "routes[\(index)] selects mail by sender (\(formatList(patterns))), but now sees \(sender) for \(mail), "
                    + "which may leave by another upstream. Route by client or user, or narrow the rule with --client")
        }
        let mailbox = sender.hasPrefix("@") ? "the same name \(sender)" : sender
        operatorNotes.append("replies and bounces for \(mail) now go to \(mailbox); use a mailbox that somebody reads")
        let (forced, continuing) = (forcedSenderRulePath(for: clients), Set(senderRulePathsWithContinue))
        let own = file.itemPaths("rewrite").filter { $0 != forced && !continuing.contains($0) }
        if own.flatMap(file.keys).contains(where: ["envelopeSender", "fromAddress", "from"].contains) {
            operatorNotes.append("your own rules in rewrite still set the sender of the mail that they match")
        }
        let relaying = file.strings("smtp.relayFrom").networks
        for (client, network) in zip(clients, clients.networks)
        where !relaying.contains(where: { $0.covers(network) || network.covers($0) }) {
            operatorNotes.append("\(client) is not in smtp.relayFrom; unless it logs in, add it to --relay-from")
        }
    }

    /// The conditions of a route that a forced sender affects. The null sender is never replaced.
    private func senderPatterns(of route: String) -> [String] {
        let headers = file.keys("\(route).header").filter { $0.lowercased() == "from" }.map { "header.\($0)" }
        return (["sender", "senderDomain"] + headers).flatMap { file.strings("\(route).\($0)") }.filter { $0 != "<>" }
    }
}

extension [String] {
    fileprivate var networks: [AddressRange] { compactMap { AddressRange($0) } }
}

extension AddressRange {
    fileprivate func covers(_ other: AddressRange) -> Bool {
        prefixLength <= other.prefixLength && contains(other.base)
    }
}
