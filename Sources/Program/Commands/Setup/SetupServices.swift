internal import Configuration
internal import Primitives

/// The certificate, the submission port, and the HTTP listeners.
extension SetupOptionApplier {
    private enum HTTPListenerKind: String, CaseIterable {
        case api, tracking, dashboard, feedback

        var configurationSection: String { self == .dashboard ? "admin" : rawValue }
        var worksOnLoopback: Bool { self == .api || self == .dashboard }
        var port: Int {
            switch self {
            case .api: 8025
            case .tracking: 443
            case .dashboard: 7480
            case .feedback: 7443
            }
        }
    }

    private static let copiedCertificateSettings: JSON = ["certificateFile": "tls.pem", "privateKeyFile": "tls.key"]

    mutating func applyServices() throws {
        let optional: [HTTPListenerKind] = [.api, .tracking, .dashboard]
        let lists = [
            ("services", arguments.text("services")?.listItems ?? []),
            ("add-services", arguments.texts("add-services").flatMap(\.listItems)),
        ]
        let wanted = try lists.flatMap { option, names in
            if let unknown = names.first(where: { $0 != "submission" && !optional.map(\.rawValue).contains($0) }) {
                throw UsageError("--\(option): expected submission, api, tracking or dashboard, got \(unknown)")
            }
            return names
        }
        // Removing the certificate requires that its services have gone, and adding a service requires the certificate.
        if arguments.has("services") {
            for service in optional where !wanted.contains(service.rawValue) { try disable(service) }
            if !wanted.contains("submission") { try disableSubmission() }
        }
        try applyCertificate()
        if wanted.contains("submission") {
            try enableSubmission()
            if offersServicesOnIPv6 { try extendSubmissionToIPv6() }
        }
        if hasUpstreamWithFeedback, ["feedback-topic", "feedback-file"].contains(where: arguments.has) {
            try enable(.feedback)
        }
        for service in optional where wanted.contains(service.rawValue) { try enable(service) }
    }

    // MARK: The certificate

    private func certificateSettings(of section: String = "smtp") -> JSON? {
        file["\(section).certificateFile"].map {
            ["certificateFile": $0, "privateKeyFile": file["\(section).privateKeyFile"]]
        }
    }

    private func missingCertificate(for purpose: String) -> UsageError {
        UsageError("\(purpose) needs all of --public-name, --certificate-file and --key-file")
    }

    private mutating func applyCertificate() throws {
        let name = arguments.text("public-name")
        if let name, name.wholeMatch(of: /[A-Za-z0-9.-]*/) == nil {
            throw UsageError("--public-name: expected a host name such as mail.example.com, got \(name)")
        }
        // Copy the certificate and key, because the node's user usually cannot read the originals.
        filesToWrite["tls.pem"] = try arguments.text("certificate-file").map(FileContent.readOrThrow)
        filesToWrite["tls.key"] = try arguments.text("key-file").map(FileContent.readOrThrow)
        let (former, isGiven) = (
            certificateSettings(), filesToWrite["tls.pem"] != nil || filesToWrite["tls.key"] != nil
        )
        if name == "", !isGiven { return try removeCertificate() }
        if isGiven || name != nil && former == nil {
            guard fileExistsOrIsStaged("tls.pem"), fileExistsOrIsStaged("tls.key"), name != "",
                name != nil || former != nil
            else {
                throw missingCertificate(for: "TLS")
            }
            let sharing = HTTPListenerKind.allCases.map(\.configurationSection).filter {
                former != nil && certificateSettings(of: $0) == former
            }
            for section in ["smtp"] + sharing { try file.setMembers(section, Self.copiedCertificateSettings) }
            if former == nil { try offerSTARTTLS(on: relayListenerPaths) }
        }
        if let name, name != file.publicHostname { try setPublicName(name) }
    }

    var usesCopiedCertificate: Bool { certificateSettings() == Self.copiedCertificateSettings }

    /// Omits loopback listeners, because a local program that verifies the certificate would find another name in it.
    mutating func offerSTARTTLS(on listeners: [String]) throws {
        for listener in listeners where file.string("\(listener).tls") ?? "off" == "off" {
            guard let address = address(ofListener: listener), !address.isLoopback else { continue }
            try file.set("\(listener).tls", to: "optional")
            let note =
                "port \(address.port) now offers STARTTLS; clients that verify it must connect by the public name"
            if !operatorNotes.contains(note) { operatorNotes.append(note) }
        }
    }

    mutating func withdrawSTARTTLS(on listeners: [String]) throws {
        for listener in listeners where file.string("\(listener).tls") == "optional" {
            try file.set("\(listener).tls", to: "off")
        }
    }

    private mutating func setPublicName(_ name: String) throws {
        let label = ConfigurationEditor.publicNameCommentPrefix
        if let former = file.publicHostname {
            try file.replaceInComment(label + former, with: label + name)
            if file.string("tracking.url") == "https://\(former)" {
                try file.set("tracking.url", to: "https://\(name)")
            }
            if file.hostname == former, !arguments.has("hostname") {
                operatorNotes.append("the host name is still \(former); to change it, use --hostname")
            }
        } else {
            try file.addComment(Array((label + name).utf8), after: "smtp.privateKeyFile")
        }
        if !arguments.has("hostname") { try file.usePublicNameAsHostname() }
    }

