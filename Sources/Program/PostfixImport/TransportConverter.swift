internal import Configuration
internal import Primitives

/// Turns transport maps, relay hosts and their sender-dependent variants into `routes`.
final class TransportConverter {
    private typealias Hop = (transport: String, nexthop: String)
    /// The upstream, followed by its fallbacks.
    private typealias UpstreamChain = [String]

    private struct SenderRoute: Hashable {
        /// An address, or a pattern with `*`.
        var sender: String
        var upstreamChain: UpstreamChain
    }

    private let converter: Converter
    private let upstreams: UpstreamConverter
    private let transportMap: AddressMap
    private let relayDomains: AddressMap
    private let senderTransports: AddressMap
    private let senderRelayHosts: AddressMap

    init(_ converter: Converter) {
        self.converter = converter
        upstreams = UpstreamConverter(converter)
        transportMap = converter.transportMap()
        let domains = converter.relayDomains
        relayDomains = AddressMap(
            domains.flatMap { converter.patterns(ofDomain: $0, feature: "relay_domains") }
                .map { .init(pattern: $0, value: "", sourceLocation: "relay_domains") })
        if !domains.isEmpty {
            converter.addDifference(
                "relay_domains", "only clients that may relay can send to \(domains.joined(separator: ", "))")
        }
        senderTransports = converter.addressMap("sender_dependent_default_transport_maps")
        senderRelayHosts = converter.addressMap("sender_dependent_relayhost_maps")
    }

    /// The recipients that have an SMTP transport, if Postfix rejects or discards all others, as on staging systems.
    var allowedRecipients: [String]? {
        guard
            ["error", "discard", "retry"].contains(
                transportProgram(of: hop(to: "*".sampleMatchingAddress, from: "*".sampleMatchingAddress)))
        else {
            return nil
        }
        let patterns = (transportMap.rules + relayDomains.rules).map(\.pattern)
            .filter {
                transportProgram(of: hop(to: $0.sampleMatchingAddress, from: "*".sampleMatchingAddress)) == "smtp"
            }
        // An empty list would allow everyone, so use a reserved domain, which matches no real recipient.
        return patterns.isEmpty ? ["nobody.invalid"] : patterns.map { $0.removing(prefix: "*@") ?? $0 }
    }

    func haveSameNextHop(_ recipient: String, _ other: String) -> Bool {
        hop(to: recipient, from: "*".sampleMatchingAddress) == hop(to: other, from: "*".sampleMatchingAddress)
    }

    // MARK: What Postfix does

    /// Follows the precedence in postconf(5) under `default_transport` and `relay_transport`. An empty next hop means MX delivery.
    private func hop(to recipient: String, from sender: String) -> Hop {
        func value(_ map: AddressMap) -> String? {
            map.rule(for: sender).flatMap { $0.value.uppercased() == "DUNNO" ? nil : $0.value }
        }
        func split(_ text: String) -> Hop { text.split(atFirst: ":").map { ($0.before, $0.after) } ?? (text, "") }
        let (main, isRelayDomain) = (converter.mainParameters, relayDomains.rule(for: recipient) != nil)
        var hop = split(isRelayDomain ? main["relay_transport"] : value(senderTransports) ?? main["default_transport"])
        if hop.nexthop.isEmpty { hop.nexthop = value(senderRelayHosts) ?? main["relayhost"] }
        guard let rule = transportMap.rule(for: recipient) else { return hop }
        let entry = split(rule.value)
        if !entry.transport.isEmpty { return entry }
        return (hop.transport, entry.nexthop.isEmpty ? hop.nexthop : entry.nexthop)
    }

    private func service(of hop: Hop) -> MasterCFService? {
        converter.services.first { $0.name == hop.transport && $0.type == "unix" }
    }

    /// The transport's program. `error` and `discard` count as `retry` if master.cf lacks them, because Postfix then defers.
    private func transportProgram(of hop: Hop) -> String {
        service(of: hop)?.command ?? (["error", "discard", "retry"].contains(hop.transport) ? "retry" : "")
    }

    // MARK: Routes

