internal import Configuration
internal import Primitives
internal import Routing

/// What setup writes and says for Microsoft's and Google's entrances for servers.
extension SetupOptionApplier {
    /// Call it when an upstream gets this host.
    mutating func applyPresets(ofHostAt address: String, to upstream: String) throws {
        guard let relay = HostedRelay(address: address), let (limits, note) = relay.setup else { return }
        var presets = JSON.object(["tls": .text("verify")]).merging(limits)
        // The null sender names no domain of the organisation. Only a connector with a certificate can relay it.
        if relay != .microsoftConnector || arguments.text("client-cert-file") ?? "" == "" {
            presets = presets.merging(["nullSender": false])
        }
        try add(presets, for: ClusterPlan.host(of: address), to: upstream)
        operatorNotes.append(note.replacing("NAME", with: name(of: upstream)))
        if relay == .microsoftConnector, !address.hasSuffix(":25") {
            operatorNotes.append("a Microsoft 365 connector listens only on port 25")
        }
    }

    mutating func applyClientCertificate(to upstream: String) throws {
        let (certificate, key) = (arguments.text("client-cert-file"), arguments.text("client-key-file"))
        guard certificate != nil || key != nil else { return }
        let settings = ["certificateFile", "privateKeyFile"].map { "\(upstream).\($0)" }
        guard certificate != "" else { return try settings.forEach { try file.remove($0) } }
        guard let certificate, let key, !key.isEmpty else {
            throw UsageError("give both --client-cert-file and --client-key-file")
        }
        // The node can read a copy, and other hosts receive it.
        for (setting, (given, suffix)) in zip(settings, [(certificate, "pem"), (key, "key")]) {
            let copy = try stageFile(
                FileContent.readOrThrow(given), as: "\(name(of: upstream)).client.\(suffix)", for: setting)
            try file.set(setting, to: copy)
        }
    }
}

extension HostedRelay {
    private static let registration =
        "register the public address of every node, and send only from your organisation's domains (see --force-sender). "
        + "Then test with a recipient at another mail provider: "
        + "baton upstreams test NAME --every-node --from ADDRESS --to ADDRESS"

    fileprivate var setup: (limits: JSON, note: String)? {
        switch self {
        case .microsoftConnector: ([:], "in the connector, \(Self.registration)")
        case .googleRelay: (["maximumRecipients": 100], "in the SMTP relay service, \(Self.registration)")
        case .microsoftHighVolume:
            (
                ["maximumMessageSize": "10MB", "maximumRecipients": 50],
                "High Volume Email reaches only your tenant's own recipients; route other mail elsewhere"
            )
        case .sesMailManager, .resend: nil
        }
    }
}
