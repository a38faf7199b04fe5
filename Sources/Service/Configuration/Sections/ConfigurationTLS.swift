package import EventLoop
internal import Platform
import Routing

/// Reads the TLS settings of listeners, of their clients' certificates, and of upstreams.
extension Configuration {
    static let listenerTLSKeys = ["tls", "minimumTlsVersion", "clientCertificate", "clientCaFile"]
    static let upstreamTLSKeys = [
        "tls", "implicitTls", "serverName", "caFile", "certificateFile", "privateKeyFile", "publicKeyPins",
    ]

    /// Limits the certificates, because each is checked against its key at every start and reload; 100 take about 50 ms.
    private static let maximumCertificates = 1000

    // MARK: Listeners

    func readTLS(_ entry: ConfigurationSection, into listener: inout Listener, _ directory: String) {
        listener.tls = entry.choice("tls", of: Listener.TLSMode.allCases) ?? .off
        listener.minimumTLSVersion = entry.choice("minimumTlsVersion", of: TLSServerProfile.Version.allCases) ?? .tls12
        if listener.minimumTLSVersion != .tls12, listener.tls != .optional {
            entry.addError(
                "minimumTlsVersion", "a version below 1.2 needs tls: \"optional\"; give old devices their own listener")
        }
        listener.clientCAFile = entry.string("clientCaFile").map { resolve($0, directory) }
        let asks = entry.choice("clientCertificate", of: Listener.ClientCertificate.allCases)
        listener.clientCertificate = asks ?? (listener.clientCAFile == nil ? .off : .optional)
        switch listener.clientCertificate {
        case .off:
            if listener.clientCAFile != nil {
                entry.addError("clientCaFile", "has no effect with clientCertificate: \"off\"")
            }
        case .optional, .required:
            if listener.tls == .off {
                let key = asks == nil ? "clientCaFile" : "clientCertificate"
                entry.addError(key, "needs TLS: set tls to \"optional\", \"required\" or \"implicit\"")
            }
            if listener.clientCertificate == .required, entry.value("clientCaFile") == nil {
                entry.addError("clientCaFile", "missing: expected the CA certificates (PEM) for verifying clients")
            }
        }
    }

    mutating func readCertificates(_ section: ConfigurationSection, _ directory: String) {
        switch (smtp.certificateFile, smtp.privateKeyFile) {
        case (.some, nil) where section.value("privateKeyFile") == nil:
            section.addError("privateKeyFile", "missing: certificateFile needs privateKeyFile")
        case (nil, .some) where section.value("certificateFile") == nil:
            section.addError("certificateFile", "missing: privateKeyFile needs certificateFile")
        default: break
        }
        let items = section.list("certificates") ?? []
        if items.count > Configuration.maximumCertificates {
            section.addError(
                "certificates", "expected at most \(Configuration.maximumCertificates) certificates, got \(items.count)"
            )
        }
        for item in items.prefix(Configuration.maximumCertificates) {
            let keys = ["certificateFile", "privateKeyFile"]
            guard let entry = ConfigurationSection(item.value, at: item.path, keys: keys, section.report) else {
                continue
            }
            let found = keys.map { key in
                if entry.value(key) == nil {
                    entry.addError(key, "missing: certificateFile and privateKeyFile must be set together")
                }
                return entry.string(key).map { resolve($0, directory) }
            }
            guard let certificate = found[0], let key = found[1] else { continue }
            smtp.otherCertificates.append(CertificateFiles(certificate: certificate, key: key))
        }
        if smtp.allCertificates.isEmpty, section.value("certificateFile") == nil, section.value("certificates") == nil,
            smtp.listeners.contains(where: { $0.tls != .off })
        {
            section.addError(
                "certificateFile",
                "missing: a listener with TLS needs certificateFile and privateKeyFile, or tls: \"off\"")
        }
    }

    mutating func readRelayFromCertificates(_ section: ConfigurationSection) {
        let expectation = "a name in a client certificate, \"*\" for any verified certificate, or a SHA-256 fingerprint"
        for item in section.strings("relayFromCertificates", expectation) ?? [] {
            if let digest = TLSCertificate.parseDigest(item.text) {
                smtp.relayFromCertificates.digests.insert(digest)
            } else if item.text == "*" || isDomainName(item.text) {
                smtp.relayFromCertificates.names.insert(item.text.lowercased())
            } else {
                section.report.addError(item.path, item.value.position, "expected \(expectation), got \"\(item.text)\"")
            }
        }
        guard !smtp.relayFromCertificates.isEmpty else { return }
        if !smtp.listeners.contains(where: { $0.clientCertificate != .off }) {
            section.addError(
                "relayFromCertificates",
                "no listener requests client certificates: set clientCertificate: "
                    + "\"optional\", and clientCaFile to match names")
        } else if !smtp.relayFromCertificates.names.isEmpty,
            !smtp.listeners.contains(where: { $0.clientCAFile != nil })
        {
            section.addError(
                "relayFromCertificates", "names cannot be verified without a CA: set the listener's clientCaFile")
        }
    }

    // MARK: Upstreams