    func convert(
        renamedSenders: [(pattern: String, before: String, after: String)]
    ) throws(ImportFailure) -> (upstreams: [JSON], routes: [JSON]) {
        let senders = try senderPatternsToRoute(renamedSenders)
        let defaults = try senderRoutes(to: "*", senders)
        var classes: [(domain: String, paths: [SenderRoute])] = []
        // The paths of the wildcard domains seen so far, keyed by the suffix after the `*`.
        var subdomains: [String: [SenderRoute]] = [:]
        for pattern in recipientPatterns() {
            let (domain, paths) = (pattern.domainPart, try senderRoutes(to: pattern, senders))
            let wider = domain.domainSuffixes.compactMap { subdomains[$0] }.first ?? defaults
            guard !paths.isEmpty, paths != wider else { continue }
            classes.append((domain, paths))
            if let suffix = domain.removing(prefix: "*") { subdomains[suffix] = paths }
        }
        // Domains without a wildcard do not overlap, so those with the same paths share their routes.
        var groups: [(domains: [String], paths: [SenderRoute])] = []
        var sharedGroups: [[SenderRoute]: Int] = [:]
        for (domain, paths) in classes.reversed() {
            if !domain.isWildcard, let index = sharedGroups[paths] {
                groups[index].domains.append(domain)
            } else {
                if !domain.isWildcard { sharedGroups[paths] = groups.count }
                groups.append(([domain], paths))
            }
        }
        var routes: [JSON] = []
        for (domains, paths) in groups {
            let condition = Setting("recipientDomain", domains.sorted())
            routes += paths.map { route([condition], $0.sender, $0.upstreamChain) }
        }
        routes += defaults.map { route([], $0.sender, $0.upstreamChain) }
        return (upstreams.finishConversion(), routes)
    }

    /// The recipient domain patterns that may need routes, the widest first.
    private func recipientPatterns() -> [String] {
        let rules = (transportMap.rules + relayDomains.rules).filter { rule in
            if rule.pattern == "*" { return false }
            if rule.pattern.isDomainPattern { return true }
            converter.addDifference(
                rule.sourceLocation, "not converted to a route: routes match whole recipient domains")
            return false
        }
        let patterns = rules.map(\.pattern).unique
        return patterns.filter(\.domainPart.isWildcard).sorted { $0.count < $1.count }
            + patterns.filter { !$0.domainPart.isWildcard }
    }

    /// The senders that may need routes of their own, the narrowest first, each with the address that Postfix routes it by.
    private func senderPatternsToRoute(
        _ renamed: [(pattern: String, before: String, after: String)]
    ) throws(ImportFailure) -> [(pattern: String, sample: String)] {
        let patterns =
            ((senderTransports.rules + senderRelayHosts.rules).map(\.pattern) + (try upstreams.sendersWithLogins()))
            .unique.filter { pattern in
                if !pattern.isWildcard || pattern.isDomainPattern { return true }
                if pattern != "*" {
                    converter.addDifference(
                        "the sender \(pattern)", "not converted to a route: expected an address or a domain")
                }
                return false
            }
        if patterns.contains(where: { !$0.isWildcard }) { converter.warnOfSenderAddressExtensions() }
        var classes = patterns.map { (pattern: $0, sample: $0.sampleMatchingAddress) }
        var samples = Dictionary(classes.map { ($0.pattern, $0.sample) }) { first, _ in first }
        for (source, before, after) in renamed where !patterns.isEmpty {
            let pattern = after.lowercased().replacing(bytes: .wildcardPlaceholder, with: "*")
            let known = samples[pattern]
            guard
                try upstreamChain(to: "*".sampleMatchingAddress, from: before)
                    != upstreamChain(to: "*".sampleMatchingAddress, from: known ?? after)
            else {
                continue
            }
            if known == nil, !pattern.isWildcard || pattern.isDomainPattern {
                classes.append((pattern, before))
                samples[pattern] = before
                converter.addDifference(
                    "smtp_generic_maps, sender \(source)", "its route now applies to all mail from \(pattern)")
            } else {
                converter.addDifference(
                    "smtp_generic_maps, sender \(source)", "it now takes the route and login of \(pattern)")
            }
        }
        func width(_ pattern: String) -> Int {
            pattern.domainPart.isWildcard ? 1000 - pattern.count : pattern.isWildcard ? 1 : 0
        }
        return classes.sorted { width($0.pattern) < width($1.pattern) }
    }

