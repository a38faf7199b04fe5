internal import FoundationEssentials

/// The data that a host needs to join a cluster. The operator copies it as base64-encoded JSON.
struct Invitation: Codable, Equatable {
    var hosts: [String]
    var secret: String
    var cluster: String?
    // Settings for a basic relay, with which hosts can be set up before any node runs. Earlier versions require these fields.
    private var upstream: String?, user: String?, passwordFile: String?
    private var provider: MailProvider?, oauth: MailProvider.OAuth?
    private var relayFrom: [String]?, balancer: String?, senderPolicy: String?

    /// Includes the plan's settings only if an invitation can represent all of them.
    init(hosts: [String], secret: String, cluster: String? = nil, plan: ClusterPlan? = nil) {
        (self.hosts, self.secret, self.cluster) = (hosts, secret, cluster)
        guard let plan else { return }
        let (plain, first) = (self, plan.upstreams.first ?? UpstreamPlan())
        (upstream, user, passwordFile) = (first.address, first.user, first.passwordFile)
        (provider, oauth) = (first.provider, first.oauth)
        (relayFrom, balancer, senderPolicy) = (plan.relayFrom, plan.balancer, plan.senderPolicy)
        if self.plan != plan { self = plain }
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
    var text: String { ((try? JSONEncoder().encode(self)) ?? Data()).base64EncodedString() }

    /// The settings in the invitation; nil if they must be fetched from a running node.
    var plan: ClusterPlan? {
        guard let upstream, let user, let passwordFile, let relayFrom, let balancer else { return nil }
        let first = UpstreamPlan(
            name: provider?.rawValue ?? "first", address: upstream, user: user, passwordFile: passwordFile, oauth: oauth
        )
        return ClusterPlan(
            hosts: hosts, upstreams: upstream.isEmpty ? [] : [first], relayFrom: relayFrom, balancer: balancer,
            senderPolicy: senderPolicy)
    }
}
