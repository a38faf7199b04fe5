internal import Primitives

/// The `smtp` section: the SMTP servers of master.cf, their certificates and limits, and who may relay.
extension Converter {
    private struct Listener {
        var name: String
        var addresses: [String]
        var isLoopback: Bool
        var parameters: Parameters
        var access: RelayAccess
        var relayClients: NetworkSet
        var settings: [Setting]
        var allowsAuthenticatedRelay: Bool
    }

    func smtpSettings(relayFrom: [AddressRange]?, balancer: String?) throws(ImportFailure) -> [Setting] {
        var candidates: [Listener] = []
        for service in services where service.type == "inet" {
            if let listener = try listener(service, balancer: balancer) { candidates.append(listener) }
        }
        serversCheckingRelayRecipients = candidates.filter(\.access.rejectsUnlistedRecipients).map(\.parameters)
            .filter { !$0["relay_recipient_maps"].isEmpty }
        limitToRelayDomains(&candidates)
        let trusted =
            relayFrom.map { NetworkSet.loopback.union(NetworkSet($0)) }
            ?? candidates.map(\.relayClients).first { !$0.isEmpty } ?? NetworkSet()
        var listeners: [JSON] = []
        for listener in candidates {
            guard let login = authenticationSettings(of: listener, trusted: trusted, isChosen: relayFrom != nil) else {
                continue
            }
            listeners += listener.addresses.map { .object([.init("address", $0)] + listener.settings + login) }
        }
        let isClosed = listeners.isEmpty
        if isClosed {
            listeners = [.object([.init("address", "127.0.0.1:2525")])]
            addDifference("master.cf", "no SMTP server was converted; Baton listens on 127.0.0.1:2525")
        }
        // Postfix's sendmail command needs no listener. Baton's submits to this one.
        let hasPort = candidates.flatMap(\.addresses).contains { $0.hasSuffix(":2525") }
        let local = NetworkSet(["127.0.0.1"].compactMap { AddressRange($0) })
        let limitsUsers =
            isSetExplicitly("authorized_submit_users")
            && !["static:anyone", "static:all"].contains(mainParameters.untrackedValue("authorized_submit_users"))
        if hasPort || limitsUsers || !local.subtracting(trusted).isEmpty || isClosed && relayFrom == nil {
            addDifference(
                "sendmail",
                "local programs need a listener that relays for them: name it as server in /etc/baton-sendmail.conf")
        } else {
            listeners.append(.object([.init("address", "127.0.0.1:2525")]))
        }
        var members: [Setting] = [
            .init("hostname", mainParameters["myhostname"]), .init("listeners", .list(listeners.unique)),
            .init("relayFrom", isClosed && relayFrom == nil ? [] : trusted.networks),
        ]
        if mainParameters.isOn("append_at_myorigin") { members.append(.init("domain", originDomain)) }
        if originDomain != mainParameters["myhostname"].lowercased() {
            members.append(.init("postmaster", "postmaster@\(originDomain)"))
        }
        if mainParameters.isOn("append_dot_mydomain") {
            addDifference("append_dot_mydomain = yes", "not converted: domains without a dot stay as they are")
        }
        if generatedFiles["smtp.key"] != nil {
            members += [.init("certificateFile", "smtp.pem"), .init("privateKeyFile", "smtp.key")]
        }
        if let allowedSenderDomains { members.append(.init("senderDomains", allowedSenderDomains)) }
        if let size = integerParameter("message_size_limit") {
            let bytes = clamped(size == 0 ? 1 << 30 : size, to: 65536...1 << 30, "message_size_limit")
            members.append(.init("maximumMessageSize", bytes % (1 << 20) == 0 ? "\(bytes >> 20)MiB" : "\(bytes)B"))
        }
        if let count = integerParameter("smtpd_recipient_limit"), count != 1000 {
            members.append(
                .init("maximumRecipients", .number(clamped(count, to: 100...50_000, "smtpd_recipient_limit"))))
        }
        return members
    }

