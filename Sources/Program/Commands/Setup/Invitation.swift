internal import Configuration
internal import FoundationEssentials
internal import Primitives

/// The data that a host needs to join a cluster. The operator copies it as base64-encoded JSON.
struct Invitation: Codable, Equatable {
    var hosts: [String]
    var secret: String
    var cluster: String?
    // Settings for a basic relay, with which hosts can be set up before any node runs.
    private var upstream: String?, user: String?, passwordFile: String?
    private var provider: MailProvider?, oauth: MailProvider.OAuth?
    private var relayFrom: [String]?, balancer: String?, senderPolicy: String?

    init(hosts: [String], secret: String, cluster: String? = nil) {
        (self.hosts, self.secret, self.cluster) = (hosts, secret, cluster)
    }

    init(text: String) throws(UsageError) {
        guard let data = Data(base64Encoded: text), let read = try? JSONDecoder().decode(Self.self, from: data),
            !read.hosts.isEmpty, !read.secret.isEmpty
        else {
            throw UsageError(
                "\(text.prefix(20))… is not a valid invitation; copy the whole line that baton setup printed")
        }
        self = read
    }

    // The invitation as base64-encoded JSON. The encoding cannot fail, because all values are strings.
    var base64Encoded: String { ((try? JSONEncoder().encode(self)) ?? Data()).base64EncodedString() }

    /// False if the settings must be fetched from a running node.
    var hasSettings: Bool { upstream != nil }

    var upstreamSecretFiles: [String] {
        [passwordFile, oauth?.clientSecretFile, oauth?.refreshTokenFile].compactMap(\.self).filter { !$0.isEmpty }
    }

    /// Includes the file's settings, but only if an invitation can represent all of them.
    mutating func includeSettings(of options: SetupOptionApplier) throws {
        let file = options.file
        var full = self
        full.upstream = file.strings("upstreams.0.address").first ?? ""
        full.user = file.string("upstreams.0.user") ?? ""
        full.passwordFile = file.string("upstreams.0.passwordFile") ?? ""
        full.provider = options.upstreamNames.first.flatMap(MailProvider.init(rawValue:))
        full.oauth = try file["upstreams.0.oauth"].map {
            try JSONDecoder().decode(MailProvider.OAuth.self, from: Data($0.bytes))
        }
        (full.relayFrom, full.balancer) = (options.relayNetworks, options.loadBalancerNetworks.joined(separator: ","))
        full.senderPolicy = file.string("senderReputation.policy")
        guard Set(file.keys("cluster")) == ["listen", "advertise", "peers", "secretFiles"],
            try full.configuration(for: options).text.difference(to: file.text).isEmpty
        else { return }
        self = full
    }

    /// A new file with the invitation's settings, for the host that `own` describes.
    func configuration(for own: SetupOptionApplier) throws -> ConfigurationEditor {
        var options = own
        options.file = try SetupTemplate.relayConfiguration(for: own.file)
        if let upstream, !upstream.isEmpty {
            let path = try options.addUpstream(provider?.rawValue ?? "first", at: upstream, provider)
            try options.file.applyOptionValue("\(path).user", user)
            if user != "" { try options.file.applyOptionValue("\(path).passwordFile", passwordFile) }
            if let oauth { try options.file.setMembers("\(path).oauth", oauth.settings) }
        }
        try options.applyAccess(relayFrom: relayFrom, balancers: balancer?.listItems)
        try options.file.applyOptionValue("senderReputation.policy", senderPolicy ?? "")
        return options.file
    }
}
