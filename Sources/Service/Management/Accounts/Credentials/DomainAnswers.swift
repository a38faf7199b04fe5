internal import Primitives
internal import SMTP
package import Submission

/// `GET /api/v1/domains`: the domains with DKIM keys.
package struct DomainsAnswer: Codable, Sendable {
    package struct Domain: Codable, Sendable {
        package var name: String
        /// Newest first.
        package var keys: [Key]
    }

    package struct Key: Codable, Sendable {
        package var selector: String
        package var type: String
        package var source = CredentialSource.file
        package var subdomains: Bool
        package var state = ManagedDKIMKey.State.signing
        package var dns = DNSState.unchecked
        package var dnsDetail: String?
        package var record: Record
        package var by: String?
        package var at: String?
        package var activated: String?
    }

    package struct Record: Codable, Sendable {
        package var name: String
        package var type = "TXT"
        package var value: String
    }

    package enum DNSState: String, Codable, Sendable { case published, missing, wrong, failed, unchecked }

    package var domains: [Domain]
}

extension DomainsAnswer.Key {
    init(_ key: DomainKey) {
        self.init(
            selector: key.selector, type: key.key.kind.rawValue, subdomains: key.signsSubdomains,
            record: DomainsAnswer.Record(name: key.recordName, value: KeyRecord(key.key).text))
    }

    init(_ managed: ManagedDKIMKey) {
        self.init(managed.key)
        (source, state, activated) = (.cluster, managed.state, managed.activatedAt)
        (by, at) = (managed.stored.by, WallTime(milliseconds: managed.stored.created).rfc3339)
    }
}

/// The body of the POST requests under `/api/v1/domains`.
package struct DomainRequest: Codable, Sendable {
    package enum CodingKeys: CodingKey { case name, subdomains, selector, key, by }

    /// Only for adding a domain; the other requests have it in their path.
    package var name: String?
    package var subdomains: Bool?
    package var selector: String?
    /// An existing private key in PEM; nil generates one.
    package var key: String?
    package var by: String?

    package init() {}
}
