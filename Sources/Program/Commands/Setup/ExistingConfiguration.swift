internal import Configuration
internal import Primitives

/// The file that `baton setup` finds. It tells the operator's edits from what Baton wrote, for the cases in which setup starts
/// a new file: the package's placeholder, joining a cluster, and converting Postfix.
struct ExistingConfiguration {
    let file: ConfigurationEditor

    init(_ bytes: [UInt8]) throws(ConfigurationProblem) {
        // The first form is valid only if the file has nothing but comments.
        if let empty = try? ConfigurationEditor(bytes + "\n{}".utf8) {
            file = empty
        } else {
            file = try ConfigurationEditor(bytes)
        }
    }

    /// Whether the file has no settings, or only those that the package installs (ops/packaging/baton.json5).
    var isPlaceholder: Bool {
        let listener: JSON = ["address": "127.0.0.1:2525", "tls": "off"]
        let smtp: JSON = ["hostname": "localhost.localdomain", "listeners": [listener], "relayFrom": ["127.0.0.0/8"]]
        let node: JSON = ["name": "baton", "dataDirectory": "/var/lib/baton"]
        return file.keys("").isEmpty || file.has("", ["node": node, "smtp": smtp, "upstreams": JSON.list([])])
    }

    /// Appends the operator's comments to a new file that lacks them.
    func copyComments(to new: inout ConfigurationEditor) throws {
        let publicName = ConfigurationEditor.publicNameCommentPrefix + (file.publicHostname ?? "")
        let known = Set(new.comments + (Self.generatedComments + [publicName]).map { Array($0.utf8) })
        for comment in file.comments where !known.contains(comment) { try new.addComment(comment) }
    }

    /// The settings that no option of setup writes, and that a new file drops or changes.
    func operatorSettings(lostIn new: ConfigurationEditor) -> [String] {
        file.text.difference(to: new.text).compactMap { $0.removing(prefix: "- ")?.split(atFirst: ":")?.before }
            .filter { !Self.isWrittenBySetup($0) }
    }

    private static func isWrittenBySetup(_ path: String) -> Bool {
        let steps = path.replacing(/\[[^\]]*\]/, with: "").split(bytes: ".")
        guard steps.count > 1 else { return true }
        let provider = path.prefixMatch(of: /upstreams\[([^\]]*)\]/).flatMap { MailProvider(upstream: String($0.1)) }
        let keys = ["listen", "certificateFile", "privateKeyFile"] + keysWrittenBySetup[steps[0], default: []]
        return provider?.upstreamPresets[steps[1]] != nil || keys.contains(steps[1])
            || keys.contains(steps.dropFirst().joined(separator: "."))
    }

    private static let keysWrittenBySetup = [
        "node": ["name", "dataDirectory", "zone"], "cluster": ["peers"],
        "smtp": [
            "hostname", "relayFrom", "listeners.address", "listeners.tls", "listeners.authentication",
            "listeners.proxyProtocol",
        ],
        "upstreams": ["name", "address", "implicitTls", "user", "passwordFile", "oauth", "feedback"],
        "routes": ["upstreams", "fallback"], "delivery": ["bounces.from"], "senderReputation": ["policy"],
        "tracking": ["url"], "admin": ["tokenFile"],
    ]

    // The comments that released versions of setup and of the package wrote.
    static let noUpstreamComments = [
        "// until an upstream is configured, the node refuses SMTP connections",
        "// until there is one, each message is refused with 451",
    ]
    static let healthListenerComments = ["// for the load balancer's health checks", "// what the balancer asks"]
    private static let generatedComments =
        noUpstreamComments + healthListenerComments + [SetupTemplate.headerComment] + packageComments.split(bytes: "\n")
    private static let packageComments = """
        // After a change, run: baton config check /etc/baton/baton.json5, then systemctl restart baton
        // After a change: baton config check /etc/baton/baton.json5, then systemctl restart baton
        // Baton's default configuration: one node that accepts mail from this machine. For all settings, run: baton config example
        // Baton, as it was installed: one node that takes mail from this machine. All settings: baton config example
        // The servers to deliver through. Until one is configured, the node refuses SMTP connections.
        // Where mail goes. Until there is one, each message is refused with 451 and stays with its client.
        // port 25 is often taken by another server
        // port 25 is often used by another server
        // this machine's full name, as other servers are told
        // this machine's fully qualified name, sent in EHLO
        // { name: "provider", address: ["smtp.example.com:587"], user: "USER", passwordFile: "/etc/baton/provider.password" },
        """
}
