/// A signing key, with the selector and domain under which its public key is published: `s1._domainkey.example.com`.
package struct DomainKey: Hashable, Sendable {
    /// In lower case ASCII.
    package var domain: String
    package var selector: String
    /// Whether the key also signs mail from subdomains that have no keys of their own.
    package var signsSubdomains = false
    /// The lower-case names of fields to leave unsigned, because an upstream rewrites them and would break the signature.
    package var unsignedFields: [String] = []
    package var key: SigningKey

    package init(domain: String, selector: String, key: SigningKey) {
        self.domain = domain
        self.selector = selector
        self.key = key
    }

    /// The name of the TXT record that publishes the public key (RFC 6376 §3.6.2.1).
    package var recordName: String { "\(selector)._domainkey.\(domain)" }
}

/// All keys of a configuration, by the domain whose mail they sign.
package struct DomainKeys: Hashable, Sendable {
    package let all: [DomainKey]
    private let byDomain: [String: [DomainKey]]

    package init(_ keys: [DomainKey] = []) {
        all = keys
        byDomain = Dictionary(grouping: keys, by: \.domain)
    }

    package var isEmpty: Bool { all.isEmpty }

    /// The keys that sign mail from this lower-case domain, each adding one signature: the domain's own keys, or else
    /// those of the nearest parent domain that signs subdomains.
    package func keys(for author: String) -> [DomainKey] {
        if let own = byDomain[author] { return own }
        // Search only the end of the domain: one from a header can be arbitrarily long, but a key's domain cannot.
        var rest = String(decoding: author.utf8.suffix(Address.Limit.domain + 1), as: UTF8.self)[...]
        while let dot = rest.firstIndex(of: ".") {
            rest = rest[rest.index(after: dot)...]
            let keys = byDomain[String(rest)]?.filter(\.signsSubdomains) ?? []
            if !keys.isEmpty { return keys }
        }
        return []
    }
}
