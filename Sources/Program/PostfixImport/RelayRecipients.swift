/// The addresses in `relay_domains` that Postfix's SMTP servers accept, according to `relay_recipient_maps`.
struct RelayRecipients {
    private let converter: Converter
    private let resolver: TransportResolver
    /// For each setting of `relay_recipient_maps` that applies, the addresses that Postfix knows.
    private var knownAddresses: [AddressMap] = []

    init(_ converter: Converter, _ resolver: TransportResolver) {
        (self.converter, self.resolver) = (converter, resolver)
        guard !converter.serversCheckingRelayRecipients.isEmpty, !converter.relayDomains.isEmpty else { return }
        // Postfix also knows every address that one of these maps matches.
        let rewritten = ["recipient_canonical_maps", "canonical_maps", "virtual_alias_maps"].flatMap {
            converter.addressMap($0).rules
        }
        for parameters in converter.serversCheckingRelayRecipients {
            let listed = converter.addressMap("relay_recipient_maps", of: parameters)
            knownAddresses.append(AddressMap((listed.rules + rewritten).flatMap(rulesForAllForms)))
            for item in listed.unconverted {
                converter.addDifference(
                    item.sourceLocation,
                    "Baton rejects the recipients in relay_domains that only this knows; add them to recipients.allow")
            }
        }
        converter.addDifference(
            "relay_recipient_maps",
            "add new users to recipients.allow, which also applies to alias targets, bounces and local programs")
    }

    /// The known addresses in the relay domains.
    var patterns: [String] {
        knownAddresses.flatMap(\.rules).map(\.pattern).unique.filter {
            resolver.isInRelayDomain($0.sampleMatchingAddress)
        }
    }

    func rejects(_ recipient: String) -> Bool {
        resolver.isInRelayDomain(recipient) && knownAddresses.contains { $0.rule(for: recipient) == nil }
    }

    /// Adds the forms with an address extension, and for a name at any domain, that name at each relay domain.
    private func rulesForAllForms(of rule: AddressMap.Rule) -> [AddressMap.Rule] {
        let (pattern, delimiters) = (rule.pattern, converter.mainParameters["recipient_delimiter"])
        var forms = [pattern]
        if pattern.domainPart == "*" { forms += converter.relayDomains.map { "\(pattern.localPart)@\($0)" } }
        // Postfix removes the extension at the first delimiter, and never for a regular expression.
        if !rule.isRegularExpression, !pattern.localPart.contains(where: delimiters.contains) {
            forms += converter.patterns(extending: pattern)
        }
        return forms.map { .init(pattern: $0, value: rule.value, sourceLocation: rule.sourceLocation) }
    }
}
