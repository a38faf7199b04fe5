internal import Configuration
internal import Primitives
internal import Routing
internal import SMTP

/// A Postfix table that is keyed by mail address, represented as a list of patterns in which the first match wins.
///
/// Postfix chains several such tables. The conversion runs each pattern's `sampleMatchingAddress` through the chain,
/// and writes the result.
struct AddressMap {
    struct Rule {
        /// An address in lower case, or a pattern with `*`.
        var pattern: String
        var value: String
        var sourceLocation: String
    }

    let rules: [Rule]
    private let index: AddressPatterns

    init(_ rules: [Rule]) { (self.rules, index) = (rules, AddressPatterns(rules.map(\.pattern))) }

    func rule(for address: String) -> Rule? { index.firstIndex(matching: address).map { rules[$0] } }

    /// The address patterns that any of these chained maps may rewrite, with complete addresses before wildcards.
    ///
    /// - Parameter addresses: Further addresses that are looked up along the chain.
    static func patterns(of maps: [AddressMap], and addresses: [String] = []) -> [String] {
        let rules = maps.flatMap(\.rules)
        let whole = rules.map(\.pattern).filter { !$0.isWildcard } + addresses
        // With `@old → @new`, an entry for `ann@new` also concerns `ann@old`.
        let renames = rules.filter { $0.value.hasPrefix(bytes: "@") }
        let targets = Set(renames.map { $0.value.domainPart.lowercased() })
        let implied = renames.filter { $0.pattern.hasPrefix(bytes: "*@") }.flatMap { rename in
            whole.filter { targets.contains($0.domainPart) }.map { "\($0.localPart)@\(rename.pattern.domainPart)" }
        }
        let all = (whole + implied + rules.map(\.pattern)).unique
        return all.filter { !$0.isWildcard } + all.filter { $0.isWildcard && $0 != "*" } + all.filter { $0 == "*" }
    }
}

extension String {
    /// The text that replaces `*` in a `sampleMatchingAddress`. No real table has an entry for it.
    static let wildcardPlaceholder = "x0-any"

    var isWildcard: Bool { contains(bytes: "*") }
    var localPart: String { split(atLast: "@")?.before ?? self }
    var domainPart: String { split(atLast: "@")?.after ?? "" }

    /// An address that this pattern matches, but no narrower pattern does.
    var sampleMatchingAddress: String { (self == "*" ? "*@*" : self).replacing(bytes: "*", with: .wildcardPlaceholder) }

    /// Turns this address, the result of rewriting `pattern.sample`, into a target for Baton's configuration: `@domain` if the
    /// local part is unchanged. Nil if the configuration cannot express the result.
    func asRewriteTarget(of pattern: String) -> String? {
        let target =
            pattern.localPart.isWildcard && localPart == pattern.sampleMatchingAddress.localPart
            ? "@" + domainPart : self
        return target.contains(bytes: .wildcardPlaceholder) || Address(addressOrDomain: target) == nil ? nil : target
    }
}

extension Converter {
    /// Reads a table in the search order of virtual(5), canonical(5) and generic(5): the address, its local part, and
    /// then its domain.
    ///
    /// - Parameter isNarrowed: Treats an unanchored regular expression as matching only the whole address or domain, for Baton
    ///   settings that do not accept patterns.
    func addressMap(_ parameter: String, isNarrowed: Bool = true) -> AddressMap {
        var ranks: [[AddressMap.Rule]] = [[], [], []]
        for entry in table(parameter).entries {
            func add(_ pattern: String, rank: Int) {
                ranks[rank].append(.init(pattern: pattern, value: entry.value, sourceLocation: entry.sourceLocation))
            }
            if entry.isPattern {
                if let pattern = addressPattern(entry, isNarrowed: isNarrowed) { add(pattern, rank: 0) }
            } else if entry.key.contains(where: "*?/".contains) || entry.key.hasSuffix("@") || entry.key.hasPrefix("!")
            {
                addDifference(
                    entry.sourceLocation,
                    "not converted: this type of table has no patterns, so Postfix never matches it")
            } else if entry.key.hasPrefix(bytes: "@") {
                add("*" + entry.key, rank: 2)
            } else if entry.key.contains(bytes: "@") || entry.key == "<>" {
                add(entry.key, rank: 0)
            } else if parameter == "virtual_alias_maps", entry.key.contains(bytes: "."),
                !entry.value.contains(bytes: "@")
            {
                addDifference(
                    entry.sourceLocation,
                    "not converted: Baton does not reject the unknown users of a virtual alias domain")
            } else {
                for domain in ([originDomain] + localDomains).unique { add("\(entry.key)@\(domain)", rank: 1) }
            }
        }
        return AddressMap(Array(ranks.joined()))
    }

    func addressPattern(_ entry: LookupTable.Entry, isNarrowed: Bool) -> String? {
        if entry.key == "*" || entry.key == "*@*" { return "*" }
        guard var (local, domain) = entry.key.split(atLast: "@"), !local.isEmpty, !domain.isEmpty else {
            addDifference(
                entry.sourceLocation, "not converted: the expression needs an @ between the local part and the domain")
            return nil
        }
        guard isNarrowed else { return entry.key }
        if local != "*" { local = local.removing(prefix: "*") ?? local }
        if domain != "*" { domain = domain.removing(suffix: "*") ?? domain }
        if "\(local)@\(domain)" != entry.key {
            addDifference(
                entry.sourceLocation,
                "converted as \(local)@\(domain), although the expression also matches longer addresses")
        }
        return "\(local)@\(domain)"
    }

    /// The addresses to which the rule rewrites this address.
    func rewrittenAddresses(of rule: AddressMap.Rule, for address: String) -> [String] {
        let value = rule.value.hasPrefix(bytes: "@") ? address.localPart + rule.value : rule.value
        return MailboxList.addresses(in: value.utf8).flatMap { $0.hasPrefix(bytes: "\"") ? [$0] : $0.postfixListItems }
            .map { $0.contains(bytes: "@") ? $0 : "\($0)@\(originDomain)" }
    }

    /// Rewrites an address by a single lookup, as in generic(5).
    func rewrite(_ address: String, by map: AddressMap) -> String {
        map.rule(for: address).flatMap { rewrittenAddresses(of: $0, for: address).first } ?? address
    }

    /// Repeats the lookup until nothing changes, as in canonical(5). Like Postfix, it stops after ten lookups.
    func canonicalized(_ address: String, by maps: [AddressMap]) -> String {
        maps.reduce(address) { address, map in (0..<10).reduce(address) { address, _ in rewrite(address, by: map) } }
    }

    /// The canonical maps that apply to a class of addresses, such as `envelope_sender`.
    func canonicalMaps(for addressClass: String, isNarrowed: Bool) -> [AddressMap] {
        [addressClass.hasSuffix("sender") ? "sender_canonical" : "recipient_canonical", "canonical"]
            .filter { mainParameters["\($0)_classes"].postfixListItems.contains(addressClass) }
            .map { addressMap("\($0)_maps", isNarrowed: isNarrowed) }
    }
}