    /// Converts access for the clients that may send only to `relay_domains`. `recipients.allow` applies to all
    /// clients, so the conversion is possible only if no client may send to other domains.
    private func limitToRelayDomains(_ listeners: inout [Listener]) {
        let domains = relayDomains.flatMap { patterns(ofDomain: $0, feature: "relay_domains") }.map(\.domainPart)
        let isPossible =
            allowedRecipients == nil && !domains.isEmpty
            && listeners.allSatisfy {
                $0.relayClients.isEmpty && (!$0.allowsAuthenticatedRelay || $0.access.limitsLoginsToRelayDomains)
            }
        for (index, listener) in listeners.enumerated() where !listener.access.relayDomainOnlyClients.isEmpty {
            if isPossible {
                (listeners[index].relayClients, allowedRecipients) = (listener.access.relayDomainOnlyClients, domains)
                addDifference(
                    "relay_domains", "recipients.allow also applies to alias targets, bounces and local programs")
            } else {
                addDifference(
                    listener.name,
                    "\(listener.access.relayDomainOnlyClients.summary) may no longer send to relay_domains here, because "
                        + "recipients.allow needs one list of domains for all clients")
            }
        }
    }

    /// A listener's login settings; nil if the listener must be left out. Baton has one `relayFrom` for all listeners,
    /// so a listener that trusts fewer clients must require logins.
    private func authenticationSettings(of listener: Listener, trusted: NetworkSet, isChosen: Bool) -> [Setting]? {
        let reach: NetworkSet = listener.isLoopback ? .loopback : .all
        let own = listener.relayClients.intersection(reach)
        let (gained, lost) = (trusted.intersection(reach).subtracting(own), own.subtracting(trusted))
        // `--relay-from` overrides restrictions that could not be evaluated, but does not open a login-only service.
        let isForLogins =
            listener.allowsAuthenticatedRelay && own.isEmpty && !(isChosen && listener.access.mayOmitClients)
        let needsLogin = isForLogins || !gained.isEmpty && !isChosen
        if needsLogin, !listener.allowsAuthenticatedRelay {
            addDifference(listener.name, "not converted: smtp.relayFrom would let \(gained.summary) relay through it")
            return nil
        }
        if !(needsLogin ? own : lost).isEmpty {
            addDifference(listener.name, "\((needsLogin ? own : lost).summary) may no longer relay without a login")
        }
        guard listener.allowsAuthenticatedRelay else { return [] }
        addDifference(
            "smtpd_sasl_auth_enable",
            "the accounts were not converted; users from baton user add can log in from any address")
        let hasTLS = listener.settings.contains { $0.key == "tls" && $0.value != .text("optional") }
        let isCleartext = !listener.parameters.isOn("smtpd_tls_auth_only") && !hasTLS
        return [.init("authentication", needsLogin ? "required" : "optional")]
            + (isCleartext ? [.init("authenticationWithoutTls", .bool(true))] : [])
    }

    private func listener(_ service: MasterCFService, balancer: String?) throws(ImportFailure) -> Listener? {
        let name = "master.cf service \(service.name)"
        func skip(_ reason: String) -> Listener? {
            addDifference(name, "not converted: \(reason)")
            return nil
        }
        if isDisabled(service) { return nil }
        var parameters = try parameters(of: service)
        let proxyProtocol = parameters["\(service.command)_upstream_proxy_protocol"]
        if service.command == "postscreen",
            let server = services.first(where: { $0.type == "pass" && $0.command == "smtpd" })
        {
            guard parameters["postscreen_access_list"] == "permit_mynetworks" else {
                return skip("postscreen_access_list may reject clients")
            }
            addDifference(name, "the tests of postscreen were not converted")
            parameters = try self.parameters(of: server)
        } else if service.command != "smtpd" {
            return skip("it does not run smtpd")
        }
        let (host, portName) = service.name.split(atLast: ":") ?? ("", service.name)
        guard let port = MasterCFService.port(portName) else {
            return skip("its port is not known; write it as a number")
        }
        let hosts = addresses(host.isEmpty ? mainParameters["inet_interfaces"].postfixListItems : [host], of: name)
        guard !hosts.isEmpty else { return nil }
        guard var settings = tlsSettings(parameters, of: name) else {
            return skip("it requires TLS, which could not be set up")
        }
        if !proxyProtocol.isEmpty {
            guard let balancer else { return skip("it expects the PROXY protocol; name the balancer with --balancer") }
            settings.append(.init("proxyProtocol", [balancer]))
        }
        let access = RelayAccess(self, parameters)
        let offersLogins = parameters.isOn("smtpd_sasl_auth_enable")
        let canLogIn = settings.contains { $0.key == "tls" } || !parameters.isOn("smtpd_tls_auth_only")
        if offersLogins, !(access.permitsAuthenticatedClients && canLogIn) {
            addDifference(name, "logins were not converted, because they do not permit relaying or lack TLS")
        }
        return Listener(
            name: name, addresses: hosts.map { $0.contains(bytes: ":") ? "[\($0)]:\(port)" : "\($0):\(port)" },
            isLoopback: hosts.allSatisfy { IPAddress($0)?.isLoopback == true }, parameters: parameters, access: access,
            relayClients: access.permittedClients, settings: settings,
            allowsAuthenticatedRelay: offersLogins && access.permitsAuthenticatedClients && canLogIn)
    }