    private mutating func removeCertificate() throws {
        guard let name = file.publicHostname else { return }
        try file.removeComment(ConfigurationEditor.publicNameCommentPrefix + name)
        guard usesCopiedCertificate else { return }
        if let service = HTTPListenerKind.allCases.first(where: {
            certificateSettings(of: $0.configurationSection) == certificateSettings()
        }) {
            throw missingCertificate(for: service.rawValue)
        }
        for (key, _) in Self.copiedCertificateSettings.entries { try file.remove("smtp.\(key)") }
        try withdrawSTARTTLS(on: relayListenerPaths)
    }

    // MARK: Submission

    var submissionListenerPaths: [String] { listenerPaths.filter { file.string("\($0).authentication") == "required" } }

    private func submissionListenerSettings(onIPv6: Bool) -> JSON {
        let address = "\(Self.wildcardHost(onIPv6: onIPv6)):587"
        let listener: JSON = ["address": address, "tls": "required", "authentication": "required"]
        return loadBalancerNetworks.isEmpty ? listener : listener.adding("proxyProtocol", loadBalancerNetworks)
    }

    private func isGeneratedSubmissionListener(_ listener: String) -> Bool {
        [false, true].contains { file.has(listener, submissionListenerSettings(onIPv6: $0)) }
    }

    private mutating func extendSubmissionToIPv6() throws {
        for listener in submissionListenerPaths where isGeneratedSubmissionListener(listener) {
            try addIPv6Counterpart(of: listener)
        }
    }

    private mutating func enableSubmission() throws {
        let present = listenerPaths(on: 587) + submissionListenerPaths.filter { file.string("\($0).tls") != "implicit" }
        if let listener = present.first {
            guard !isGeneratedSubmissionListener(listener) else { return }
            return operatorNotes.append(
                "the listener on \(file.string("\(listener).address") ?? "") keeps its own settings")
        }
        guard certificateSettings() != nil || file.has("smtp.certificates") else {
            throw missingCertificate(for: "submission")
        }
        try file.insert(submissionListenerSettings(onIPv6: false), into: "smtp.listeners")
    }

    private mutating func disableSubmission() throws {
        for listener in submissionListenerPaths.reversed() {
            try disable("submission", at: listener, isUnedited: isGeneratedSubmissionListener(listener))
        }
    }

    // MARK: HTTP

    private var hasUpstreamWithFeedback: Bool { file.itemPaths("upstreams").contains { file.has("\($0).feedback") } }

    mutating func removeUnusedFeedbackListener() throws {
        if !hasUpstreamWithFeedback, hasGeneratedSettings(.feedback) { try file.remove("feedback") }
    }

    /// Without a certificate, a service listens only on loopback, so that no token crosses the network in the clear.
    private func settings(of service: HTTPListenerKind, _ certificate: JSON?, onIPv6: Bool) -> JSON {
        let host = certificate == nil ? "127.0.0.1" : Self.wildcardHost(onIPv6: onIPv6)
        var settings: JSON = ["listen": "\(host):\(service.port)"]
        if service == .tracking { settings = settings.adding("url", "https://\(file.publicHostname ?? "")") }
        if service == .dashboard, !file.has("admin.users") { settings = settings.adding("tokenFile", "admin.token") }
        return settings.merging(certificate ?? [:])
    }

    private func hasGeneratedSettings(_ service: HTTPListenerKind) -> Bool {
        [(nil, false), (certificateSettings(), false), (certificateSettings(), true)].contains {
            file.has(service.configurationSection, settings(of: service, $0, onIPv6: $1))
        }
    }

    /// Leaves a service alone if it is on loopback, or has the operator's own settings.
    private mutating func extendToIPv6(_ service: HTTPListenerKind) throws {
        let (section, certificate) = (service.configurationSection, certificateSettings())
        guard file.has(section, settings(of: service, certificate, onIPv6: false)) else { return }
        try file.setMembers(section, settings(of: service, certificate, onIPv6: true))
    }

    mutating func extendServicesToIPv6() throws {
        try extendSubmissionToIPv6()
        for service in HTTPListenerKind.allCases { try extendToIPv6(service) }
    }

    private mutating func enable(_ service: HTTPListenerKind) throws {
        let section = service.configurationSection
        let onIPv6 = offersServicesOnIPv6 || file.string("\(section).listen")?.hasPrefix(bytes: "[::]") == true
        let new = settings(of: service, certificateSettings(), onIPv6: onIPv6)
        if file.has("\(section).listen") {
            if onIPv6 { try extendToIPv6(service) }
            // A service leaves loopback only if the command names both the service and a certificate.
            if arguments.has("certificate-file"), hasGeneratedSettings(service) { try file.setMembers(section, new) }
            return
        }
        guard certificateSettings() != nil || service.worksOnLoopback else {
            throw missingCertificate(for: service.rawValue)
        }
        if service == .tracking, file.publicHostname == nil { throw UsageError("tracking needs --public-name") }
        try file.setMembers(section, .members(new.entries.filter { !file.has("\(section).\($0.name)") }))
        if file.string("\(section).tokenFile") == "admin.token", !fileExistsOrIsStaged("admin.token") {
            filesToWrite["admin.token"] = Array((Self.newSecret() + "\n").utf8)
        }
    }

    private mutating func disable(_ service: HTTPListenerKind) throws {
        guard file.has("\(service.configurationSection).listen") else { return }
        try disable(service.rawValue, at: service.configurationSection, isUnedited: hasGeneratedSettings(service))
    }

    private mutating func disable(_ name: String, at path: String, isUnedited: Bool) throws {
        guard isUnedited else {
            return operatorNotes.append(
                "\(name) stays on, because it has your own settings; to turn it off, edit the file")
        }
        try file.remove(path)
        let loss = "--services replaces the list, so it turns \(name) off; --add-services adds to it"
        if !losses.contains(loss) { losses.append(loss) }
    }
}