    /// The paths to these recipients for each sender pattern, ending with the path for all other senders (`*`).
    private func senderRoutes(
        to recipient: String, _ senders: [(pattern: String, sample: String)]
    ) throws(ImportFailure) -> [SenderRoute] {
        var result: [SenderRoute] = []
        // The paths of the wildcard patterns seen so far, keyed by the suffix after their last `*`.
        var wildcards: [String: UpstreamChain] = [:]
        for (pattern, sample) in [("*", "*".sampleMatchingAddress)] + senders.reversed() {
            let path = try upstreamChain(to: recipient.sampleMatchingAddress, from: sample)
            let wider = pattern.domainSuffixes.compactMap { wildcards[$0] }.first
            guard !path.isEmpty, path != wider else { continue }
            result.append(SenderRoute(sender: pattern, upstreamChain: path))
            if let suffix = pattern.split(atLast: "*")?.after { wildcards[suffix] = path }
        }
        return result.reversed()
    }

    /// The upstreams that this mail uses; empty if Postfix does not deliver it by SMTP.
    private func upstreamChain(to recipient: String, from sender: String) throws(ImportFailure) -> UpstreamChain {
        let hop = hop(to: recipient, from: sender)
        if let service = service(of: hop), service.command == "smtp" {
            return try upstreams.upstreamNames(via: service, to: hop.nexthop, from: sender)
        }
        let origin =
            transportMap.rule(for: recipient)?.sourceLocation ?? senderTransports.rule(for: sender)?.sourceLocation
        let isRejected =
            recipient == "*".sampleMatchingAddress && sender == "*".sampleMatchingAddress && allowedRecipients != nil
        converter.addDifference(
            origin ?? "default_transport or relay_transport",
            isRejected
                ? "Baton rejects these recipients at once (recipients.allow), instead of using the transport \(hop.transport)"
                : "not converted: the transport \(hop.transport) is not SMTP, and Baton relays this mail like any other"
        )
        return []
    }

    private func route(_ conditions: [Setting], _ sender: String, _ path: UpstreamChain) -> JSON {
        var members = conditions
        if sender != "*" {
            members.append(sender.isWildcard ? .init("senderDomain", sender.domainPart) : .init("sender", sender))
        }
        members.append(.init("upstreams", [path[0]]))
        if path.count > 1 { members.append(.init("fallback", .list(path.dropFirst().map { .list([.text($0)]) }))) }
        return .object(members)
    }
}

extension String {
    /// Whether the pattern has the form `*@example.com` or `*@*.example.com`.
    fileprivate var isDomainPattern: Bool {
        localPart == "*" && isDomainName(domainPart.removing(prefix: "*.") ?? domainPart)
    }
}

extension Converter {
    /// Reads `transport_maps` in the search order of transport(5): the address, the domain, its parents, and then `*`.
    fileprivate func transportMap() -> AddressMap {
        var ranked: [(rank: Int, rule: AddressMap.Rule)] = []
        for entry in table("transport_maps").entries {
            func add(_ pattern: String, rank: Int) {
                ranked.append((rank, .init(pattern: pattern, value: entry.value, sourceLocation: entry.sourceLocation)))
            }
            if entry.isPattern {
                if let pattern = addressPattern(entry, isNarrowed: true) { add(pattern, rank: 0) }
            } else if entry.key == "*" {
                add("*", rank: .max)
            } else if !entry.key.isWildcard, !entry.key.hasPrefix(bytes: "@"), entry.key.contains(bytes: "@") {
                add(entry.key, rank: 0)
            } else {
                let patterns = patterns(ofDomain: entry.key, feature: "transport_maps")
                if patterns.isEmpty {
                    addDifference(entry.sourceLocation, "not converted: Postfix never matches this key")
                }
                for pattern in patterns { add(pattern, rank: pattern.domainPart.isWildcard ? 1000 - pattern.count : 1) }
            }
        }
        return AddressMap(ranked.sorted { $0.rank < $1.rank }.map(\.rule))
    }

    /// The patterns for a domain key. `parent_domain_matches_subdomains` decides whether `a.com` or `.a.com` matches subdomains.
    func patterns(ofDomain key: String, feature: String) -> [String] {
        guard isDomainName(key.removing(prefix: ".") ?? key) else { return [] }
        if key.hasPrefix(bytes: ".") { return matchesSubdomains(feature) ? [] : ["*@*" + key] }
        return ["*@" + key] + (matchesSubdomains(feature) ? ["*@*." + key] : [])
    }
}
