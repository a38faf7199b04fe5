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
    package var lease = Duration.seconds(2)
    /// Whether a replica ends its promise to an owner as soon as the owner's process is proved dead, without waiting for the lease.
    package var isFastFailover = true
    /// A node that is silent for longer than this is replaced in the replica sets, if a replacement is available.
    package var healAfter = Duration.minutes(15)
    /// The bytes per second that each node copies to replace lost replicas.
    package var healRate = ByteCount.mebibytes(50)
    package var zone = ""
    /// The cluster versions that this build supports, and the version that the disk is marked with.
    package var versions = VersionGate()
    package var hostname: String
    package var upstreams: [Upstream]
    package var routes: [Route]
    /// The retry intervals after the first, second, … failed try. The last one repeats.
    package var retry: [Duration] = [
        .minutes(1), .minutes(5), .minutes(15), .minutes(30), .hours(1), .hours(2), .hours(4),
    ]
    package var lifetime = Duration.days(3)
    package var nullSenderLifetime = Duration.days(1)
    /// How long a message is queued before its sender gets a delay warning; nil for no warnings.
    package var delayWarning: Duration?
    package var uncertain = UncertainPolicy.resend
    package var bounces = BounceSettings()
    package var softBounce = false
    package var keep = KeepSettings()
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
    /// The most appended bytes that may wait for the disk before new mail gets 451. This limit is not needed for safety.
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