    private func isDisabled(_ service: MasterCFService) -> Bool {
        let names = ["inet", "\(service.name)/inet", "\(service.name).inet", "*/inet", "\(service.name)/*", "*/*"]
        let match = mainParameters["master_service_disable"].postfixListItems.first {
            names.contains($0.removing(prefix: "!") ?? $0)
        }
        return match?.hasPrefix(bytes: "!") == false
    }

    private func addresses(_ interfaces: [String], of service: String) -> [String] {
        interfaces.flatMap { interface -> [String] in
            if interface == "all" { return ["0.0.0.0", "::"] }
            if interface == "loopback-only" || interface == "localhost" { return ["127.0.0.1", "::1"] }
            if IPAddress(interface.withoutBrackets) != nil { return [interface.withoutBrackets] }
            addDifference(
                "\(service), interface \(interface)", "not converted: add a listener with its numeric address")
            return []
        }.unique.filter { usesIPVersion(of: $0) && (!$0.contains(bytes: ":") || postfix.hasIPv6) }
    }

    /// A listener's TLS settings; nil if the listener requires TLS but TLS cannot be set up.
    private func tlsSettings(_ parameters: Parameters, of service: String) -> [Setting]? {
        let (level, isImplicit) = (parameters.tlsLevel(of: "smtpd"), parameters.isOn("smtpd_tls_wrappermode"))
        guard level != "none" || isImplicit else { return [] }
        let mode = isImplicit ? "implicit" : level == "may" ? "optional" : "required"
        guard copyCertificate(of: "smtpd", parameters, to: "smtp") else {
            if mode == "optional" { addDifference(service, "STARTTLS is not offered, because there is no certificate") }
            return mode == "optional" ? [] : nil
        }
        guard mode != "optional", parameters.isOn("smtpd_tls_req_ccert") else { return [.init("tls", mode)] }
        let authorities = parameters["smtpd_tls_CAfile"]
        guard !authorities.isEmpty else { return nil }
        return [
            .init("tls", mode), .init("clientCertificate", "required"),
            .init("clientCaFile", postfix.locate(authorities)),
        ]
    }

    /// Copies the certificate and key of `smtp` or `smtpd` to NAME.pem and NAME.key. Postfix reads them as root; Baton cannot.
    func copyCertificate(of side: String, _ parameters: Parameters, to name: String) -> Bool {
        var (certificate, key) = (parameters["\(side)_tls_cert_file"], parameters["\(side)_tls_key_file"])
        let chain = parameters["\(side)_tls_chain_files"].postfixListItems
        if let first = chain.first {
            // The key comes first, followed by its certificates in the same file or the next.
            (key, certificate) = (first, chain.count == 2 ? chain[1] : first)
            if chain.count > 2 { addDifference("\(side)_tls_chain_files", "only the first file was converted") }
        }
        guard !certificate.isEmpty, certificate != "none" else { return false }
        do {
            let copies = [name + ".pem": try postfix.read(certificate), name + ".key": try postfix.read(key)]
            if generatedFiles[name + ".key"] == nil {
                generatedFiles.merge(copies) { $1 }
                addDifference(
                    certificate, "copied to \(name).pem and \(name).key; when you renew it, copy it again and reload")
            } else if generatedFiles[name + ".pem"] != copies[name + ".pem"] {
                addDifference(certificate, "not converted: \(name).pem is used instead")
            }
            return true
        } catch {
            addDifference("\(side)_tls_cert_file", "not converted: \(error.text)")
            return false
        }
    }
}
