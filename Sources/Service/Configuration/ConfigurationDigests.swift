internal import Authentication
internal import Primitives
internal import Routing
internal import SMTP

/// Checksums of the settings that should be the same on all nodes, for the problem `configuration-skew`.
extension Configuration {
    /// What a node announces about its configuration. `sections` has the form `routes=1f3a upstreams=9c01`.
    package var gossip: [String: String] {
        let sections = sharedSections.map { "\($0.key)=\(checksum($0.value))" }.joined(separator: " ")
        return ["zone": node.zone ?? "", "configuration": checksum(sections), "sections": sections]
    }

    private var sharedSections: KeyValuePairs<String, String> {
        let upstreams = upstreams.map { upstream in
            var shared = upstream
            (shared.helo, shared.sourceAddresses) = (nil, [])
            return shared
        }
        // Users are described by hand, because the reflection in `canonical` is too slow for 100,000 of them.
        let users = smtp.users.sorted { $0.key < $1.key }.map { name, user in
            "\(name) \(user.password.text) \(user.senders.joined(separator: " ")) \(user.limits.messages ?? 0) "
                + "\(user.limits.recipients ?? 0) \(user.maximumMessageSize?.bytes ?? 0) \(user.obeysProviderHeaders)"
        }
        let keys = domainKeys.all.map {
            "\($0.recordName) \($0.signsSubdomains) \($0.unsignedFields) \(KeyRecord($0.key).text)"
        }
        return [
            "cluster": canonical((cluster.name, cluster.replicas, cluster.lease, cluster.fastFailover)),
            "upstreams": canonical(upstreams), "routes": canonical(routes), "routing": canonical(routing),
            "delivery": canonical(delivery) + (senderReputation == .init(.warn) ? "" : canonical(senderReputation)),
            "rewrite": canonical(rewrites),
            "recipients": recipients.aliases.listing
                + canonical((recipients.archive, recipients.allowed, recipients.redirect)),
            "smtp.usersFile": users.joined(separator: "\n"), "dkim": keys.sorted().joined(separator: "\n"),
        ]
    }
}

private func checksum(_ text: String) -> String {
    var checksum = CRC32C()
    checksum.update(Array(text.utf8))
    return String(checksum.value, radix: 16)
}

/// Properties that were added after a release, with their defaults. `canonical` omits them while they have these values, so
/// that the checksums match those of older nodes.
private let addedDefaults: Set = ["isRolling:false", "singleSignature:nil", "defaultHeaders:[:]"]

/// A description that is the same in every process, although the order of sets and dictionaries is not. It omits the names
/// of files, which may differ between nodes.
private func canonical(_ value: Any) -> String {
    let mirror = Mirror(reflecting: value)
    guard !mirror.children.isEmpty else { return "\(value)" }
    let parts = mirror.children.filter { $0.label?.lowercased().hasSuffix("file") != true }.map {
        "\($0.label ?? ""):\(canonical($0.value))"
    }.filter { !addedDefaults.contains($0) }
    let isUnordered = mirror.displayStyle == .set || mirror.displayStyle == .dictionary
    return "(\((isUnordered ? parts.sorted() : parts).joined(separator: ",")))"
}
