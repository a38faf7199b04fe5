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
        host = file.cluster.map { ClusterPlan.entry($0.advertise) }
        plan.zone = file.node.zone ?? ""
        plan.hosts = file.cluster?.peers.map(ClusterPlan.entry) ?? []
        plan.upstreams = file.upstreams.map {
            UpstreamPlan(
                name: $0.name, address: $0.address.first ?? "", user: $0.user ?? "",
                passwordFile: $0.passwordFile ?? "", oauth: $0.oauth,
                feedback: $0.feedback?.first { $0.key != "type" }?.value,
                isFallback: file.routes?.first?["fallback"]?.contains($0.name) == true)
        }
        plan.bounceFrom = file.delivery?["bounces"]?["from"] ?? ""
        plan.publicName = ClusterPlan.publicName(in: text) ?? ""
        let sections: [ClusterPlan.Service: _] = [.api: file.api, .tracking: file.tracking, .dashboard: file.admin]
        plan.services = Set(sections.compactMapValues(\.self).keys)
        if file.smtp.listeners.count > 1 { plan.services.insert(.submission) }
        plan.senderPolicy = file.senderReputation?["policy"]
        plan.relayFrom = Array(file.smtp.relayFrom.dropFirst(ClusterPlan.loopback.count))
        plan.balancer = file.smtp.listeners.first?.proxyProtocol?.joined(separator: ",") ?? ""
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
        struct Node: Decodable { var dataDirectory: String, zone: String? }
        struct Cluster: Decodable { var advertise: String, peers: [String] }
        struct Listener: Decodable { var proxyProtocol: [String]? }
        struct SMTP: Decodable { var hostname: String, listeners: [Listener], relayFrom: [String] }
        struct Upstream: Decodable {
            var name: String, address: [String], user: String?, passwordFile: String?, oauth: MailProvider.OAuth?
            var feedback: [String: String]?
        }

        var node: Node
        var cluster: Cluster?
        var smtp: SMTP
        var upstreams: [Upstream]
        var routes: [[String: [String]]]?
        var delivery: [String: [String: String]]?
        var senderReputation, api, tracking, admin: [String: String]?
    }
}
