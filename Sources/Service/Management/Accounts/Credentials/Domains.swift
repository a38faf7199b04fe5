internal import Cluster
internal import Configuration
package import NodeServices
internal import Platform
internal import Primitives
internal import SMTP
internal import Submission

/// Operations on DKIM keys. Every node has all stored keys, so reading them needs no request to another node.
extension CredentialService {
    private var configuredDomainKeys: [DomainKey] { services.process.currentConfiguration.domainKeys.all }

    package func domains(checkedBy watch: DKIMRecordMonitor) async -> DomainsAnswer {
        await watch.refresh()
        let managed = await services.process.managedDKIMKeys()
        let replaced = Set(managed.filter { $0.state == .signing }.map(\.key.recordName))
        let keys =
            managed.map { ($0.key, DomainsAnswer.Key($0)) }
            + configuredDomainKeys.filter { !replaced.contains($0.recordName) }.map { ($0, DomainsAnswer.Key($0)) }
        var domains: [String: [DomainsAnswer.Key]] = [:]
        for (key, var answer) in keys {
            if let check = watch.lastCheck(of: key) {
                (answer.dns, answer.dnsDetail) = (check.state, check.detail)
            }
            domains[key.domain, default: []].append(answer)
        }
        return DomainsAnswer(domains: domains.sorted { $0.key < $1.key }.map { .init(name: $0.key, keys: $0.value) })
    }

    package func addDomain(_ asked: DomainRequest) async throws(ServiceError) -> DomainsAnswer.Domain {
        let domain = try Self.validatedDomain(asked.name ?? "")
        // Read only the records' names: decoding a thousand DKIM keys would take far longer than the rest of the request.
        let names = await services.records.records(prefix: StoredDomainKey.recordKeyPrefix).map(\.key)
        let known = Set(
            names.compactMap { $0.removing(prefix: StoredDomainKey.recordKeyPrefix)?.split(atFirst: "/")?.before })
        guard !known.contains(domain) else {
            let keys = EnsureMode.isRequested ? try await managedKeys(domain) : []
            let given = try asked.key.map(Self.signingKey)
            for old in keys
            where old.state != .retired && [nil, old.key.selector].contains(asked.selector?.lowercased()) {
                guard [nil, old.key.key].contains(given), [nil, old.stored.subdomains].contains(asked.subdomains) else {
                    continue
                }
                return DomainsAnswer.Domain(name: domain, keys: keys.map { DomainsAnswer.Key($0) })
            }
            throw ServiceError("\(domain) already has a key; to replace it: baton domain rotate \(domain)", .conflict)
        }
        guard known.count < StoredDomainKey.maximumDomains else {
            throw ServiceError("the limit of \(known.count) domains is reached; remove one first", .conflict)
        }
        return try await addKey(to: domain, after: [], asked)
    }

    /// The signing key stays in use until the new one is published.
    package func rotateDomain(_ name: String, _ asked: DomainRequest) async throws(ServiceError) -> DomainsAnswer.Domain
    {
        let keys = try await managedKeys(name)
        let domain = keys[0].key.domain
        guard keys[0].state != .pending else {
            throw ServiceError(
                "the key \(keys[0].key.selector) still waits for its DNS record; to see it: baton domain list \(domain)",
                .conflict)
        }
        return try await addKey(to: domain, after: keys, asked)
    }

    package func activateDomain(_ name: String) async throws(ServiceError) -> DoneAnswer {
        let key = try await managedKeys(name)[0]
        let (domain, selector) = (key.key.domain, key.key.selector)
        guard key.state == .pending else {
            return DoneAnswer(text: "the key \(selector) already signs for \(domain)")
        }
        let activation = key.stored.activation(at: await services.state.time().rfc3339)
        try await activateRecords([activation.recordWrite], as: "\(domain): \(selector)")
        return DoneAnswer(text: "the key \(selector) now signs for \(domain)")
    }

    package func removeDomain(_ name: String) async throws(ServiceError) -> DoneAnswer {
        let keys = try await managedKeys(name)
        let domain = keys[0].key.domain
        try await activateRecords(keys.flatMap(\.removalWrites), as: domain)
        let effect =
            configuredDomainKeys.contains { $0.domain == domain }
            ? "its keys in the dkim setting still sign" : "its new mail is no longer signed with them"
        let text =
            "the keys of \(domain) are removed, and \(effect); keep the DNS records until queued mail is delivered"
        return DoneAnswer(text: text)
    }

