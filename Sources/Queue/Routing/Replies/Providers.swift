internal import CReplyTables

/// A mailbox provider's number, assigned by `Providers`. Numbers are local to this process, so nodes exchange names.
package struct ProviderID: Hashable, Comparable, Sendable {
    package var number: UInt16

    package init(number: UInt16) { self.number = number }

    /// Stands for all providers that have no number of their own.
    package static let other = ProviderID(number: 0)

    package static func < (one: ProviderID, another: ProviderID) -> Bool { one.number < another.number }
}

/// The names and numbers of mailbox providers, and the recipient domains that they host. A domain is either listed in
/// providers.tsv or learned from its MX host.
package struct Providers: Sendable {
    /// The limit on the number of providers, including `other`.
    package static let maximumProviders = 512
    /// The limit on domains learned from MX hosts. Beyond it, a domain that was not looked up recently is evicted.
    package static let maximumLearntDomains = 100_000
    /// The longest provider name, in bytes.
    static let maximumNameLength = 64

    private var names = ["other"]
    private var ids: [String: ProviderID] = ["other": .other]
    private let table: ProviderTable

    private struct LearntDomain {
        var domain: String
        var id: ProviderID
        /// The reference bit of the CLOCK eviction algorithm: whether the domain was looked up since `hand` last passed this entry.
        var wasRecentlyUsed: Bool
    }

    private var learntDomains: [LearntDomain] = []
    private var learntIndexByDomain: [String: Int] = [:]
    /// The hand of the clock algorithm: the next entry that may be evicted.
    private var evictionCursor = 0

    /// The providers and domains of providers.tsv.
    package static let builtIn = Providers()

    private init() {
        let text = String(cString: baton_providers())
        var table = ProviderTable()
        for line in text.split(separator: "\n") where !line.hasPrefix("#") {
            let fields = line.split(separator: "\t").map(String.init)
            // The file is compiled in and tested, so a malformed line is a bug.
            precondition(fields.count == 3, "providers.tsv: \(line)")
            let id = Self.id(named: fields[2], names: &names, ids: &ids)
            table.add(fields[1], id, isMailHost: fields[0] == "mx")
        }
        self.table = table
    }

    /// The provider that hosts a recipient domain, which must be in lower case. Marks a learned domain as recently
    /// used.
    package mutating func provider(of domain: String) -> ProviderID {
        if let id = table.provider(ofDomain: domain) { return id }
        guard let place = learntIndexByDomain[domain] else { return .other }
        learntDomains[place].wasRecentlyUsed = true
        return learntDomains[place].id
    }

    /// Like `provider(of:)`, but does not mark the domain as recently used.
    package func peekProvider(_ domain: String) -> ProviderID {
        table.provider(ofDomain: domain) ?? learntIndexByDomain[domain].map { learntDomains[$0].id } ?? .other
    }

    /// Learns a domain's provider from its MX host. Domains listed in providers.tsv keep their provider.
    package mutating func learn(domain: String, mxHost: String) {
        let host = mxHost.lowercased()
        let id = table.provider(ofMailHost: host.hasSuffix(".") ? String(host.dropLast()) : host) ?? .other
        if let place = learntIndexByDomain[domain] {
            learntDomains[place].id = id
            return
        }
        guard id != .other, domain.utf8.count <= 255 else { return }
        guard learntDomains.count >= Self.maximumLearntDomains else {
            learntIndexByDomain[domain] = learntDomains.count
            learntDomains.append(LearntDomain(domain: domain, id: id, wasRecentlyUsed: false))
            return
        }
        // The search ends after at most one revolution, because the hand clears each bit that it passes.
        while learntDomains[evictionCursor].wasRecentlyUsed {
            learntDomains[evictionCursor].wasRecentlyUsed = false
            evictionCursor = (evictionCursor + 1) % learntDomains.count
        }
        learntIndexByDomain[learntDomains[evictionCursor].domain] = nil
        learntIndexByDomain[domain] = evictionCursor
        learntDomains[evictionCursor] = LearntDomain(domain: domain, id: id, wasRecentlyUsed: false)
        evictionCursor = (evictionCursor + 1) % learntDomains.count
    }

    package var learntDomainCount: Int { learntDomains.count }

    /// The provider's name, such as `google`; `other` for an unknown number.
    package func name(_ id: ProviderID) -> String {
        Int(id.number) < names.count ? names[Int(id.number)] : names[0]
    }

    /// The name of the provider that has this name or hosts this domain; nil if there is none.
    package func name(for nameOrDomain: String) -> String? {
        if ids[nameOrDomain] != nil { return nameOrDomain }
        let id = peekProvider(nameOrDomain)
        return id == .other ? nil : name(id)
    }

    /// The number for a provider name from a peer or the configuration, assigned on first use. Returns `other` if the
    /// table is full or the name is invalid.
    package mutating func id(named name: String) -> ProviderID { Self.id(named: name, names: &names, ids: &ids) }

    private static func id(named name: String, names: inout [String], ids: inout [String: ProviderID]) -> ProviderID {
        if let known = ids[name] { return known }
        guard names.count < maximumProviders, !name.isEmpty, name.utf8.count <= maximumNameLength else { return .other }
        let id = ProviderID(number: UInt16(names.count))
        names.append(name)
        ids[name] = id
        return id
    }
}

/// The domain and MX host patterns of providers.tsv.
private struct ProviderTable: Sendable {
    private struct Patterns: Sendable {
        /// Deliberately oversized: most lookups miss, and a miss in a full table took 37 comparisons.
        var exact = [String: ProviderID](minimumCapacity: 2048)
        /// Patterns like `*.google.com`, keyed by `google.com`.
        var suffixes: [String: ProviderID] = [:]
        /// Patterns with a wildcard in the middle, like `inbound-smtp.*.amazonaws.com`.
        var infixWildcards: [(prefix: String, suffix: String, id: ProviderID)] = []

        func provider(of name: String) -> ProviderID? {
            if let id = exact[name] { return id }
            if !suffixes.isEmpty {
                var rest = name.utf8[...]
                while let dot = rest.firstIndex(of: 0x2e) {
                    rest = rest[rest.index(after: dot)...]
                    if let id = suffixes[String(Substring(rest))] { return id }
                }
            }
            return infixWildcards.first { name.hasPrefix($0.prefix) && name.hasSuffix($0.suffix) }?.id
        }
    }

    private var domains = Patterns()
    private var mailHosts = Patterns()

    func provider(ofDomain domain: String) -> ProviderID? { domains.provider(of: domain) }
    func provider(ofMailHost host: String) -> ProviderID? { mailHosts.provider(of: host) }

    mutating func add(_ pattern: String, _ id: ProviderID, isMailHost: Bool) {
        var patterns = isMailHost ? mailHosts : domains
        if pattern.hasPrefix("*.") {
            patterns.suffixes[String(pattern.dropFirst(2))] = id
        } else if let star = pattern.firstIndex(of: "*") {
            let suffix = String(pattern[pattern.index(after: star)...])
            patterns.infixWildcards.append((String(pattern[..<star]), suffix, id))
        } else {
            patterns.exact[pattern] = id
        }
        if isMailHost { mailHosts = patterns } else { domains = patterns }
    }
}
