internal import Authentication
internal import EventLoop
internal import Platform
internal import Primitives
internal import Routing
internal import SMTP

/// Checksums of the settings that should be the same on all nodes, for the problem `configuration-skew`.
extension Configuration {
    /// The configuration checksums that a node gossips. `sections` has the form `routes=1f3a upstreams=9c01`.
    ///
    /// Older releases compare only `configuration`, so it must cover just `sections`. Further checksums go into `settings`.
    package var gossip: [String: String] {
        let sections = sharedSections.map { "\($0.key)=\(checksum($0.value))" }.joined(separator: " ")
        let settings = (otherSharedSettings + secretDigests).map { "\($0)=\($1)" }.joined(separator: " ")
        return [
            "zone": node.zone ?? "", "configuration": checksum(sections), "sections": sections, "settings": settings,
        ]
    }

    /// The settings that `otherSharedSettings` skips, because they are node-local or `sharedSections` covers them.
    private static let omitted: Set = [
        "node", "cluster.advertise", "cluster.peers", "cluster.secretFiles", "smtp.hostname", "smtp.certificates",
        "cluster.name", "cluster.replicas", "cluster.lease", "cluster.fastFailover", "upstreams", "routes", "routing",
        "delivery", "senderReputation", "rewrite", "recipients", "dkim", "dns",
    ]

    /// Checksums of all settings that are not in `omitted`, so that newly added settings are compared automatically.
    private var otherSharedSettings: [(String, String)] {
        var shared = self
        if smtp.postmaster == "postmaster@\(smtp.hostname)" { shared.smtp.postmaster = "" }
        // The settings of a service have no effect on a node that does not offer it.
        let unused = ["admin": admin.listen, "tracking": tracking.listen].filter { $0.value == nil }.keys
        let omitted = Self.omitted.union(unused)
        let usesDNSSEC = dns.settings.trustAnchorFile != nil && upstreams.contains { $0.kind == .mx }
        return [("dns.trustAnchorFile", checksum("\(dns.isValidationDemanded) \(usesDNSSEC)"))]
            + shared.settings.compactMap { key, value in
                guard !omitted.contains(key), !omitted.contains(String(key.prefix { $0 != "." })),
                    !key.hasSuffix("File"), !key.hasSuffix(".listen")
                else { return nil }
                // The order of networks, users and listeners has no effect.
                let items = Set(
                    (value as? [Any] ?? [value]).map { canonical($0, without: $0 is Listener ? "address" : "") })
                return (String(key.prefix { $0 != "," }), checksum(items.sorted().joined(separator: ",")))
            }
    }

    /// Digests of the files that grant access, as `KEY:DIGEST`. They are keyed with the cluster's secret, so that readers of
    /// `status` cannot test guesses. Only digests with the same key can be compared.
    private var secretDigests: [(String, String)] {
        guard let secret = try? cluster.readSecrets().first else { return [] }
        func digest(_ text: String) -> String {
            hexadecimal(Array(hmacSHA256(key: secret, Array("configuration-skew \(text)".utf8)).prefix(4)))
        }
        func line(_ file: String?) -> String { hexadecimal(file.flatMap { try? SecretFile.read($0) } ?? []) }
        func whole(_ file: String?) -> String { hexadecimal(SHA256.hash(file.flatMap(SmallFile.read) ?? [])) }
        var files = [
            ("feedback.secretFile", [line(feedback.secretFile)]),
            ("smtp.listeners.clientCaFile", smtp.listeners.compactMap(\.clientCAFile).map(whole)),
            (
                "upstreams.feedback",
                upstreams.compactMap(\.feedback).map { line($0.secretFile) + whole($0.publicKeyFile) }
            ),
        ]
        // Each node gets its own access tokens, and may have its own refresh token.
        let logins = upstreams.flatMap { upstream in
            (upstream.login?.files ?? []).filter { !$0.key.lowercased().hasSuffix("tokenfile") }
                .map { "\(upstream.name) \(line($0.path))" }
        }
        if !logins.isEmpty { files.append(("upstreams.passwordFile", logins)) }
        if admin.listen != nil {
            files.append(
                ("admin.tokenFile", [line(admin.tokenFile)] + admin.users.map { "\($0.name) \(line($0.tokenFile))" }))
        }
        return files.map { ($0, "\(digest("key")):\(digest(Set($1).sorted().joined(separator: ",")))") }
    }

    private var sharedSections: KeyValuePairs<String, String> {
        let upstreams = upstreams.map { upstream in
            var shared = upstream
            (shared.helo, shared.sourceAddresses, shared.sourceNames) = (nil, [], [:])
            return shared
        }
        // Format users explicitly, because the reflection in `canonical` is too slow for 100,000 users.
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

/// Describes a value identically in every process, by sorting the elements of sets and dictionaries. Omits file names,
/// which may differ between nodes.
private func canonical(_ value: Any, without label: String = "") -> String {
    let mirror = Mirror(reflecting: value)
    guard !mirror.children.isEmpty else { return "\(value)" }
    let parts = mirror.children.filter { $0.label != label && $0.label?.lowercased().hasSuffix("file") != true }.map {
        "\($0.label ?? ""):\(canonical($0.value))"
    }
    let isUnordered = mirror.displayStyle == .set || mirror.displayStyle == .dictionary
    return "(\((isUnordered ? parts.sorted() : parts).joined(separator: ",")))"
}
