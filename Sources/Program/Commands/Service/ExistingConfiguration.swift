internal import FoundationEssentials

/// The inputs from which `baton setup` wrote a configuration file.
struct ExistingConfiguration: Equatable {
    var plan = ClusterPlan()
    var host: String?
    var hostname: String
    var data: String

    /// Nil unless the recovered inputs regenerate the same text, which proves that a rewrite loses no setting or comment.
    init?(_ text: String, directory: String) {
        let decoder = JSONDecoder()
        decoder.allowsJSON5 = true
        guard let file = try? decoder.decode(File.self, from: Data(text.utf8)) else { return nil }
        hostname = file.smtp.hostname
        data = file.node.dataDirectory
        host = file.cluster.map { ClusterPlan.host(of: $0.advertise) }
        plan.hosts = file.cluster?.peers.map(ClusterPlan.host) ?? []
        plan.upstream = file.upstreams.first?.address.first ?? ""
        plan.user = file.upstreams.first?.user ?? ""
        plan.passwordFile = file.upstreams.first?.passwordFile ?? ""
        plan.provider = file.upstreams.first.flatMap { MailProvider(rawValue: $0.name) }
        plan.oauth = file.upstreams.first?.oauth
        plan.senderPolicy = file.senderReputation?["policy"]
        plan.relayFrom = Array(file.smtp.relayFrom.dropFirst(ClusterPlan.loopback.count))
        plan.balancer = file.smtp.listeners.first?.proxyProtocol?.first ?? ""
        let rewritten = plan.configuration(of: host, hostname: hostname, directory: directory, data: data)
        // Only setup's own comments may differ: a rewrite would lose those that an operator added.
        let updated = Self.formerLines.reduce(text) { $0.replacing($1.key + "\n", with: $1.value + "\n") }
        // Version 0.1.0 did not write `implicitTls`.
        guard [rewritten, rewritten.replacing(ClusterPlan.implicitTLS, with: "")].contains(updated) else { return nil }
    }

    /// The comments and providers' settings that earlier versions wrote, and their current form.
    private static let formerLines = [
        "// until there is one, each message is refused with 451": ClusterPlan.noUpstreamComment,
        "// what the balancer asks": ClusterPlan.healthComment,
        #"maximumMessageSize: "10MB", maximumRecipients: 50,"#: MailProvider.postmark.settings + ",",
        #"maximumConnections: 3, rate: ["30 messages/m", "10000/d"], nullSender: false,"#:
            MailProvider.microsoft365.settings + ",",
        #"maximumRecipients: 100, rate: ["2000 messages/d", "10000/d"],"#: MailProvider.google.settings + ",",
    ]

    /// Whether the file has no settings, or only those that the package installs (ops/packaging/baton.json5).
    static func isPlaceholder(_ text: String) -> Bool {
        var settings = ""
        for line: Substring in text.split(whereSeparator: \.isNewline) {
            let comment: Range<String.Index>? = line.firstRange(of: "//")
            let code: Substring = line.prefix(upTo: comment?.lowerBound ?? line.endIndex)
            for character in code where !character.isWhitespace { settings.append(character) }
        }
        let packaged = """
            {node:{name:"baton",dataDirectory:"/var/lib/baton"},smtp:{hostname:"localhost.localdomain",\
            listeners:[{address:"127.0.0.1:2525",tls:"off"}],relayFrom:["127.0.0.0/8"],},upstreams:[],}
            """
        return settings.isEmpty || settings == packaged
    }

    private struct File: Decodable {
        struct Node: Decodable { var dataDirectory: String }
        struct Cluster: Decodable { var advertise: String, peers: [String] }
        struct Listener: Decodable { var proxyProtocol: [String]? }
        struct SMTP: Decodable { var hostname: String, listeners: [Listener], relayFrom: [String] }
        struct Upstream: Decodable {
            var name: String, address: [String], user: String?, passwordFile: String?, oauth: MailProvider.OAuth?
        }

        var node: Node
        var cluster: Cluster?
        var smtp: SMTP
        var upstreams: [Upstream]
        var senderReputation: [String: String]?
    }
}
