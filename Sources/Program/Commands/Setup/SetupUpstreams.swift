internal import Configuration
internal import EventLoop
internal import Primitives

/// Adds, changes and removes upstreams. `upstream` is a path, such as `upstreams.0`.
extension SetupOptionApplier {
    /// Settings that would fail at another host, or reveal something to it.
    private static let hostSpecificSettingNames = [
        "type", "caFile", "serverName", "publicKeyPins", "certificateFile", "tokenFile", "authenticationWithoutTls",
        "defaultHeaders", "feedback", "spf",
    ]

    mutating func applyUpstream() throws {
        let (provider, address) = try requestedProviderAndAddress()
        let role = try arguments.text("role").map(UpstreamRole.init(text:))
        let details = [
            "role", "ca-file", "server-name", "user", "password-file", "feedback-topic", "feedback-file",
            "client-cert-file", "client-key-file",
        ]
        let detail = details.first(where: arguments.has)
        guard address != nil || detail != nil else { return }
        var found = try findUpstreamPath(address, role)
        if let upstream = found {
            if role == .removed || address == "" { return try removeUpstream(upstream) }
            if let address, role == .fallback, mainUpstreams == [name(of: upstream)],
                !addresses(of: upstream).contains(address)
            {
                throw UsageError(
                    "\(address) is on the same host as the main upstream \(name(of: upstream)), and setup tells "
                        + "upstreams apart by host. Choose another host, or add it to upstreams and routes in the file")
            }
            if let address { try changeAddress(of: upstream, to: address, provider) }
        } else if let address, !address.isEmpty {
            found = try addUpstream(provider?.rawValue ?? (role == nil ? "first" : "relay"), at: address, provider)
        } else if let detail, arguments.text(detail) != "" {
            throw UsageError("--\(detail) requires --upstream")
        }
        guard let upstream = found else { return }
        if let role { try assignUpstream(name(of: upstream), as: role) }
        let known = provider ?? MailProvider(upstream: name(of: upstream))
        try applyLogin(to: upstream, known)
        try applyCertificateAuthorities(to: upstream)
        try applyClientCertificate(to: upstream)
        try applyFeedbackOptions(to: upstream, known)
        if let port = provider?.alternativePort, let address, addresses(of: upstream) == [address] {
            let other = "\(ClusterPlan.host(of: address)):\(port)"
            operatorNotes.append("if this host blocks port 587, run: baton setup --upstream \(other)")
        }
    }

    var upstreamNames: [String] { file.itemPaths("upstreams").map(name) }
    func name(of upstream: String) -> String { file.string("\(upstream).name") ?? "" }
    private func addresses(of upstream: String) -> [String] { file.strings("\(upstream).address") }

    private func address(of upstream: String, onHostOf other: String) -> String? {
        let host = ClusterPlan.host(of: other).lowercased()
        return addresses(of: upstream).first { ClusterPlan.host(of: $0).lowercased() == host }
    }

    /// The provider and address that the options name.
    private func requestedProviderAndAddress() throws -> (MailProvider?, String?) {
        guard arguments.texts("provider").count + (arguments.has("upstream") ? 1 : 0) <= 1 else {
            throw UsageError("give only one --provider or --upstream; to add another, run setup again with --role")
        }
        guard let name = arguments.text("provider") else {
            if let option = (MailProvider.oauthOptions + ["region"]).first(where: arguments.has) {
                throw UsageError("--\(option) requires --provider")
            }
            let question = "Upstream server to deliver through, such as smtp.example.com:587 (empty: add it later)"
            return (nil, optionValueOrPrompt("upstream", question))
        }
        guard let provider = MailProvider(rawValue: name) else {
            throw UsageError("--provider: expected one of \(MailProvider.names), got \(name)")
        }
        return (provider, try provider.smtpAddress(region: arguments.text("region")))
    }

    /// The upstream that the options mean; nil for a new one. Without a role, any address means the only upstream.
    private func findUpstreamPath(_ given: String?, _ role: UpstreamRole?) throws -> String? {
        let all = file.itemPaths("upstreams")
        if role == nil, all.count <= 1 { return all.first }
        var matches = all.filter { addresses(of: $0).contains(given ?? "") }
        // Servers on this machine differ only in their ports.
        if matches.isEmpty, let given, role == nil || HostPort(text: given)?.isLoopback != true {
            matches = all.filter { address(of: $0, onHostOf: given) != nil }
        }
        guard matches.count <= 1 else {
            throw UsageError(
                "\(given ?? "") could mean \(matches.map(name).joinedAsList("or")); make this change in the file")
        }
        if matches.isEmpty, given == nil || role == nil || role == .removed {
            throw UsageError(
                "name one of the upstreams (\(all.flatMap(addresses).joined(separator: ", "))) with --provider "
                    + "or --upstream, or add one with --role main or --role fallback")
        }
        return matches.first
    }

    /// Returns the new upstream's path.
    mutating func addUpstream(_ name: String, at address: String, _ provider: MailProvider?) throws -> String {
        let upstream = "upstreams.\(upstreamNames.count)"
        let settings: JSON = ["name": Self.uniqueName(name, among: upstreamNames), "address": [address]]
        try file.insert(settings, into: "upstreams")
        if usesImplicitTLS(address, at: upstream) { try file.set("\(upstream).implicitTls", to: true) }
        if let provider { try addPresets(of: provider, to: upstream) }
        try applyPresets(ofHostAt: address, to: upstream)
        for comment in ExistingConfiguration.noUpstreamComments { try file.removeComment(comment) }
        return upstream
    }

