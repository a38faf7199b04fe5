package import Cluster
package import Primitives
package import Routing
package import SMTP

/// The validated settings of a node.
package struct NodeConfiguration: Hashable, Sendable {
    package var cluster: String
    package var replica: ReplicaID
    /// The start time of this process, higher than at any earlier start (`protocol.md`, 'Names').
    package var incarnation: UInt64 = 1
    /// The size of the replica set of each journal that this node opens.
    package var replicas = 1
    package var listedNodes = 1
    package var lease = ClusterDefaults.lease
    /// Whether a replica ends its promise to an owner as soon as the owner's process is proved dead, without waiting for the lease.
    package var isFastFailover = true
    /// A node that is silent for longer than this is replaced in the replica sets, if a replacement is available.
    package var healAfter = ClusterDefaults.healAfter
    /// The bytes per second that each node copies to replace lost replicas.
    package var healRate = ClusterDefaults.healRate
    package var zone = ""
    /// The cluster versions that this build supports, and the version that the disk is marked with.
    package var versions = VersionGate()
    /// When this disk was migrated from a format that did not record whether a client got its reply; nil if it never was.
    package var migratedAt: WallTime?
    package var hostname: String
    package var upstreams: [Upstream]
    package var routes: [Route]
    /// The retry intervals after the first, second, … failed try. The last one repeats.
    package var retry = DeliveryDefaults.retry
    package var lifetime = DeliveryDefaults.lifetime
    package var nullSenderLifetime = DeliveryDefaults.nullSenderLifetime
    /// How long a message is queued before its sender gets a delay warning; nil for no warnings.
    package var delayWarning: Duration?
    package var uncertain = UncertainPolicy.resend
    package var bounces = BounceSettings()
    package var softBounce = false
    package var keep = UnconfirmedMailSettings()
    package var routing = RoutingSettings()
    package var replyRules: ReplyRulesFile?
    package var suppressions = SuppressionSettings()
    package var senderReputation = SenderReputationSettings(.off)
    /// The policy for the recipients of delivery reports. It also holds queued mail to recipients that it does not permit.
    package var recipients = RecipientPolicy()
    /// The DKIM keys that sign this node's bounces and warnings.
    package var domainKeys = DomainKeys()
    /// No mail is accepted while free disk space is below this (`architecture.md`, 'Storage rules').
    package var minimumFree = ByteCount.gibibytes(2)
    package var minimumFreeShare = 0.10
    /// The size at which a journal is rotated.
    package var journalLimit = ByteCount.mebibytes(64)
    package var compaction = CompactionSettings()
    /// Beyond this many queued messages, new mail gets 452, because every replica keeps the index in memory.
    package var maximumQueuedMessages = 1_000_000
    /// The most appended bytes that may wait for the disk before new mail waits too. This limit is not needed for safety.
    package var maximumBacklog = ByteCount.mebibytes(64)
    /// Up to this cluster size, idempotency keys are sent to every node, which takes no more messages than lookups would.
    package var largestClusterWithoutKeyLookups = 9
    /// The safety checks that are disabled. Always empty outside tests.
    package var mutations: Set<Mutation> = []
    /// Seeds all of the node's randomness: ids, jitter and the choice of upstreams.
    package var seed: UInt64

    package init(
        cluster: String, replica: ReplicaID, hostname: String, upstreams: [Upstream], routes: [Route], seed: UInt64
    ) {
        self.cluster = cluster
        self.replica = replica
        self.hostname = hostname
        self.upstreams = upstreams
        self.routes = routes
        self.seed = seed
    }

    /// The From address of reports, also used in MAIL at upstreams that refuse the null reverse-path.
    var senderOfReports: Address {
        Address(parsed: Array((bounces.from ?? "postmaster@\(hostname)").utf8))
    }

    /// Converts a retry time to this process's clock. The node that wrote the time may have a different wall clock, so the wait is
    /// capped at the interval that it chose, and at the longest retry interval.
    func dueInstant(_ due: WallTime?, decidedAt: WallTime? = nil, _ now: Now) -> Instant {
        guard let due else { return now.instant }
        let longest = (retry.max() ?? .hours(1)) * 1.1
        return now.instant + max(.zero, min(due - max(now.wall, decidedAt ?? now.wall), longest))
    }

    var checksSuppressionsAtSubmission: Bool {
        suppressions.check == .auto || suppressions.check == .rcpt
    }

    func routeMatch(_ route: Int, _ router: Router) -> RouteExplanation.RouteMatch {
        guard let position = router.configurationIndex(ofRoute: route) else { return .none }
        let first = bounces.upstreams.isEmpty ? 0 : 1
        if position < first { return .bounces }
        return position - first < routes.count ? .configured(position - first) : .none
    }

    var drainingReply: Reply {
        Reply(421, 4, 3, 2, "\(hostname) is shutting down, try again or another server")
    }
}

extension NodeConfiguration {
    var isStandalone: Bool { replicas == 1 && listedNodes == 1 }

    /// The standard reply rules plus the custom ones. Invalid custom rules were already rejected when the configuration
    /// was loaded.
    var classifier: ReplyClassifier {
        guard let replyRules else { return .standard }
        return (try? ReplyClassifier(extending: replyRules.text, named: replyRules.file)) ?? .standard
    }
}
