package import Primitives
package import SMTP

/// A DKIM key from `baton domain add` or `rotate`: the cluster record `dkim/DOMAIN/SELECTOR`. The record is immutable.
package struct StoredDomainKey: ClusterRecordValue, Hashable {
    /// Marks a key as allowed to sign, once a node has found it in the DNS. It is a separate record, because updating the key's
    /// record could undo a concurrent removal of the key.
    package struct Activation: ClusterRecordValue, Hashable {
        package static let kind = "dkim-active"

        package var recordName: String
        /// The `created` time of the key that this activates, which distinguishes it from other keys with the same selector.
        var created: Int64
        package var at: String
    }

    package static let kind = "dkim"
    package static let maximumDomains = 1000

    package var domain: String
    package var selector: String
    /// The private key as PEM.
    package var privateKey: Sensitive<String>
    package var subdomains: Bool
    package var by: String
    /// The creation time in Unix milliseconds, by which a domain's keys are ordered.
    package var created: Int64

    package init(domain: String, selector: String, key: SigningKey, subdomains: Bool, by: String, created: Int64) {
        (self.domain, self.selector, self.subdomains, self.by, self.created) = (
            domain, selector, subdomains, by, created
        )
        privateKey = Sensitive(String(decoding: key.pem, as: UTF8.self))
    }

    package var recordName: String { "\(domain)/\(selector)" }

    package func activation(at time: String) -> Activation {
        Activation(recordName: recordName, created: created, at: time)
    }
}

/// A stored DKIM key, parsed, with its place in the rotation of its domain.
package struct ManagedDKIMKey: Sendable {
    package enum State: String, Codable, Sendable { case pending, signing, retired }

    package let stored: StoredDomainKey
    package var key: DomainKey
    package var state = State.pending
    package var activatedAt: String?

    /// Parses the stored key, which takes about a millisecond. Nil if OpenSSL rejects the key.
    package init?(_ stored: StoredDomainKey) {
        guard let parsed = try? SigningKey(pem: Array(stored.privateKey.revealed.utf8)) else { return nil }
        self.stored = stored
        key = DomainKey(domain: stored.domain, selector: stored.selector, key: parsed)
        key.signsSubdomains = stored.subdomains
    }

    /// Sorts the keys by domain, newest first. The newest activated key of a domain signs, and retires all older ones.
    package static func assigningStates(_ keys: [ManagedDKIMKey], by activations: [StoredDomainKey.Activation])
        -> [ManagedDKIMKey]
    {
        let activations = Dictionary(activations.map { ($0.recordName, $0) }) { first, _ in first }
        var signed: Set<String> = []
        let sorted = keys.sorted {
            ($0.stored.domain, $1.stored.created, $0.stored.selector)
                < ($1.stored.domain, $0.stored.created, $1.stored.selector)
        }
        return sorted.map { key in
            var key = key
            key.activatedAt = activations[key.stored.recordName].flatMap {
                $0.created == key.stored.created ? $0.at : nil
            }
            key.state = signed.contains(key.stored.domain) ? .retired : key.activatedAt == nil ? .pending : .signing
            if key.state == .signing { signed.insert(key.stored.domain) }
            return key
        }
    }
}
