internal import FoundationEssentials

/// What a host needs to join a cluster. Its text is this value as JSON, in base64.
struct Invitation: Codable, Equatable {
    var hosts: [String]
    var secret: String
    var cluster: String?
    // The settings of a basic relay, so that its hosts can be set up before any node runs. Earlier versions require them.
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

    // Encoding strings cannot fail.
    var text: String { ((try? JSONEncoder().encode(self)) ?? Data()).base64EncodedString() }

    /// Nil if the settings must come from a running node.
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
