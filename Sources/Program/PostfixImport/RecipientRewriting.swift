internal import Primitives
internal import Routing
internal import SMTP

/// Turns canonical maps, virtual aliases, local aliases and generic maps, which Postfix applies in this order, into the
/// `recipients` section.
struct RecipientRewriting {
    private let converter: Converter
    private let transports: TransportConverter
    private let canonicalMaps: [AddressMap]
    private let virtualAliasMap: AddressMap
    private let genericMap: AddressMap
    /// The targets of `alias_maps`, by local part.
    private var localAliases: [String: [String]] = [:]

    init(_ converter: Converter, _ transports: TransportConverter) {
        (self.converter, self.transports) = (converter, transports)
        canonicalMaps = converter.canonicalMaps(for: "envelope_recipient", isNarrowed: true)
        virtualAliasMap = converter.addressMap("virtual_alias_maps")
        genericMap = converter.addressMap("smtp_generic_maps")
        converter.mainParameters.markConverted("virtual_maps")
        readLocalAliases()
    }

    private mutating func readLocalAliases() {
        let (references, domains) = (converter.mainParameters["alias_maps"].postfixListItems, converter.localDomains)
        guard !domains.isEmpty else { return }
        converter.addDifference(
            "mydestination = \(domains.joined(separator: ", "))",
            "Baton has no mailboxes: mail to these domains is relayed, and accepted only from clients that may relay")
        for reference in references where reference != "nis:mail.aliases" || converter.isSetExplicitly("alias_maps") {
            let name = "alias_maps \(reference)"
            guard let (type, path) = reference.split(atFirst: ":"), Converter.indexedTableTypes.contains(type) else {
                converter.addDifference(name, "not converted: Baton cannot read tables of this type")
                continue
            }
            do {
                let (targets, problems) = try converter.postfix.aliases(in: path, domain: converter.originDomain)
                localAliases.merge(targets) { first, _ in first }
                for problem in problems { converter.addDifference(name, problem) }
            } catch {
                converter.addDifference(name, "not converted: \(error.text)")
            }
        }
        if !localAliases.isEmpty, !domains.contains(converter.originDomain) {
            converter.addDifference(
                "alias_maps", "a target without a domain is looked up again, although myorigin is not local")
        }
    }

    func recipientSettings() -> [Setting] {
        let local = localAliases.keys.sorted().flatMap { name in converter.localDomains.map { "\(name)@\($0)" } }
        let patterns = AddressMap.patterns(of: canonicalMaps + [virtualAliasMap, genericMap], and: local).filter {
            $0 != "<>"
        }
        var policy = RecipientPolicy()
        var aliases = patterns.filter { $0 != "*" }.compactMap(alias)
        if patterns.contains("*") { policy.redirect = catchAll() }
        // With a redirect, the targets of the other aliases must be allowed, or their mail would be redirected too.
        let exceptions = policy.redirect == nil ? [] : aliases.flatMap(\.targets).map { $0.removing(prefix: "@") ?? $0 }
        let allowed = (converter.allowedRecipients ?? transports.allowedRecipients ?? exceptions).unique
        if converter.allowedRecipients != nil, transports.allowedRecipients != nil {
            converter.addDifference("transport_maps", "the recipients that it rejects or discards were not converted")
        }
        policy.allowed = allowed.map(Glob.init)
        for alias in aliases { policy.aliases[address(alias.name)] = alias.targets.map(address) }
        aliases.removeAll { alias in
            let isLoop =
                (try? policy.aliases.expand(address(alias.name).completed(by: address("*".sampleMatchingAddress))))
                == nil
            if isLoop {
                converter.addDifference(
                    "the recipient \(alias.name)", "not converted: as an alias it would loop, or be too large")
                policy.aliases[address(alias.name)] = nil
            }
            return isLoop
        }
        reportAliasDifferences(policy, patterns + aliases.flatMap(\.targets).filter { !$0.hasPrefix(bytes: "@") })

        var members: [Setting] = []
        let lines = aliases.flatMap { Setting($0.name, $0.targets).lines(indent: "  ") }
        if lines.count > 100 {
            converter.generatedFiles["aliases.json5"] = Array((["{"] + lines + ["}\n"]).joined(separator: "\n").utf8)
            members.append(.init("aliasesFile", "aliases.json5"))
        } else if !aliases.isEmpty {
            members.append(.init("aliases", .object(aliases.map { .init($0.name, $0.targets) })))
        }
        members += recipientDelimiterSettings(hasAliases: !aliases.isEmpty) + alwaysBCCSettings(policy)
        if !allowed.isEmpty { members.append(.init("allow", allowed)) }
        if let redirect = policy.redirect { members.append(.init("redirect", redirect.description)) }
        return members
    }

    private func address(_ text: String) -> Address { Address(parsed: Array(text.utf8)) }