    func readTLS(_ section: ConfigurationSection, into upstream: inout Upstream, _ directory: String) {
        let chosenMode = section.choice("tls", of: Upstream.TLSMode.allCases)
        // With `mx`, `caFile` serves MTA-STS, and most mail hosts have no certificate that `verify` would accept.
        let hasOwnAuthorities = upstream.kind == .smtp && section.value("caFile") != nil
        upstream.tls = chosenMode ?? (hasOwnAuthorities ? .verify : upstream.tls)
        // Port 465 starts with the TLS handshake (RFC 8314 §3.3).
        let isPort465 = !upstream.addresses.isEmpty && upstream.addresses.allSatisfy { $0.hasSuffix(":465") }
        upstream.implicitTLS = section.boolean("implicitTls") ?? (isPort465 && upstream.tls != .off)
        if upstream.implicitTLS, upstream.tls == .off {
            section.addError("implicitTls", "conflicts with tls: \"off\"; use tls: \"required\" or \"verify\"")
        }
        upstream.serverName = section.string("serverName")
        if let name = upstream.serverName, !isDomainName(name) {
            section.addError("serverName", "expected a host name, got \"\(name)\"")
        }
        upstream.caFile = section.string("caFile").map { resolve($0, directory) }
        upstream.certificateFile = section.string("certificateFile").map { resolve($0, directory) }
        upstream.privateKeyFile = section.string("privateKeyFile").map { resolve($0, directory) }
        if (section.value("certificateFile") == nil) != (section.value("privateKeyFile") == nil) {
            let missing = section.value("certificateFile") == nil ? "certificateFile" : "privateKeyFile"
            section.addError(missing, "missing: certificateFile and privateKeyFile must be set together")
        }
        readCertificatePins(section, into: &upstream)
        if hasOwnAuthorities, chosenMode == nil, section.value("user") == nil {
            noteImpliedVerification(of: upstream, section)
        }
        if chosenMode == .verify, upstream.serverName == nil,
            let numeric = upstream.addresses.first(where: { HostPort(text: $0)?.isNumeric == true })
        {
            section.addError(
                "serverName", "missing: tls \"verify\" with \(numeric) needs the name in the upstream's certificate")
        }
    }

    private func noteImpliedVerification(of upstream: Upstream, _ section: ConfigurationSection) {
        let names = upstream.serverName.map { [$0] } ?? upstream.addresses.compactMap { HostPort(text: $0)?.host }
        section.report.addUpgradeNote(
            "\(section.path).caFile", section.value("caFile")?.position,
            "now implies tls: \"verify\", so \(upstream.name) gets mail only with a certificate for "
                + "\(names.joined(separator: " or ")) from these authorities; set tls: \"verify\" to confirm that, "
                + "or tls: \"opportunistic\" to send unverified as 0.5.0 did")
    }

    private func readCertificatePins(_ section: ConfigurationSection, into upstream: inout Upstream) {
        let expectation = "the SHA-256 of a public key, in hexadecimal or base64"
        for item in section.strings("publicKeyPins", expectation) ?? [] {
            if let digest = TLSCertificate.parseDigest(item.text) {
                upstream.publicKeyPins.insert(digest)
            } else {
                section.report.addError(item.path, item.value.position, "expected \(expectation), got \"\(item.text)\"")
            }
        }
        if !upstream.publicKeyPins.isEmpty, upstream.tls == .off || upstream.tls == .opportunistic {
            section.addError(
                "publicKeyPins",
                "gives no protection with tls: \"\(upstream.tls.rawValue)\", which may "
                    + "send unencrypted; use \"required\" or \"verify\""
            )
        }
    }
}

extension Configuration.Listener {
    /// A listener with optional TLS allows old cipher suites, which are better than no encryption (RFC 7435 §3).
    package var tlsProfile: TLSServerProfile { tls == .optional ? .compatible(minimum: minimumTLSVersion) : .strict }
}

// MARK: - The files

extension Configuration {
    /// The problems of the configured certificate, key and CA files, each with its configuration key.
    var certificateProblems: [ConfigurationProblem] {
        var problems: [ConfigurationProblem] = []
        func check(_ file: String, _ path: String, _ make: () throws(TLSConfigurationError) -> Void) {
            if let problem = unreadableReason(file) {
                return problems.append(ConfigurationProblem(path: path, line: 0, text: problem))
            }
            do throws(TLSConfigurationError) {
                try make()
            } catch {
                problems.append(ConfigurationProblem(path: path, line: 0, text: error.description))
            }
        }
        func check(_ files: CertificateFiles, in path: String) {
            if let problem = SecretFile.problem(of: files.key) {
                problems.append(ConfigurationProblem(path: "\(path).privateKeyFile", line: 0, text: problem))
            } else {
                check(files.certificate, "\(path).certificateFile") { () throws(TLSConfigurationError) in
                    _ = try TLSServerContext([files])
                }
            }
        }
        let others = smtp.otherCertificates.count
        for (index, files) in smtp.allCertificates.enumerated() {
            let place = index - (smtp.allCertificates.count - others)
            check(files, in: place < 0 ? "smtp" : "smtp.certificates[\(place)]")
        }
        for (index, listener) in smtp.listeners.enumerated() {
            guard let file = listener.clientCAFile else { continue }
            check(file, "smtp.listeners[\(index)].clientCaFile") { () throws(TLSConfigurationError) in
                _ = try ClientCertificatePolicy(.optional, authorityFile: file)
            }
        }
        for (index, upstream) in upstreams.enumerated() {
            if let files = upstream.clientCertificateFiles { check(files, in: "upstreams[\(index)]") }
            guard let file = upstream.caFile else { continue }
            check(file, "upstreams[\(index)].caFile") { () throws(TLSConfigurationError) in
                _ = try TLSClientContext(authorityFile: file)
            }
        }
        return problems
    }
}

extension Upstream {
    package var clientCertificateFiles: CertificateFiles? {
        guard let certificateFile, let privateKeyFile else { return nil }
        return CertificateFiles(certificate: certificateFile, key: privateKeyFile)
    }
}