    /// Stores a new key for the domain, and deletes the keys that an earlier rotation retired.
    private func addKey(to domain: String, after keys: [ManagedDKIMKey], _ asked: DomainRequest)
        async throws(ServiceError) -> DomainsAnswer.Domain
    {
        let now = await services.state.time()
        guard asked.key == nil || asked.selector != nil else {
            throw ServiceError("selector: an existing key needs the selector under which it is published")
        }
        // The random suffix prevents the reuse of a selector whose old record resolvers may still cache.
        let selector =
            asked.selector?.lowercased()
            ?? "baton\(now.rfc3339.prefix(7).filter(\.isNumber))-\(hexadecimal(randomBytes(2)))"
        guard isDomainName(selector), "\(selector)._domainkey.\(domain)".utf8.count <= 240 else {
            throw ServiceError(
                "selector: expected letters, digits, hyphens and dots that make a DNS name of up to 240 bytes, "
                    + "got \(selector)._domainkey.\(domain)")
        }
        let key = try Self.signingKey(pem: asked.key)
        guard !keys.contains(where: { $0.key.selector == selector }),
            !configuredDomainKeys.contains(where: {
                $0.domain == domain && $0.selector.lowercased() == selector && $0.key != key
            })
        else {
            throw ServiceError("selector: \(domain) already has a key named \(selector); choose another", .conflict)
        }
        let new = StoredDomainKey(
            domain: domain, selector: selector, key: key,
            subdomains: asked.subdomains ?? keys.first?.stored.subdomains ?? false, by: caller.name,
            created: max(now, WallTime(milliseconds: keys.first?.stored.created ?? 0) + .milliseconds(1)).milliseconds)
        guard let added = ManagedDKIMKey(new) else { throw ServiceError("OpenSSL cannot read the key again", .failed) }
        let retired = keys.filter { $0.state == .retired }.flatMap(\.removalWrites)
        try await activateRecords([new.recordWrite] + retired, as: "\(domain): \(selector)")
        let kept = keys.filter { $0.state != .retired }
        return DomainsAnswer.Domain(name: domain, keys: ([added] + kept).map { DomainsAnswer.Key($0) })
    }

    private static func signingKey(pem: String?) throws(ServiceError) -> SigningKey {
        guard let pem else {
            guard let key = SigningKey.generate(.rsa) else {
                throw ServiceError("OpenSSL cannot generate a key", .failed)
            }
            return key
        }
        do { return try SigningKey(pem: Array(pem.utf8)) } catch { throw ServiceError("the key \(error)") }
    }

    /// The stored keys of a domain, newest first; never empty.
    private func managedKeys(_ name: String) async throws(ServiceError) -> [ManagedDKIMKey] {
        let domain = try Self.validatedDomain(name)
        let records = await services.records.records(prefix: StoredDomainKey.recordKeyPrefix + domain + "/")
        let keys = records.compactMap { StoredDomainKey($0).flatMap(ManagedDKIMKey.init) }
        guard keys.isEmpty else {
            let activations = await services.records.records(
                prefix: StoredDomainKey.Activation.recordKeyPrefix + domain + "/")
            return ManagedDKIMKey.assigningStates(keys, by: activations.compactMap { StoredDomainKey.Activation($0) })
        }
        guard configuredDomainKeys.contains(where: { $0.domain == domain }) else {
            throw ServiceError("\(domain) has no key; see baton domain list", .notFound)
        }
        throw ServiceError(
            "the keys of \(domain) are in the dkim setting; change it on every node, or move the domain to the cluster: "
                + "baton domain add \(domain)", .conflict)
    }

    private static func validatedDomain(_ text: String) throws(ServiceError) -> String {
        guard let domain = asciiDomain(text), isDomainName(domain), domain.contains(bytes: "."),
            IPAddress(domain) == nil
        else { throw ServiceError("expected a domain such as example.com, got \"\(text)\"") }
        return domain
    }
}

extension ManagedDKIMKey {
    fileprivate var removalWrites: [RecordWrite] { [stored.removalWrite, stored.activation(at: "").removalWrite] }
}
