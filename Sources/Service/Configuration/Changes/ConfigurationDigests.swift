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
    /// Checksums may change between releases, because only nodes of the same release compare them. Their names may not:
    /// they are keys in the JSON of `status`.
    package var gossipedChecksums: [String: String] {
        func listing(_ checksums: [String: String]) -> String {
            checksums.map { "\($0)=\($1)" }.sorted().joined(separator: " ")
        }
        let texts = checksumInputs
        let sections = listing(texts.sections.mapValues(checksum))
        let settings = listing(texts.settings.mapValues(checksum).merging(secretDigests) { $1 })
        return [
            "zone": node.zone ?? "", "configuration": checksum(sections), "sections": sections, "settings": settings,
        ]
    }

    /// The input of each checksum, by its name.
    private var checksumInputs: (sections: [String: String], settings: [String: String]) {
        var sections: [String: String] = [:]
        // These two are not keys of the file, but `status` lists them.
        var settings = [
            "tracking.opensOf": canonicalDescription(tracking.opensOf),
            "tracking.clicksOf": canonicalDescription(tracking.clicksOf),
        ]
        for (path, setting) in Setting.all {
            guard let text = setting.checksumInput?(self) else { continue }
            switch setting.scope {
            case .local: break
            case .sharedInChecksum(let name): sections[name, default: ""] += text + "\n"
            case .shared:
                // If a name lists several keys, the first one names the checksum.
                let name = String((setting.reportedName ?? path).prefix { $0 != "," })
                settings[name, default: ""] += text + "\n"
            }
        }
        // The settings of a service have no effect on a node that does not offer it.
        let unused = ["admin.": admin.listen, "tracking.": tracking.listen].filter { $0.value == nil }.keys
        return (sections, settings.filter { name, _ in !unused.contains { name.hasPrefix(bytes: $0) } })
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

    var dnssecChecksumInput: String {
        let isUsed = dns.settings.trustAnchorFile != nil && upstreams.contains { $0.kind == .mx }
        return "\(dns.isValidationDemanded) \(isUsed)"
    }

    var upstreamsChecksumInput: String {
        var shared = upstreams
        for index in shared.indices {
            shared[index].helo = nil
            shared[index].sourceAddresses = []
            shared[index].sourceNames = [:]
        }
        return canonicalDescription(shared) + canonicalDescription(bounceMailboxes)
    }

    /// Formats users explicitly, because the reflection in `canonicalDescription` is too slow for 100,000 users.
    var usersChecksumInput: String {
        smtp.users.sorted { $0.key < $1.key }.map { name, user in
            "\(name) \(user.password.text) \(user.senders.joined(separator: " ")) \(user.limits.messages ?? 0) "
                + "\(user.limits.recipients ?? 0) \(user.maximumMessageSize?.bytes ?? 0) \(user.obeysProviderHeaders)"
        }.joined(separator: "\n")
    }

    var domainKeysChecksumInput: String {
        domainKeys.all.map {
            "\($0.recordName) \($0.signsSubdomains) \($0.unsignedFields) \(KeyRecord($0.key).text)"
        }.sorted().joined(separator: "\n")
    }
}

private func checksum(_ text: String) -> String {
    var checksum = CRC32C()
    checksum.update(Array(text.utf8))
    return String(checksum.value, radix: 16)
}

/// Describes a value identically in every process, by sorting the elements of sets and dictionaries. Omits file names,
/// which may differ between nodes.
func canonicalDescription(_ value: Any, without label: String = "") -> String {
    let mirror = Mirror(reflecting: value)
    guard !mirror.children.isEmpty else { return "\(value)" }
    let parts = mirror.children.filter { $0.label != label && $0.label?.lowercased().hasSuffix("file") != true }.map {
        "\($0.label ?? ""):\(canonicalDescription($0.value))"
    }
    let isUnordered = mirror.displayStyle == .set || mirror.displayStyle == .dictionary
    return "(\((isUnordered ? parts.sorted() : parts).joined(separator: ",")))"
}

/// Describes a list in which order and repetition have no effect.
func canonicalDescription(unordered items: [Any], without label: String = "") -> String {
    Set(items.map { canonicalDescription($0, without: label) }).sorted().joined(separator: ",")
}
