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

    var invitation: String {
        // Texts and lists of them can always be written.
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
        func quoted(_ text: String) -> String {
            String(decoding: (try? JSONEncoder().encode(text)) ?? Data("\"\"".utf8), as: UTF8.self)
                .replacing("\\/", with: "/")
        }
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
        let networks = (ClusterPlan.loopback + relayFrom).map(quoted).joined(separator: ", ")
        let place = relayFrom.isEmpty && balancer.isEmpty ? "127.0.0.1" : "0.0.0.0"
        let proxy = balancer.isEmpty ? "" : ", proxyProtocol: [\(quoted(balancer))]"
        lines += [
            "  smtp: {",
            "    hostname: \(quoted(hostname)),",
            "    listeners: [{ address: \"\(place):2525\", tls: \"off\"\(proxy) }],",
            "    relayFrom: [\(networks)],",
            "  },",
        ]
        if upstream.isEmpty {
            lines.append("  upstreams: [],  \(ClusterPlan.noUpstreamComment)")
        } else {
            // RFC 8314 §3.3
            let tls = upstream.hasSuffix(":465") ? ClusterPlan.implicitTLS : ""
            let login = user.isEmpty ? "" : ", user: \(quoted(user)), passwordFile: \(quoted(passwordFile))"
            lines.append("  upstreams: [{ name: \"first\", address: [\(quoted(upstream))]\(tls)\(login) }],")
        }
        if !balancer.isEmpty { lines.append("  health: { listen: \"0.0.0.0:7481\" },  \(ClusterPlan.healthComment)") }
        return (lines + ["}"]).joined(separator: "\n") + "\n"
    }

    static func address(_ host: String) -> String { "\(host.contains(":") ? "[\(host)]" : host):\(port)" }

    /// `HOST` of `HOST:PORT`.
    static func host(of address: String) -> String {
        address[..<(address.lastIndex(of: ":") ?? address.endIndex)].filter { $0 != "[" && $0 != "]" }
    }

    /// A name's first label; of an address all of it.
    static func name(_ host: String) -> String {
        let isAddress = host.contains(":") || host.allSatisfy { $0.isNumber || $0 == "." }
        return isAddress
            ? "node-" + host.map { $0.isLetter || $0.isNumber ? String($0) : "-" }.joined()
            : String(host.prefix { $0 != "." })
    }
}
