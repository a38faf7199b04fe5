internal import FoundationEssentials

/// The settings that all nodes of a cluster share. An invitation is this value in base64.
struct ClusterPlan: Codable, Equatable {
    static let port = 7400
    static let loopback = ["127.0.0.0/8", "::1"]
    static let implicitTLS = ", implicitTls: true"
    static let noUpstreamComment = "// until an upstream is configured, the node refuses SMTP connections"
    static let healthComment = "// for the load balancer's health checks"

    var hosts: [String] = []
    var secret = ""
    var upstream = ""
    var user = ""
    var passwordFile = ""
    var relayFrom: [String] = []
    var balancer = ""
    // Optional, because invitations of earlier versions lack them.
    var provider: MailProvider?
    var oauth: MailProvider.OAuth?
    var senderPolicy: String? = "hold"

    var invitation: String {
        // Encoding strings cannot fail.
        ((try? JSONEncoder().encode(self)) ?? Data()).base64EncodedString()
    }

    init() {}

    init(invitation: String) throws(UsageError) {
        guard let data = Data(base64Encoded: invitation),
            let plan = try? JSONDecoder().decode(ClusterPlan.self, from: data), plan.hosts.count > 1,
            !plan.secret.isEmpty
        else {
            throw UsageError(
                "\(invitation.prefix(20))… is not a valid invitation; copy the whole line that baton setup printed")
        }
        self = plan
    }

    /// The configuration file of one host. `ExistingConfiguration` recognises unedited files by this exact layout.
    func configuration(of host: String?, hostname: String, directory: String, data: String) -> String {
        let networks = (ClusterPlan.loopback + relayFrom).map(quoted).joined(separator: ", ")
        let place = relayFrom.isEmpty && balancer.isEmpty ? "127.0.0.1" : "0.0.0.0"
        let proxy = balancer.isEmpty ? "" : ", proxyProtocol: [\(quoted(balancer))]"
        let smtp = [
            "  smtp: {",
            "    hostname: \(quoted(hostname)),",
            "    listeners: [{ address: \"\(place):2525\", tls: \"off\"\(proxy) }],",
            "    relayFrom: [\(networks)],",
            "  },",
        ]
        return configuration(of: host, directory: directory, data: data, sections: smtp + upstreamLines)
    }

    /// Builds the configuration file with `sections` in place of the `smtp` and `upstreams` settings.
    func configuration(of host: String?, directory: String, data: String, sections: [String]) -> String {
        var lines = [
            "// Written by baton setup. All settings: baton config example",
            "{",
            "  node: { name: \(quoted(host.map(ClusterPlan.name) ?? "baton")), dataDirectory: \(quoted(data)) },",
        ]
        if let host {
            let peers = hosts.map { quoted(ClusterPlan.address($0)) }.joined(separator: ", ")
            lines += [
                "  cluster: {",
                "    listen: \"0.0.0.0:\(ClusterPlan.port)\", advertise: \(quoted(ClusterPlan.address(host))),",
                "    peers: [\(peers)],",
                "    secretFiles: [\(quoted(directory + "/cluster.secret"))],",
                "  },",
            ]
        }
        lines += sections
        if let senderPolicy { lines.append("  senderReputation: { policy: \(quoted(senderPolicy)) },") }
        if !balancer.isEmpty { lines.append("  health: { listen: \"0.0.0.0:7481\" },  \(ClusterPlan.healthComment)") }
        return (lines + ["}"]).joined(separator: "\n") + "\n"
    }

    private var upstreamLines: [String] {
        guard !upstream.isEmpty else { return ["  upstreams: [],  \(ClusterPlan.noUpstreamComment)"] }
        // Port 465 uses implicit TLS (RFC 8314 §3.3).
        let address = "address: [\(quoted(upstream))]" + (upstream.hasSuffix(":465") ? ClusterPlan.implicitTLS : "")
        let password = "user: \(quoted(user)), passwordFile: \(quoted(passwordFile))"
        guard let provider else {
            return ["  upstreams: [{ name: \"first\", \(address)\(user.isEmpty ? "" : ", " + password) }],"]
        }
        var login = ["    \(password),"]
        if let oauth {
            let members = [
                ("tokenUrl", oauth.tokenUrl), ("clientId", oauth.clientId),
                ("clientSecretFile", oauth.clientSecretFile),
                ("scope", oauth.scope), ("refreshTokenFile", oauth.refreshTokenFile),
            ]
            login = ["    user: \(quoted(user)),", "    oauth: {"]
            for case (let key, let value?) in members { login.append("      \(key): \(quoted(value)),") }
            login.append("    },")
        }
        let start = ["  upstreams: [{", "    name: \"\(provider.rawValue)\", \(address), tls: \"verify\","]
        return start + ["    \(provider.settings),"] + login + ["  }],"]
    }

    private func quoted(_ text: String) -> String {
        String(decoding: (try? JSONEncoder().encode(text)) ?? Data("\"\"".utf8), as: UTF8.self)
            .replacing("\\/", with: "/")
    }

    static func address(_ host: String) -> String { "\(host.contains(":") ? "[\(host)]" : host):\(port)" }

    /// `HOST` of `HOST:PORT`.
    static func host(of address: String) -> String {
        address[..<(address.lastIndex(of: ":") ?? address.endIndex)].filter { $0 != "[" && $0 != "]" }
    }

    /// The node's name: the first label of a host name, or the whole of an address.
    static func name(_ host: String) -> String {
        let isAddress = host.contains(":") || host.allSatisfy { $0.isNumber || $0 == "." }
        return isAddress
            ? "node-" + host.map { $0.isLetter || $0.isNumber ? String($0) : "-" }.joined()
            : String(host.prefix { $0 != "." })
    }
}