    private func alias(for pattern: String) -> (name: String, targets: [String])? {
        let name = pattern.hasPrefix(bytes: "*@") ? String(pattern.dropFirst()) : pattern
        guard let results = finalRecipients(of: pattern.sampleMatchingAddress) else {
            converter.addDifference(
                "the recipient \(pattern)", "not converted: its aliases form a loop, or are too large")
            return nil
        }
        let targets = results.compactMap { $0.asRewriteTarget(of: pattern) }
        guard !name.isWildcard, Address(addressOrDomain: name) != nil, targets.count == results.count, !targets.isEmpty
        else {
            converter.addDifference(
                "the recipient \(pattern)", "not converted: an alias and its targets must be addresses or @domain")
            return nil
        }
        return (name, targets)
    }

    private func catchAll() -> Address? {
        let results = finalRecipients(of: "*".sampleMatchingAddress) ?? []
        guard let first = results.first?.asRewriteTarget(of: "*"), !first.hasPrefix(bytes: "@") else {
            converter.addDifference(
                "the recipient *", "not converted: mail now goes to the recipients that clients name")
            return nil
        }
        if results.count > 1 {
            converter.addDifference("the recipient *", "recipients.redirect has only the first address")
        }
        return address(first)
    }

    /// Adds a note wherever Baton's single, recursive alias table gives a different result from Postfix's chain of maps.
    private func reportAliasDifferences(_ policy: RecipientPolicy, _ patterns: [String]) {
        for pattern in patterns.unique {
            guard let expected = finalRecipients(of: pattern.sampleMatchingAddress),
                let actual = try? policy.destinations(of: address(pattern.sampleMatchingAddress)),
                Set(actual.map(\.lookupKey)) != Set(expected.map { address($0).lookupKey })
            else { continue }
            let (was, now) = (expected.joined(separator: ", "), actual.map(\.description).joined(separator: ", "))
            converter.addDifference(
                "the recipient \(pattern)",
                "goes to \(now) instead of \(was)".replacing(bytes: .wildcardPlaceholder, with: "*"))
        }
    }

    private func recipientDelimiterSettings(hasAliases: Bool) -> [Setting] {
        let delimiter = converter.mainParameters["recipient_delimiter"]
        guard hasAliases, !delimiter.isEmpty else { return [] }
        guard delimiter.allSatisfy("+-=_.#~".contains) else {
            converter.addDifference("recipient_delimiter = \(delimiter)", "not converted")
            return []
        }
        if !localAliases.isEmpty || !genericMap.rules.isEmpty {
            converter.addDifference(
                "recipient_delimiter = \(delimiter)",
                "every alias passes an address extension on to its targets; in Postfix, only virtual aliases do")
        }
        return [.init("delimiter", delimiter)]
    }

    private func alwaysBCCSettings(_ policy: RecipientPolicy) -> [Setting] {
        let value = converter.mainParameters["always_bcc"]
        guard !value.isEmpty else { return [] }
        let addresses =
            finalRecipients(of: value.contains(bytes: "@") ? value : "\(value)@\(converter.originDomain)") ?? []
        guard (1...10).contains(addresses.count),
            addresses.allSatisfy({ Address(addressOrDomain: $0).map(policy.permits) == true })
        else {
            converter.addDifference(
                "always_bcc = \(value)", "not converted: expected up to 10 addresses that recipients.allow permits")
            return []
        }
        return [.init("archive", addresses)]
    }

    // MARK: What Postfix does

    /// The addresses to which Postfix finally sends this recipient's mail; nil if it fails to expand the address.
    private func finalRecipients(of recipient: String) -> [String]? {
        var (found, steps) = ([String](), 0)
        var delivered: Set<String> = []
        func expand(_ address: String, path: [String]) -> Bool {
            let key = address.lowercased()
            if delivered.contains(key) { return true }
            steps += 1
            guard !path.contains(key), path.count < AliasTable.maximumDepth, steps <= 10 * AliasTable.maximumAddresses
            else {
                return false
            }
            var targets =
                virtualAliasMap.rule(for: address).map { converter.rewrittenAddresses(of: $0, for: address) } ?? [
                    address
                ]
            if let own = targets.first(where: { $0.lowercased() == key }) {
                delivered.insert(key)
                let isLocal = converter.localDomains.contains(key.domainPart)
                let forwards = (isLocal ? localAliases[key.localPart] : nil) ?? [own]
                if forwards.contains(where: { $0.lowercased() == key }) {
                    found.append(isLocal ? own : applyGenericMap(own))
                }
                targets += forwards.filter { $0.lowercased() != key }.map {
                    converter.canonicalized($0, by: canonicalMaps)
                }
            }
            return targets.allSatisfy { expand($0, path: path + [key]) }
        }
        return expand(converter.canonicalized(recipient, by: canonicalMaps), path: []) ? found.unique : nil
    }

    private func applyGenericMap(_ recipient: String) -> String {
        let result = converter.rewrite(recipient, by: genericMap)
        if result != recipient, !transports.haveSameNextHop(recipient, result) {
            let name = recipient.replacing(bytes: .wildcardPlaceholder, with: "*")
            converter.addDifference(
                "smtp_generic_maps, recipient \(name)", "Baton routes by the new address, to another upstream")
        }
        return result
    }
}