    private mutating func removeUpstream(_ upstream: String) throws {
        let (name, hadFeedback) = (name(of: upstream), file.has("\(upstream).feedback"))
        try file.remove(upstream)
        try assignUpstream(name, as: .removed)
        if hadFeedback { try removeUnusedFeedbackListener() }
    }

    private mutating func changeAddress(of upstream: String, to new: String, _ provider: MailProvider?) throws {
        let (all, onSameHost) = (addresses(of: upstream), address(of: upstream, onHostOf: new))
        let former = onSameHost ?? all.first ?? ""
        let beganWithTLS = usesImplicitTLS(former, at: upstream)
        if onSameHost == nil { try clearHostSettings(of: upstream, for: new, provider) }
        if let provider {
            let isPreset = onSameHost != nil && MailProvider(upstream: name(of: upstream)) == provider
            if isPreset {
                try upgradeLegacyPresets(of: provider, in: upstream)
            } else {
                try rename(upstream, after: provider)
                try addPresets(of: provider, to: upstream)
            }
        }
        if onSameHost == nil { try applyPresets(ofHostAt: new, to: upstream) }
        // Naming the provider again keeps a port that was chosen since.
        guard !all.contains(new), provider == nil || onSameHost == nil else { return }
        let item = file.itemPaths("\(upstream).address").first { file.string($0) == former }
        try file.set(item ?? "\(upstream).address", to: new)
        if usesImplicitTLS(new, at: upstream) {
            if !file.has("\(upstream).implicitTls") { try file.set("\(upstream).implicitTls", to: true) }
        } else if beganWithTLS {
            try file.remove("\(upstream).implicitTls")
        }
        if file.has("\(upstream).implicitTls", .bool(!usesImplicitTLS(new, at: upstream))) {
            operatorNotes.append("\(name(of: upstream)) keeps its implicitTls; check that this suits \(new)")
        }
    }

    /// Port 465 uses implicit TLS (RFC 8314 §3.3), and so does 2465 at SES and Resend.
    private func usesImplicitTLS(_ address: String, at upstream: String) -> Bool {
        address.hasSuffix(":465") || MailProvider(upstream: name(of: upstream)) != nil && address.hasSuffix(":2465")
    }

    /// Removes what setup wrote for the upstream's former host, so that the new one never receives its credentials.
    private mutating func clearHostSettings(of upstream: String, for new: String, _ provider: MailProvider?) throws {
        let former = addresses(of: upstream).map(ClusterPlan.host)
        guard provider != nil || !file.has("\(upstream).user") || arguments.has("user") else {
            throw UsageError(
                "--upstream: \(ClusterPlan.host(of: new)) would receive the password for \(formatList(former)); "
                    + "give --user and --password-file, or --user '' for no login")
        }
        if let preset = MailProvider(upstream: name(of: upstream)) {
            for (key, value) in preset.upstreamPresets.entries + (preset.legacyUpstreamPresets?.entries ?? [])
            where file.has("\(upstream).\(key)", value) {
                try file.remove("\(upstream).\(key)")
            }
            if file.keys("\(upstream).feedback") == ["type", preset.feedbackAuthSettingName] {
                try removeFeedbackSettings(of: upstream)
            }
        }
        let given = ["caFile": "ca-file", "serverName": "server-name", "certificateFile": "client-cert-file"]
            .filter { arguments.has($0.value) }
        var bound = Self.hostSpecificSettingNames.filter { file.has("\(upstream).\($0)") && given[$0] == nil }
        if file.string("\(upstream).type") == "smtp" { bound.removeAll { $0 == "type" } }
        if former.count > 1 { bound.append("several addresses") }
        guard bound.isEmpty else {
            throw CommandFailure(
                "the upstream \(name(of: upstream)) has settings that may not suit \(new): \(formatList(bound)). Change it "
                    + "in the file, or add the new one with --role main and remove the old one with --role none")
        }
        for key in provider == nil ? ["oauth"] : ["user", "passwordFile", "oauth"] {
            try file.remove("\(upstream).\(key)")
        }
        if provider == nil, MailProvider(upstream: name(of: upstream)) != nil { try rename(upstream, after: nil) }
    }

    /// A name that the operator chose stays.
    private mutating func rename(_ upstream: String, after provider: MailProvider?) throws {
        let former = name(of: upstream)
        guard MailProvider(upstream: former) != nil || former.wholeMatch(of: /first|relay(-[0-9]+)?/) != nil else {
            return
        }
        let new = Self.uniqueName(provider?.rawValue ?? "first", among: upstreamNames.filter { $0 != former })
        for path in ["\(upstream).name"] + settingPathsReferring(to: former) { try file.set(path, to: new) }
    }

    private mutating func addPresets(of provider: MailProvider, to upstream: String) throws {
        try add(provider.upstreamPresets, for: provider.rawValue, to: upstream)
    }

    mutating func add(_ presets: JSON, for provider: String, to upstream: String) throws {
        for (key, value) in presets.entries where !file.has("\(upstream).\(key)", value) {
            if file.has("\(upstream).\(key)") {
                let preset = String(decoding: value.bytes, as: UTF8.self)
                operatorNotes.append(
                    "\(name(of: upstream)) keeps its own \(key); the preset for \(provider) is \(preset)")
            } else {
                try file.set("\(upstream).\(key)", to: value)
            }
        }
    }

    /// Replaces the presets of an earlier version, unless the operator has changed any of them.
    private mutating func upgradeLegacyPresets(of provider: MailProvider, in upstream: String) throws {
        guard let former = provider.legacyUpstreamPresets,
            provider.upstreamPresets.entries.allSatisfy({ file["\(upstream).\($0.name)"] == former[$0.name] })
        else { return }
        try file.setMembers(upstream, provider.upstreamPresets)
    }
}
