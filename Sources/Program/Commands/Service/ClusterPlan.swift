internal import EventLoop
internal import FoundationEssentials

/// The settings that `baton setup` writes for all nodes of a cluster.
struct ClusterPlan: Equatable {
    enum Service: String, CaseIterable { case submission, api, tracking, dashboard }

    static let port: UInt16 = 7400
    static let loopback = ["127.0.0.0/8", "::1"]
    static let implicitTLS = ", implicitTls: true"
    static let noUpstreamComment = "// until an upstream is configured, the node refuses SMTP connections"
    static let healthComment = "// for the load balancer's health checks"
    private static let certificate = #"certificateFile: "tls.pem", privateKeyFile: "tls.key""#

    /// The cluster's hosts by name or address. An entry includes a port only if the port is not the default.
    var hosts: [String] = []
    var upstreams: [UpstreamPlan] = []
    var relayFrom: [String] = []
    /// The load balancers' addresses, separated by commas.
    var balancer = ""
    var senderPolicy: String? = "hold"
    var bounceFrom = ""
    /// The name in the certificate; empty if there is no certificate.
    var publicName = ""
    var services: Set<Service> = []
    /// The zone of this host alone; empty for none.
    var zone = ""

    var hasFeedback: Bool { upstreams.contains { $0.feedback != nil } }

    /// Reads the public name from a comment in the configuration file, because no setting stores it.
    static func publicName(in text: String) -> String? {
        text.firstMatch(of: /public name: ([A-Za-z0-9.-]+)/).map { String($0.1) }
    }

    /// The configuration file of one host. `ExistingConfiguration` recognises unedited files by this exact layout.
    func configuration(of host: String?, hostname: String, directory: String, data: String) -> String {
        let place = relayFrom.isEmpty && balancer.isEmpty ? "127.0.0.1" : "0.0.0.0"
        let proxy = balancer.isEmpty ? "" : ", proxyProtocol: \(list(balancer.listItems))"
        var listeners = "{ address: \"\(place):2525\", tls: \"\(publicName.isEmpty ? "off" : "optional")\"\(proxy) }"
        if services.contains(.submission) {
            let submission = #"{ address: "0.0.0.0:587", tls: "required", authentication: "required"\#(proxy) }"#
            listeners = "\n      \(listeners),\n      \(submission),\n    "
        }
        var smtp = ["  smtp: {", "    hostname: \(hostname.jsonQuoted),", "    listeners: [\(listeners)],"]
        if !publicName.isEmpty { smtp.append("    \(Self.certificate),  // public name: \(publicName)") }
        smtp += ["    relayFrom: \(list(Self.loopback + relayFrom)),", "  },"]
        return configuration(of: host, directory: directory, data: data, sections: smtp + deliveryLines + httpLines)
    }

    /// Builds the configuration file with `sections` in place of the settings for listeners and delivery.
    func configuration(of host: String?, directory: String, data: String, sections: [String]) -> String {
        let zone = zone.isEmpty ? "" : ", zone: \(zone.jsonQuoted)"
        var lines = [
            "// Written by baton setup. All settings: baton config example",
            "{",
            "  node: { name: \((host.map(Self.name) ?? "baton").jsonQuoted), dataDirectory: \(data.jsonQuoted)\(zone) },",
        ]
        if let host {
            let port = HostPort(text: host)?.port ?? Self.port
            lines += [
                "  cluster: {",
                "    listen: \"0.0.0.0:\(port)\", advertise: \(Self.address(host).jsonQuoted),",
                "    peers: \(list(hosts.map(Self.address))),",
                "    secretFiles: \(list([directory + "/cluster.secret"])),",
                "  },",
            ]
        }
        lines += sections
        if let senderPolicy { lines.append("  senderReputation: { policy: \(senderPolicy.jsonQuoted) },") }
        if !balancer.isEmpty { lines.append("  health: { listen: \"0.0.0.0:7481\" },  \(Self.healthComment)") }
        return (lines + ["}"]).joined(separator: "\n") + "\n"
    }

    private var deliveryLines: [String] {
        let comment = upstreams.isEmpty ? "  " + Self.noUpstreamComment : ""
        var lines = ["  upstreams: [\(upstreams.map(\.text).joined(separator: ", "))],\(comment)"]
        let (main, fallback) = (upstreams.filter { !$0.isFallback }, upstreams.filter(\.isFallback))
        if !fallback.isEmpty {
            lines.append(
                "  routes: [{ upstreams: \(list(main.map(\.name))), fallback: \(list(fallback.map(\.name))) }],")
        }
        if !bounceFrom.isEmpty { lines.append("  delivery: { bounces: { from: \(bounceFrom.jsonQuoted) } },") }
        return lines
    }

    private var httpLines: [String] {
        let sections: [(isOn: Bool, key: String, port: Int, more: String)] = [
            (hasFeedback, "feedback", 7443, ""),
            (services.contains(.api), "api", 8025, ""),
            (services.contains(.tracking), "tracking", 443, " url: \"https://\(publicName)\","),
            (services.contains(.dashboard), "admin", 7480, " tokenFile: \"admin.token\","),
        ]
        return sections.filter(\.isOn).map {
            "  \($0.key): { listen: \"0.0.0.0:\($0.port)\",\($0.more) \(Self.certificate) },"
        }
    }

    private func list(_ items: [String]) -> String { "[\(items.map(\.jsonQuoted).joined(separator: ", "))]" }

    static func address(_ host: String) -> String {
        (HostPort(text: host) ?? HostPort(host: host, port: port)).description
    }

    /// Converts a peer's address to an entry of `hosts` by removing the default port.
    static func entry(_ address: String) -> String { address.hasSuffix(":\(port)") ? host(of: address) : address }

    /// `HOST` of `HOST:PORT`.
    static func host(of address: String) -> String { HostPort(text: address)?.host ?? address }

    /// The node's name: the first label of a host name, or the whole of an address.
    static func name(_ entry: String) -> String {
        let host = host(of: entry)
        let isAddress = host.contains(":") || host.allSatisfy { $0.isNumber || $0 == "." }
        return isAddress
            ? "node-" + host.map { $0.isLetter || $0.isNumber ? String($0) : "-" }.joined()
            : String(host.prefix { $0 != "." })
    }
}

struct UpstreamPlan: Equatable {
    /// The upstream's name. For a known provider, this is the provider's name with an optional number: `ses`, `ses-2`.
    var name = ""
    var address = ""
    var user = ""
    var passwordFile = ""
    var oauth: MailProvider.OAuth?
    /// The value of the provider's `feedbackKey`.
    var feedback: String?
    var isFallback = false

    var provider: MailProvider? { MailProvider(rawValue: String(name.prefix { $0 != "-" })) }
    var host: String { ClusterPlan.host(of: address) }
    var loginFiles: [String] {
        [passwordFile, oauth?.clientSecretFile ?? "", oauth?.refreshTokenFile ?? ""].filter { !$0.isEmpty }
    }

    fileprivate var text: String {
        // Port 465 uses implicit TLS (RFC 8314 §3.3), and so does 2465 at SES and Resend.
        let tls =
            address.hasSuffix(":465") || provider != nil && address.hasSuffix(":2465") ? ClusterPlan.implicitTLS : ""
        let start = "name: \(name.jsonQuoted), address: [\(address.jsonQuoted)]\(tls)"
        let password = "user: \(user.jsonQuoted), passwordFile: \(passwordFile.jsonQuoted)"
        guard let provider else { return "{ \(start)\(user.isEmpty ? "" : ", " + password) }" }
        var lines = ["\(start), tls: \"verify\",", provider.settings + ","]
        if let oauth {
            let members = [
                ("tokenUrl", oauth.tokenUrl), ("clientId", oauth.clientId),
                ("clientSecretFile", oauth.clientSecretFile),
                ("scope", oauth.scope), ("refreshTokenFile", oauth.refreshTokenFile),
            ]
            lines += ["user: \(user.jsonQuoted),", "oauth: {"]
            for case (let key, let value?) in members { lines.append("  \(key): \(value.jsonQuoted),") }
        }
        lines.append(oauth == nil ? password + "," : "},")
        if let feedback, let key = provider.feedbackKey {
            lines.append("feedback: { type: \"\(provider.rawValue)\", \(key): \(feedback.jsonQuoted) },")
        }
        return "{\n\(lines.map { "    \($0)\n" }.joined())  }"
    }
}

extension String {
    var jsonQuoted: String {
        String(decoding: (try? JSONEncoder().encode(self)) ?? Data("\"\"".utf8), as: UTF8.self)
            .replacing("\\/", with: "/")
    }

    var listItems: [String] { split { $0 == "," || $0 == " " }.map(String.init) }
}
